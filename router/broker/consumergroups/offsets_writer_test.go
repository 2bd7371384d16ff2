package consumergroups

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/test/testkit"
)

var (
	errConflict = errors.New("the partition ends at another offset")
	errDeposed  = errors.New("the replica is not the leader")
)

// memoryLog is an OffsetsLog in memory.
type memoryLog struct {
	batches [][]byte
	records []recordbatch.Record
	end     int64
}

func (l *memoryLog) Read(_ context.Context, visit func([]byte) error) (int64, error) {
	for _, batch := range l.batches {
		if err := visit(batch); err != nil {
			return 0, err
		}
	}
	return l.end, nil
}

func (l *memoryLog) Append(_ context.Context, expectedOffset int64, batch []byte) error {
	if expectedOffset != l.end {
		return errConflict
	}

	records, err := recordbatch.Decode(batch)
	l.batches = append(l.batches, batch)
	l.records = append(l.records, records...)
	l.end += int64(len(records))
	return err
}

// wantOffsets compares the offsets in the records of offsets, with -1 for a tombstone.
func (l *memoryLog) wantOffsets(t *testing.T, want ...int64) {
	t.Helper()
	var got []int64
	for _, r := range l.records {
		if isGroupKey := r.Key[1] == 2; isGroupKey {
			continue
		}

		v := kmsg.OffsetCommitValue{Offset: -1}
		if r.Value != nil {
			testkit.Must(t, v.ReadFrom(r.Value))
		}
		got = append(got, v.Offset)
	}

	if !slices.Equal(got, want) {
		t.Fatalf("the partition has the offsets %v, want %v", got, want)
	}
}

// fakeLeader is a coordinator's leader with at most one committed offset. Like a real one, it notices
// that it is deposed only when it confirms its leadership.
type fakeLeader struct {
	offsetsWriter
	offset    *coordinatorv1.Committed
	isDeposed bool
}

func newFakeLeader(log *memoryLog, offset *coordinatorv1.Committed) *fakeLeader {
	l := &fakeLeader{offset: offset}
	l.log = log
	l.fetchChanges = func(_ context.Context, mode coordinator.ChangesMode) (page coordinator.ChangesPage, err error) {
		if l.isDeposed && mode == coordinator.BeginTracking {
			return page, errDeposed
		}
		if l.offset != nil {
			key := coordinator.ChangeKey{Group: "g", Partition: coordinator.Partition{TopicID: 1}}
			page.Changes = []coordinator.Change{{ChangeKey: key, Offset: l.offset}}
		}
		return page, nil
	}
	return l
}

func (l *fakeLeader) wantPublish(t *testing.T, want error) {
	t.Helper()
	if err := l.publish(t.Context(), func(uint64) string { return "t" }); !errors.Is(err, want) {
		t.Fatalf("publish() = %v, want %v", err, want)
	}
}

func TestNewLeaderAppendsOnlyDifferences(t *testing.T) {
	log := new(memoryLog)
	for _, offset := range []*coordinatorv1.Committed{{Offset: 1}, {Offset: 1}, {Offset: 2}, nil, nil} {
		newFakeLeader(log, offset).wantPublish(t, nil)
	}
	log.wantOffsets(t, 1, 2, -1)
}

// In the second case the new leader has nothing to append, because the offset has been deleted again.
func TestDeposedLeaderCannotPublish(t *testing.T) {
	for _, tt := range []struct {
		newer *coordinatorv1.Committed
		want  []int64
	}{{&coordinatorv1.Committed{Offset: 2}, []int64{2}}, {nil, nil}} {
		log := new(memoryLog)
		old := newFakeLeader(log, nil)
		old.wantPublish(t, nil)

		old.offset = &coordinatorv1.Committed{Offset: 1}
		old.isDeposed = true
		newFakeLeader(log, tt.newer).wantPublish(t, nil)

		old.wantPublish(t, errConflict)
		old.wantPublish(t, errDeposed)
		log.wantOffsets(t, tt.want...)
	}
}
