package safety

import (
	"fmt"
	"slices"
	"strings"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// reportAgeMillisMax is the age up to which a report counts as current: four rounds of the copier.
	reportAgeMillisMax = 20_000
	// reportTimeoutMillis is how long a following topic may go without a report from its copier.
	reportTimeoutMillis = 60_000

	// TransactionWaitMillisMax is how long the other topics' committed offsets wait for an open
	// transaction. It is the default timeout of Kafka's producers.
	TransactionWaitMillisMax = 60_000
	// hangingTransactionMillis is the longest transaction timeout that Kafka allows by default.
	hangingTransactionMillis = 15 * 60_000
)

// Assess returns the risks of promoting t. For a promoted topic, it returns the risks of treating
// the migration as finished. If o is nil, the copier's latest report stands in for it.
func Assess(t *multiraftv1.MirroredTopic, o *Observation) Risks {
	a := &assessment{topic: t, name: t.GetName()}
	if !t.GetPromoted() {
		a.assessFaults()
	}

	switch {
	case o == nil:
		a.assessReport()
	case t.GetReturned():
		a.risks = append(a.risks, o.Errors...)
		a.add(Blocker, "has gone back to the source", "it has not followed the source since mrctl mirror back",
			FollowAgain)
	case t.GetPromoted():
		a.risks = append(a.risks, o.Errors...)
		a.assessCut(o)
		if o.ChecksPromoted && len(o.Partitions) > 0 && a.risks.Worst() < Blocker {
			a.assessPromoted(o)
		}
	default:
		a.risks = append(a.risks, o.Errors...)
		a.assessPartitions(o)
		a.assessSettings(o)
		a.assessGroups(o)
		a.risks = append(a.risks, AssessQueues(a.name, o.Queues)...)
		a.risks = append(a.risks, o.DeadRecords...)
	}

	for i := range a.risks {
		a.risks[i].Topic = a.name
	}
	return a.risks
}

// HasCurrentReport reports whether a copier has reported on t in the last few rounds.
func HasCurrentReport(t *multiraftv1.MirroredTopic) bool {
	return t.GetReport() != nil && t.GetReportAgeMs() <= reportAgeMillisMax
}

type assessment struct {
	topic *multiraftv1.MirroredTopic
	name  string
	risks Risks
}

// add adds a risk whose subject starts with "mirrored topic NAME".
func (a *assessment) add(s Severity, predicate, why string, try Remedy) {
	what := "mirrored topic " + a.name + " " + predicate
	a.risks = append(a.risks, Risk{Severity: s, What: what, Why: why, Try: try.For(a.name)})
}

// addUnknown adds a risk for a missing fact, unless an error already explains it.
func (a *assessment) addUnknown(o *Observation, fact string) {
	if o.Errors.Worst() < Pending {
		a.add(Pending, "has not been checked", fact+" could not be read", FixCause)
	}
}

func (a *assessment) assessFaults() {
	for _, f := range a.topic.GetFaults() {
		r := a.riskOfFault(f)
		r.Fault = f
		a.risks = append(a.risks, r)
	}
}

