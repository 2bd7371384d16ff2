package safety

import (
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Severity classifies a risk by what ends it.
type Severity int

// The severities, in ascending order.
const (
	// Note does not prevent a promotion, but the operator should know about it.
	Note Severity = iota
	// Adjustable is a recent change at the source, which a promotion copies itself.
	Adjustable
	// Pending ends by itself, or when the source's producers stop.
	Pending
	// Blocker needs an operator, although the copy continues.
	Blocker
	// Failure needs an operator, and makes the cluster unhealthy.
	Failure
)

// Risk is a way in which a topic's consumers could get other records here than at the source.
type Risk struct {
	Severity  Severity
	What, Why string
	Try       string
	Topic     string // empty if the risk is not about exactly one mirrored topic
	Err       error  // the error that the risk stands for, or nil
	// Fault is the recorded fault that the risk stands for, or nil.
	Fault *multiraftv1.MirrorFault
}

// RiskOf is the inverse of Risk.Reason.
func RiskOf(s Severity, r *multiraftv1.HealthReason) Risk {
	what, why, try := r.GetWhat(), r.GetWhy(), r.GetTry()
	return Risk{Severity: s, What: what, Why: why, Try: try}
}

// Reason returns r in the form of the health report.
func (r Risk) Reason() *multiraftv1.HealthReason {
	return &multiraftv1.HealthReason{What: r.What, Why: r.Why, Try: r.Try}
}

// Risks is the result of Assess.
type Risks []Risk

// Worst returns the highest severity, which is Note if there is no risk.
func (all Risks) Worst() (worst Severity) {
	for _, r := range all {
		worst = max(worst, r.Severity)
	}
	return worst
}

// Between returns the risks with a severity from lowest to highest. It omits repetitions, which
// occur when one cause affects several topics.
func (all Risks) Between(lowest, highest Severity) Risks {
	var selected Risks
	indexes := map[[2]string]int{}
	for _, r := range all {
		key := [2]string{r.What, r.Why}
		switch i, isRepeated := indexes[key]; {
		case r.Severity < lowest || r.Severity > highest:
		case !isRepeated:
			indexes[key] = len(selected)
			selected = append(selected, r)
		case selected[i].Topic != r.Topic:
			selected[i].Topic = ""
		}
	}
	return selected
}

// Obstacles returns the risks that a promotion cannot end itself.
func (all Risks) Obstacles() Risks { return all.Between(Pending, Failure) }
