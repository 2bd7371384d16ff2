package health

import (
	"fmt"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// ReasonsPerKindMax limits the findings of one kind in a report. The rest are only counted.
const ReasonsPerKindMax = 20

// List keeps the first ReasonsPerKindMax findings of one kind and counts the rest.
type List struct {
	kept    []*multiraftv1.HealthReason
	omitted int
}

func (l *List) Add(what, why, try string) {
	if len(l.kept) == ReasonsPerKindMax {
		l.omitted++
		return
	}
	l.kept = append(l.kept, &multiraftv1.HealthReason{What: what, Why: why, Try: try})
}

func (l *List) all() []*multiraftv1.HealthReason {
	if l.omitted == 0 {
		return l.kept
	}
	last := l.kept[len(l.kept)-1]
	return append(l.kept, &multiraftv1.HealthReason{What: fmt.Sprintf("%d more like this", l.omitted), Why: last.GetWhy(), Try: last.GetTry()})
}

// Kept returns the findings that fit in the list, and the number of those that did not.
func (l *List) Kept() (kept []*multiraftv1.HealthReason, more int) { return l.kept, l.omitted }