func (a *assessment) riskOfFault(f *multiraftv1.MirrorFault) Risk {
	p := f.GetPartition()
	offsets := fmt.Sprintf("within the offsets %d to %d", f.GetFromOffset(), f.GetToOffset()-1)

	switch {
	case f.GetDiverged():
		return Risk{
			Severity: Failure,
			What:     fmt.Sprintf("partition %d of mirrored topic %s has diverged from its source", p, a.name),
			Why: fmt.Sprintf("the two logs differ at offset %d, so copying has stopped. The source may have lost "+
				"records in an unclean leader election, or a resync was interrupted", f.GetFromOffset()),
			Try: Resync.For(a.name),
		}
	case f.GetCause() == multiraftv1.MirrorGapCause_MIRROR_GAP_CAUSE_UNVERIFIED:
		return Risk{
			Severity: Pending,
			What:     fmt.Sprintf("partition %d of mirrored topic %s awaits a comparison of its keys", p, a.name),
			Why: "the source compacted records " + offsets + " before they were copied, and may have removed " +
				"tombstones",
			Try: AwaitComparison.For(a.name),
		}
	case f.GetCause() == multiraftv1.MirrorGapCause_MIRROR_GAP_CAUSE_COMPACTED:
		return Risk{
			Severity: Failure,
			What: fmt.Sprintf("partition %d of mirrored topic %s may keep keys that the source has deleted",
				p, a.name),
			Why: "the source compacted records " + offsets + " before they were copied, and no longer has a key " +
				"that this cluster has",
			Try: Resync.For(a.name),
		}
	case f.GetCause() == multiraftv1.MirrorGapCause_MIRROR_GAP_CAUSE_SKIPPED:
		return Risk{
			Severity: Note,
			What:     fmt.Sprintf("partition %d of mirrored topic %s lacks skipped records", p, a.name),
			Why:      "an operator skipped records " + offsets + ", which cannot be copied",
			Try:      "check whether consumers in this cluster need those records",
		}
	}

	return Risk{
		Severity: Note,
		What:     fmt.Sprintf("partition %d of mirrored topic %s has missed records", p, a.name),
		Why:      "the source deleted records " + offsets + " before they were copied",
		Try:      "check whether consumers in this cluster needed those records",
	}
}

// OutdatedRisks returns the risks in a report that is too old for Assess. A forced promotion without
// the source has no newer information about what it gives up.
func OutdatedRisks(t *multiraftv1.MirroredTopic) Risks {
	if t.GetReportAgeMs() < reportTimeoutMillis {
		return nil
	}
	return risksInReport(t)
}

func risksInReport(t *multiraftv1.MirroredTopic) (risks Risks) {
	for _, p := range t.GetReport().GetProblems() {
		risks = append(risks, RiskOf(Failure, p))
	}
	for _, r := range t.GetReport().GetRisks() {
		severity := Pending
		if r.GetNeedsOperator() {
			severity = Blocker
		}
		risks = append(risks, RiskOf(severity, r.GetReason()))
	}

	for i := range risks {
		risks[i].Topic = t.GetName()
	}
	return risks
}

func (a *assessment) assessReport() {
	age := a.topic.GetReportAgeMs()
	if age < reportTimeoutMillis {
		a.risks = append(a.risks, risksInReport(a.topic)...)
	}

	silence := fmt.Sprintf("no copier has sent a report for %d s", age/1000)
	switch {
	case a.topic.GetPromoted():
	case age >= reportTimeoutMillis:
		a.add(Failure, "is not being copied", silence, StartCopier)
	case !HasCurrentReport(a.topic):
		a.add(Pending, "has an unknown lag", silence, StartCopier)
	}
}

// assessCut finds records that the source has received since the promotion. A rehearsal and
// `mrctl mirror back` leave a topic in that state.
func (a *assessment) assessCut(o *Observation) {
	var later int64
	for i, p := range o.Partitions {
		if !p.HasSourceEnd {
			a.addUnknown(o, "the source's end offsets")
			return
		}

		cut := int64(0) // the source may have added partitions
		if i < len(a.topic.GetCut()) {
			cut = a.topic.GetCut()[i]
		}
		later += max(0, p.SourceEnd-cut)
	}

	if later > 0 {
		a.risks = append(a.risks, WrittenAfterPromotion(a.name,
			fmt.Sprintf("the source has %d offsets after the cut, which are not being copied", later)))
	}
}

// assessPromoted covers a promoted topic whose source still exists, and has no later records.
func (a *assessment) assessPromoted(o *Observation) {
	if a.topic.GetForced() {
		a.add(Blocker, "was promoted by force", "its committed offsets and settings have not followed the source since",
			FollowAgain)
		return
	}

	var own int64
	for i, cut := range a.topic.GetCut()[:min(len(a.topic.GetCut()), len(o.Partitions))] {
		own += max(0, o.Partitions[i].End-cut)
	}

	why := fmt.Sprintf("it has %d offsets after the cut", own)
	if len(o.ChangedSettings) > 0 {
		why += ", and the values of " + strings.Join(o.ChangedSettings, ", ") + " differ from the source's"
	}
	a.add(Note, "was already promoted", why, "")
	a.assessGroups(o)
}

