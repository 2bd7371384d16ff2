package health

import (
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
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

// Subject identifies a finding for programs: its kind, and the node and Raft group if they apply.
type Subject struct {
	kind        string
	node, group uint64
}

// OfKind returns the subject of a finding that is not about one node or one Raft group.
func OfKind(kind string) Subject { return Subject{kind: kind} }

func ofNode[N ~uint64](kind string, node N) Subject { return Subject{kind: kind, node: uint64(node)} }

func ofGroup[G ~uint64](kind string, group G) Subject {
	return Subject{kind: kind, group: uint64(group)}
}

func ofReplica[N ~uint64](kind string, group raftcore.GroupID, node N) Subject {
	return Subject{kind: kind, node: uint64(node), group: uint64(group)}
}

// Add adds a finding, or only counts it if the list is full.
func (l *FindingList) Add(s Subject, what, why, advice string) {
	l.add(&multiraftv1.HealthReason{Kind: s.kind, NodeId: s.node, GroupId: s.group, What: what, Why: why, Try: advice})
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
		Kind: healthkind.Omitted,
		What: fmt.Sprintf("%d more like this", l.omittedCount),
		Why:  last.GetWhy(),
		Try:  last.GetTry(),
	})
}

// Findings returns the findings in the list, and the number of findings that did not fit.
func (l *FindingList) Findings() (findings []*multiraftv1.HealthReason, omittedCount int) {
	return l.findings, l.omittedCount
}
