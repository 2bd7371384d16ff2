package health

import (
	"fmt"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// FindingsPerKindMax limits how many findings of one kind, such as full disks, a health report
// lists. Further findings are only counted.
const FindingsPerKindMax = 20

// FindingList collects health findings of one kind. It keeps the first FindingsPerKindMax and
// counts the rest.
type FindingList struct {
	findings     []*multiraftv1.HealthReason
	omittedCount int
}

func (l *FindingList) Add(what, why, advice string) {
	l.add(&multiraftv1.HealthReason{What: what, Why: why, Try: advice})
}

func (l *FindingList) add(f *multiraftv1.HealthReason) {
	if len(l.findings) == FindingsPerKindMax {
		l.omittedCount++
		return
	}
	l.findings = append(l.findings, f)
}

// addDistinct adds the findings whose summaries are not listed yet.
func (l *FindingList) addDistinct(findings []*multiraftv1.HealthReason) {
	for _, f := range findings {
		isSame := func(listed *multiraftv1.HealthReason) bool { return listed.GetWhat() == f.GetWhat() }
		if !slices.ContainsFunc(l.findings, isSame) {
			l.add(f)
		}
	}
}

func (l *FindingList) findingsWithOverflowSummary() []*multiraftv1.HealthReason {
	if l.omittedCount == 0 {
		return l.findings
	}

	last := l.findings[len(l.findings)-1]
	return append(l.findings, &multiraftv1.HealthReason{
		What: fmt.Sprintf("%d more like this", l.omittedCount),
		Why:  last.GetWhy(),
		Try:  last.GetTry(),
	})
}

// Findings returns the findings in the list, and the number of findings that did not fit.
func (l *FindingList) Findings() (findings []*multiraftv1.HealthReason, omittedCount int) {
	return l.findings, l.omittedCount
}