// WrittenAfterPromotion returns the risk of a promoted topic whose source has other records.
func WrittenAfterPromotion(topic, why string) Risk {
	return Risk{
		Severity: Failure,
		What:     fmt.Sprintf("topic %s was written at the source after its promotion", topic),
		Why:      why,
		Try:      FollowAgainOrMove.For(topic),
	}
}

func (a *assessment) assessPartitions(o *Observation) {
	if o.IsSourceWritten {
		a.add(Pending, "is still being written at the source", "its end offsets have moved", StopProducers)
	}

	if here := int(a.topic.GetPartitions()); len(o.Partitions) > here {
		a.add(Pending, "lacks partitions",
			fmt.Sprintf("the source has %d, and this cluster %d", len(o.Partitions), here), AwaitCopier)
	} else if len(o.Partitions) < here {
		a.addUnknown(o, "the source's partitions")
	}

	// Each kind of risk is listed once, with its first partition.
	var kinds Risks
	more := map[string]int{}
	for i, p := range o.Partitions[:min(len(o.Partitions), int(a.topic.GetPartitions()))] {
		for _, r := range a.risksOfPartition(&p, o) {
			key := fmt.Sprint(r.Severity, r.What)
			more[key]++
			if more[key] == 1 {
				r.Why = fmt.Sprintf("partition %d %s", i, r.Why)
				kinds = append(kinds, r)
			}
		}
	}

	for _, r := range kinds {
		if n := more[fmt.Sprint(r.Severity, r.What)] - 1; n > 0 {
			r.Why += fmt.Sprintf(" (and %d more partitions)", n)
		}
		a.risks = append(a.risks, r)
	}
}

func (a *assessment) risksOfPartition(p *Partition, o *Observation) Risks {
	one := &assessment{name: a.name}
	isKnown := p.HasLog && p.HasSourceStart && p.HasSourceEnd
	isExplained := o.Errors.Worst() >= Pending
	ends := fmt.Sprintf("ends at offset %d here and at %d at the source", p.End, p.SourceEnd)

	switch {
	case !isKnown && isExplained:
	case !isKnown:
		one.add(Pending, "has an unknown lag", "has no current offsets from both clusters", FixCause)
	case p.AwaitsTransaction && p.End < p.SourceEnd:
		one.addTransaction(p, ends)
	case p.End < p.SourceEnd && o.Errors.Worst() >= Blocker:
	case p.End < p.SourceEnd:
		one.add(Pending, "lacks records", ends, AwaitCopier)
	case p.End > p.SourceEnd && !isExplained:
		one.add(Pending, "is ahead of its source", ends, Resync)
	case !p.IsCompared && !isExplained:
		one.add(Pending, "has not been checked", "has not been compared with the source", AwaitCopier)
	}

	starts := fmt.Sprintf("starts at offset %d here and at %d at the source", p.Start, p.SourceStart)
	switch {
	case !isKnown:
	case p.Start > p.SourceStart:
		one.add(Blocker, "lacks its oldest records", starts, Resync)
	case p.Start < p.SourceStart:
		one.add(Adjustable, "has records that the source has deleted", starts, AwaitCopier)
	}
	return one.risks
}

func (a *assessment) addTransaction(p *Partition, ends string) {
	severity := Pending
	if p.TransactionWaitMillis > TransactionWaitMillisMax {
		severity = Blocker
		ends += ", and committed offsets are copied without waiting for it"
	}
	if p.TransactionWaitMillis > hangingTransactionMillis {
		severity = Failure
	}
	a.add(severity, "waits for an open transaction at the source", ends, EndTransaction)
}

func (a *assessment) assessSettings(o *Observation) {
	if len(o.UnsupportedSettings) > 0 {
		a.add(Blocker, "would validate schemas with TopicNameStrategy, which can reject its producers",
			strings.Join(o.UnsupportedSettings, ", ")+" is not supported", ChangeOrOmitSettings)
	}

	switch {
	case !o.HasSettings:
		a.addUnknown(o, "the source's settings")
	case len(o.ChangedSettings) > 0:
		a.add(Adjustable, "has other settings than its source",
			"the values of "+strings.Join(slices.Sorted(slices.Values(o.ChangedSettings)), ", ")+" differ", AwaitCopier)
	}
}
