package safety

import (
	"fmt"
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func safeObservation() *Observation {
	return &Observation{
		Partitions: []Partition{{
			HasLog: true, HasSourceStart: true, HasSourceEnd: true, IsCompared: true,
			Start: 2, SourceStart: 2, End: 9, SourceEnd: 9,
		}},
		HasSettings: true,
		HasGroups:   true,
		Groups:      []Group{{Name: "g", Offsets: []Offset{{Source: 5, Local: 5, Origin: Copied}}}},
	}
}

func TestAssessObservation(t *testing.T) {
	topic := &multiraftv1.MirroredTopic{Name: "t", Partitions: 1}
	if risks := Assess(topic, safeObservation()); len(risks) > 0 {
		t.Fatalf("Assess(complete copy) = %v, want no risk", risks)
	}

	offset := func(source, local int64, origin Origin) func(*Observation) {
		return func(o *Observation) { o.Groups[0].Offsets[0] = Offset{Source: source, Local: local, Origin: origin} }
	}
	for _, c := range []struct {
		change func(*Observation)
		want   Severity
		text   string
	}{
		{func(o *Observation) { *o = Observation{} }, Pending, "could not be read"},
		{func(o *Observation) { o.Partitions = nil }, Pending, "partitions could not be read"},
		{func(o *Observation) { o.HasSettings = false }, Pending, "settings could not be read"},
		{func(o *Observation) { o.HasGroups = false }, Pending, "offsets could not be read"},
		{func(o *Observation) { o.Partitions[0].HasLog = false }, Pending, "unknown lag"},
		{func(o *Observation) { o.Partitions[0].HasSourceStart = false }, Pending, "unknown lag"},
		{func(o *Observation) { o.Partitions[0].HasSourceEnd = false }, Pending, "unknown lag"},
		{func(o *Observation) { o.Partitions[0].IsCompared = false }, Pending, "not been compared"},
		{func(o *Observation) { o.Partitions = append(o.Partitions, Partition{}) }, Pending, "lacks partitions"},
		{func(o *Observation) { o.Partitions[0].End-- }, Pending, "lacks records"},
		{func(o *Observation) { o.Partitions[0].End++ }, Pending, "is ahead"},
		{func(o *Observation) { o.Partitions[0].Start++ }, Blocker, "oldest records"},
		{func(o *Observation) { o.Partitions[0].Start-- }, Adjustable, "has deleted"},
		{func(o *Observation) { o.UnsupportedSettings = []string{"a=b"} }, Blocker, "--no-settings"},
		{func(o *Observation) { o.Queues = []Queue{{Error: "x"}} }, Pending, "--no-queues"},
		{func(o *Observation) { o.Queues = []Queue{{Error: "x", NeedsOperator: true}} }, Failure, "--no-queues"},
		{func(o *Observation) { o.Queues = []Queue{{HasOwnPosition: true}} }, Pending, "its own position"},
		{func(o *Observation) { o.Queues = []Queue{{IsOutdated: true}} }, Adjustable, "not copied yet"},
		{func(o *Observation) { o.Queues = []Queue{{HasSourceMembers: true}} }, Note, "workers at the source"},
		{func(o *Observation) { o.IsSourceWritten = true }, Pending, "still being written"},
		{func(o *Observation) { o.ChangedSettings = []string{"retention.ms"} }, Adjustable, "retention.ms"},
		{func(o *Observation) { o.Groups[0].HasSourceMembers = true }, Note, "members at the source"},
		{offset(6, 5, Copied), Adjustable, "offset 5 here and offset 6"},
		{offset(6, NoOffset, UnknownOrigin), Adjustable, "no offset here"},
		{offset(NoOffset, 5, Copied), Adjustable, "no offset at the source"},
		{offset(NoOffset, 5, Earlier), Blocker, "no offset at the source"},
		{offset(4, 5, Earlier), Adjustable, "offset 4 at the source"},
		{offset(6, 5, Moved), Blocker, "--reset-group g"},
		{offset(50, 9, Copied), Note, "beyond the end of the log"},
		{offset(4, 5, Moved), Note, "has consumed here"},
	} {
		o := safeObservation()
		c.change(o)
		if risks := Assess(topic, o); risks.Worst() != c.want || !strings.Contains(fmt.Sprint(risks), c.text) {
			t.Errorf("Assess(%+v) = %v, want severity %d with %q", o, risks, c.want, c.text)
		}
	}
}

func TestAssessNeedsCurrentReport(t *testing.T) {
	clean := &multiraftv1.MirrorTopicReport{Assessed: true}
	for _, c := range []struct {
		topic *multiraftv1.MirroredTopic
		want  Severity
	}{
		{&multiraftv1.MirroredTopic{Report: clean}, Note},
		{&multiraftv1.MirroredTopic{}, Pending},
		{&multiraftv1.MirroredTopic{Report: clean, ReportAgeMs: 30_000}, Pending},
		{&multiraftv1.MirroredTopic{Report: clean, ReportAgeMs: 60_000}, Failure},
	} {
		if got := Assess(c.topic, nil).Worst(); got != c.want {
			t.Errorf("Assess(%v) has severity %d, want %d", c.topic, got, c.want)
		}
	}
}

func TestRemedyQuotesName(t *testing.T) {
	want := "keep the topic with mrctl mirror promote --force -- '-a;`b`', or run mrctl topic delete -- '-a;`b`'"
	if got := KeepOrDelete.For("-a;`b`"); got != want {
		t.Errorf("For() = %s, want %s", got, want)
	}
}
