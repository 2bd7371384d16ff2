package broker

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/outgoing"
	"github.com/multiraftd/multiraftd/router/reason"
)

// fakeSink collects the result of a streaming read.
type fakeSink struct {
	batches       [][]byte
	reservedBytes int64
	relayed       remoteCall
}

func (s *fakeSink) Flush() error { return nil }
func (s *fakeSink) Give(n int64) { s.reservedBytes -= n }

func (s *fakeSink) Reserve(_ context.Context, n int64) error {
	s.reservedBytes += n
	return nil
}

func (s *fakeSink) Send(resp *multiraftv1.ReadResponse, _ *outgoing.Memory, reservedBytes int64) error {
	s.batches = append(s.batches, resp.GetBatches()...)
	s.reservedBytes -= reservedBytes
	return nil
}

func (s *fakeSink) Relay(_ context.Context, n raftcore.NodeID, o request.Origin, req *multiraftv1.ReadRequest) error {
	s.relayed = remoteCall{n, o, req}
	return nil
}

func (f *fixture) readFrom(offset int64) *multiraftv1.ReadRequest {
	return &multiraftv1.ReadRequest{TopicId: f.topicID, From: &multiraftv1.ReadRequest_Offset{Offset: offset}}
}

func (f *fixture) read(req *multiraftv1.ReadRequest) (*fakeSink, error) {
	ctx, cancel := context.WithTimeout(f.t.Context(), time.Minute)
	defer cancel()

	sink := new(fakeSink)
	err := f.broker.Reader.Read(ctx, req, sink)
	if sink.reservedBytes != 0 {
		f.t.Errorf("Read(%v) left %d bytes reserved, want 0", req, sink.reservedBytes)
	}
	return sink, request.ClientError(f, err)
}

// valuesOf concatenates the record values of uncompressed batches.
func valuesOf(t *testing.T, batches [][]byte) (values string) {
	t.Helper()
	for _, b := range batches {
		records, err := recordbatch.Decode(b)
		must(t, err)
		for _, r := range records {
			values += string(r.Value)
		}
	}
	return values
}

func TestFetchReturnsBatchesAndBounds(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.storeBatch(f.batch("a", "b"))
		f.storeRecords("c", "d")

		for _, tc := range []struct {
			from     raftcore.Offset
			bytesMax int
			want     string
			wantNext raftcore.Offset
		}{
			{0, 1000, "abcd", 4},
			{2, 1000, "cd", 4},
			{1, 1, "ab", 2}, // the first batch is returned whole
			{4, 1000, "", 4},
		} {
			c, err := f.led().Read(t.Context(), tc.from, tc.bytesMax)
			must(t, err)

			if got := valuesOf(t, c.Batches); got != tc.want || c.Next != tc.wantNext || c.HighWatermark != 4 {
				t.Errorf("Read(%d, %d) = %q, next offset %d, high watermark %d, want %q, %d, 4",
					tc.from, tc.bytesMax, got, c.Next, c.HighWatermark, tc.want, tc.wantNext)
			}
		}
	})
}

// A deposed leader may lack acknowledged records, so it must not report the end of its own log.
func TestEndOffsetNeedsConfirmedLeader(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.storeRecords("a")
		offsets, err := f.led().CurrentOffsets(t.Context())
		if err != nil || offsets.HighWatermark != 1 {
			t.Errorf("CurrentOffsets() = %+v, %v, want high watermark 1", offsets, err)
		}

		f.readIndexErr = &actors.NotLeaderError{Leader: 2}
		_, err = f.led().CurrentOffsets(t.Context())
		wantReason(t, err, reason.NotLeader)

		_, err = f.read(f.readFrom(0))
		wantReason(t, err, reason.NotLeader)
	})
}

// A consumer resets its position after OFFSET_OUT_OF_RANGE, so only a confirmed leader may return it.
func TestFetchConfirmsOffsetOutOfRange(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.storeRecords("a")
		_, err := f.led().Read(t.Context(), 2, 1000)
		wantReason(t, err, reason.OffsetOutOfRange)
		_, err = f.read(f.readFrom(2))
		wantReason(t, err, reason.OffsetOutOfRange)

		f.readIndexErr = &actors.NotLeaderError{Leader: 2}
		_, err = f.led().Read(t.Context(), 2, 1000)
		wantReason(t, err, reason.NotLeader)
		_, err = f.read(f.readFrom(2))
		wantReason(t, err, reason.NotLeader)
	})
}

func TestFetchFailsUntilLeaderIsReady(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.storeRecords("a")
		f.replica.Status.Load().Term++

		_, err := f.led().Read(t.Context(), 0, 1000)
		wantReason(t, err, reason.NoLeader)
	})
}

