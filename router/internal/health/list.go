package health

import (
	"fmt"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// ReasonsPerKindMax limits how many findings of one kind a health report lists. Further findings
// are only counted.
const ReasonsPerKindMax = 20

// FindingList keeps the first ReasonsPerKindMax findings of one kind and counts the rest.
type FindingList struct {
	kept         []*multiraftv1.HealthReason
	omittedCount int
}

func (l *FindingList) Add(what, why, try string) {
	if len(l.kept) == ReasonsPerKindMax {
		l.omittedCount++
		return
	}
	l.kept = append(l.kept, &multiraftv1.HealthReason{What: what, Why: why, Try: try})
}

func (l *FindingList) withOmittedSummary() []*multiraftv1.HealthReason {
	if l.omittedCount == 0 {
		return l.kept
	}
	last := l.kept[len(l.kept)-1]
	return append(l.kept, &multiraftv1.HealthReason{What: fmt.Sprintf("%d more like this", l.omittedCount), Why: last.GetWhy(), Try: last.GetTry()})
}

// KeptFindings returns the findings in the list, and the number of findings that did not fit.
func (l *FindingList) KeptFindings() (kept []*multiraftv1.HealthReason, more int) {
	return l.kept, l.omittedCount
}
