package backup

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// exampleQueue has the unfinished offsets 2 to 7 and the dead offset 20, and ends at 30.
func exampleQueue(name string) Queue {
	return Queue{Name: name, Partitions: []QueuePartition{{End: 30, Ranges: encodeRanges([]*multiraftv1.QueueRange{
		{FirstOffset: 2, EndOffset: 8, Attempts: 3},
		{FirstOffset: 20, EndOffset: 21, Attempts: 1, Cause: multiraftv1.DeadCause_DEAD_CAUSE_REJECTED},
	})}}}
}

func manifestWithQueues(queues ...Queue) *Manifest {
	m := exampleManifest()
	m.Topics[0].Queues = queues
	m.Version = m.requiredFormatVersion()
	return m
}

// The limit on the density of JSON objects must admit the smallest queues, and braces in names.
func TestManifestWithQueuesRoundTrips(t *testing.T) {
	for _, prefix := range []string{"", `\"` + strings.Repeat("{", 50)} {
		var queues []Queue
		for i := range 1000 {
			settings := map[string]string{"share.retry.backoff.ms": "0"}
			queues = append(queues, Queue{
				Name: fmt.Sprintf("%s%03d", prefix, i), Settings: settings, Partitions: []QueuePartition{{}},
			})
		}

		encoded, err := manifestWithQueues(queues...).encode()
		testkit.Must(t, err)
		m, err := decodeManifest(encoded)
		testkit.Must(t, err)
		if m.Version != 7 || !reflect.DeepEqual(m.Topics[0].Queues, queues) {
			t.Errorf("decodeManifest() has version %d, want 7 and the same queues", m.Version)
		}
	}
}

func TestManifestRejectsInvalidQueues(t *testing.T) {
	wantError(t, manifestWithQueues(exampleQueue("")).validate(), ErrDamaged, "queue name")
	wantError(t, manifestWithQueues(exampleQueue("q"), exampleQueue("q")).validate(), ErrDamaged, "queue name")

	for _, p := range []QueuePartition{
		{Partition: 1},
		{End: -1},
		{End: 5, Ranges: []byte{0, 1, 0}},
		{End: 5, Ranges: []byte{0, 0, 0, 0}},
		{End: 5, Ranges: []byte{3, 3, 0, 0}},
		{End: 5, Ranges: []byte{0, 1, 0, 3}},
		{End: 5, Details: []byte{0, 0}},
		{End: 5, Ranges: []byte{0, 1, 0, 1}, Details: []byte{0, 2, 'a'}},
		{End: 5, Ranges: []byte{0, 1, 0, 1}, Details: []byte{0, 1, 0xff}},
	} {
		wantError(t, manifestWithQueues(Queue{Name: "q", Partitions: []QueuePartition{p}}).validate(), ErrDamaged)
	}
}

func TestDeliveryStateIsClampedToRecords(t *testing.T) {
	topic := &Restored{Topic: &Topic{Partitions: []Partition{{Start: 5, End: 15}, {Partition: 1, Start: 4, End: 9}}}}
	for renumber, want := range map[bool]string{false: "15 [5 3 3 0] 4", true: "10 [0 3 3 0] 0"} {
		s := queueRestorer{restoreRun: &restoreRun{options: RestoreOptions{Renumber: renumber}}}
		states, err := s.clampDeliveryState(topic, exampleQueue("q"))
		testkit.Must(t, err)

		got := fmt.Sprint(states[0].GetEndOffset(), encodeRanges(states[0].GetRanges()), states[1].GetEndOffset())
		if got != want {
			t.Errorf("clampDeliveryState(Renumber: %t) = %s, want %s", renumber, got, want)
		}
	}
}

func FuzzQueueRanges(f *testing.F) {
	f.Add(int64(30), exampleQueue("q").Partitions[0].Ranges, []byte{7, 0, 0, 1, 'x'})
	f.Fuzz(func(t *testing.T, end int64, encoded, details []byte) {
		var previous offsetSpan
		p := QueuePartition{End: end, Ranges: encoded, Details: details}
		err := p.decodeRanges(func(r *multiraftv1.QueueRange) {
			span := offsetSpan{r.GetFirstOffset(), r.GetEndOffset()}
			if span.first < previous.end || span.end <= span.first || span.end > end {
				t.Fatalf("decodeRanges() visits %v after %v, want ascending ranges below %d", span, previous, end)
			}
			previous = span
		})

		if err == nil && (previous.end == 0) != (len(encoded) == 0) {
			t.Fatalf("decodeRanges() accepted %x, but its last range is %v", encoded, previous)
		}
	})
}

func TestIsPartlyRestored(t *testing.T) {
	rangesAt := func(offsets ...int64) (ranges []*multiraftv1.QueueRange) {
		for _, o := range offsets {
			ranges = append(ranges, &multiraftv1.QueueRange{FirstOffset: o, EndOffset: o + 1})
		}
		return ranges
	}

	saved := &multiraftv1.RestoreQueuePartitionRequest{EndOffset: 100, Ranges: rangesAt(50, 51, 80)}
	for _, c := range []struct {
		name          string
		logStart, end int64
		unfinished    []int64
		want          bool
	}{
		{"topic added", 0, 50, nil, true},
		{"interrupted", 0, 80, []int64{50, 51}, true},
		{"complete", 0, 100, []int64{50, 51, 80}, false},
		{"replay with equal counts", 0, 80, []int64{60, 70}, false},
		{"replay with equal ranges", 0, 70, []int64{50, 51}, false},
		{"reset after retention", 85, 90, nil, false},
		{"topic added after retention", 60, 60, nil, true},
	} {
		current := &multiraftv1.DescribeQueuePartitionResponse{
			Ranges: rangesAt(c.unfinished...),
			Partition: &multiraftv1.QueuePartition{
				LogStart:      c.logStart,
				EndOffset:     c.end,
				HighWatermark: 100,
				Waiting:       100 - c.end + int64(len(c.unfinished)),
			},
		}
		if got := isPartlyRestored(current, saved); got != c.want {
			t.Errorf("isPartlyRestored(%s) = %t, want %t", c.name, got, c.want)
		}
	}
}

// The partition has merged two unfinished ranges, and has moved a dead record to the dead-letter topic.
func TestIsPartlyRestoredWithChangedRanges(t *testing.T) {
	for _, c := range []struct {
		name                   string
		savedEnd, deadLettered int64
		want                   bool
	}{
		{"interrupted", 100, 1, true},
		{"complete", 61, 1, false},
		{"dead record accepted", 100, 0, false},
	} {
		saved := &multiraftv1.RestoreQueuePartitionRequest{EndOffset: c.savedEnd, Ranges: []*multiraftv1.QueueRange{
			{FirstOffset: 50, EndOffset: 51},
			{FirstOffset: 51, EndOffset: 52},
			{FirstOffset: 60, EndOffset: 61, Cause: multiraftv1.DeadCause_DEAD_CAUSE_REJECTED},
		}}
		current := &multiraftv1.DescribeQueuePartitionResponse{
			Ranges: []*multiraftv1.QueueRange{{FirstOffset: 50, EndOffset: 52}},
			Partition: &multiraftv1.QueuePartition{
				EndOffset:     61,
				HighWatermark: 100,
				Waiting:       41,
				DeadLettered:  c.deadLettered,
			},
		}

		if got := isPartlyRestored(current, saved); got != c.want {
			t.Errorf("isPartlyRestored(%s) = %t, want %t", c.name, got, c.want)
		}
	}
}