func TestFetchFindsDivergence(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.storeRecords("a", "b")
		f.replica.Status.Load().Term++
		f.replica.Status.Load().AppliedTerm++

		got, err := f.led().FindDivergence(t.Context(), testTerm, 2)
		if got != nil || err != nil {
			t.Errorf("FindDivergence(offset 2) = %v, %v, want nil", got, err)
		}

		want := Divergence{Term: testTerm, EndOffset: 2}
		got, err = f.led().FindDivergence(t.Context(), testTerm, 3)
		if err != nil || got == nil || *got != want {
			t.Errorf("FindDivergence(offset 3) = %v, %v, want %v", got, err, want)
		}
	})
}

func TestFetchFromFollower(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.storeRecords("a")
		f.setLeader(2)

		selector := NewReplicaSelector(f.broker.NewLocal(1 << 20))
		watch := &PartitionWatch{replica: f.replica}
		if selector.Follower(watch, 0, false) != nil {
			t.Error("Follower(out-of-sync replica) returned a handle, want nil")
		}

		f.replica.Status.Load().InSync = true
		follower := selector.Follower(watch, 0, false)
		c, err := follower.Read(t.Context(), 0, 1000)
		if got := valuesOf(t, c.Batches); err != nil || got != "a" {
			t.Errorf("Read(0) = %q, %v, want record a", got, err)
		}

		_, err = follower.Read(t.Context(), 2, 1000)
		if !errors.Is(err, partition.ErrFetchFromLeader) {
			t.Errorf("Read(beyond the follower's log) = %v, want ErrFetchFromLeader", err)
		}
	})
}

func TestReadSelectsRange(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.storeRecords("a", "b")
		<-time.After(time.Second)
		f.storeRecords("c")

		first := &multiraftv1.ReadRequest_Position{Position: multiraftv1.Position_POSITION_START}
		for want, req := range map[string]*multiraftv1.ReadRequest{
			"abc": {From: first, MaxBytes: 1},
			"ab":  {From: first, ToOffset: new(int64(2))},
			"bc":  {From: &multiraftv1.ReadRequest_Offset{Offset: 1}, ToOffset: new(int64(9))},
			"c":   {From: &multiraftv1.ReadRequest_TimestampMs{TimestampMs: time.Now().UnixMilli()}},
			"":    {From: &multiraftv1.ReadRequest_Position{Position: multiraftv1.Position_POSITION_END}},
		} {
			req.TopicId = f.topicID
			sink, err := f.read(req)
			if got := valuesOf(t, sink.batches); err != nil || got != want {
				t.Errorf("Read(%v) = %q, %v, want %q", req, got, err, want)
			}
		}
	})
}

func TestReadFollowsUntilReplicaFails(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.storeRecords("a")
		req := f.readFrom(0)
		req.Follow = true
		wait := start(f.read, req)

		f.storeRecords("b")
		waiter := receive(t, f.waiters)
		waiter.Reply <- nil

		waiter = receive(t, f.waiters)
		f.failReplica()
		sink, err := wait()
		wantReason(t, err, reason.ReplicaFailed)

		if got := valuesOf(t, sink.batches); got != "ab" {
			t.Errorf("Read(follow) = %q, want records a and b", got)
		}

		msg := receive(t, f.others)
		if m, ok := msg.(*actors.CancelWaitReadable); !ok || m.ID != waiter.ID {
			t.Errorf("the failed read sent %#v, want the cancellation of wait %d", msg, waiter.ID)
		}
	})
}

// A lagging follower must fail a read, instead of presenting the end of its log as the partition's.
func TestReadOnFollowerUsesLeaderEnd(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.storeRecords("a")
		f.setLeader(2)
		f.remote.response = &multiraftv1.DescribeResponse{Partitions: []*multiraftv1.PartitionInfo{{HighWatermark: 2}}}

		_, err := f.read(f.readFrom(0))
		wantReason(t, err, reason.NoLeader)
		f.wantOneCallTo(2)

		f.storeRecords("b")
		sink, err := f.read(f.readFrom(0))
		if got := valuesOf(t, sink.batches); err != nil || got != "ab" {
			t.Errorf("Read(0) after catching up = %q, %v, want records a and b", got, err)
		}
	})
}

func TestReadRelaysFromFailedReplica(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.failReplica()
		req := f.readFrom(3)
		req.MaxBytes = readBytesMax
		sink, err := f.read(req)
		must(t, err)

		want := f.readFrom(3)
		want.MaxBytes = ReadBytesDefault
		if got := sink.relayed; got.node != 2 || !proto.Equal(got.req, want) {
			t.Errorf("Read() relayed %v to node %d, want %v to node 2", got.req, got.node, want)
		}
	})
}
