package broker

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

func TestAppendReturnsReceipt(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		for _, verdict := range []raftcore.Verdict{raftcore.Accepted, raftcore.Duplicate} {
			wait := start(f.appendOnce, f.item("a"))
			f.wantInFlight(1)
			f.reply(committed(verdict))

			// The result counts no fsyncs, but a majority has fsynced every committed entry.
			want := &multiraftv1.Receipt{FirstOffset: 40, Count: 1, Term: testTerm, Index: 9, FsyncedReplicas: 2}
			want.Duplicate = verdict == raftcore.Duplicate
			got, err := wait()
			if err != nil || !proto.Equal(got, want) {
				t.Errorf("AppendOnce() with verdict %v = %v, %v, want %v", verdict, got, err, want)
			}
			f.wantInFlight(0)
		}
	})
}

func TestAppendRejectsBeforeProposing(t *testing.T) {
	type item = multiraftv1.AppendItem
	for name, tc := range map[string]struct {
		change func(*fixture, *item)
		want   reason.Reason
	}{
		"unknown topic":     {func(_ *fixture, it *item) { it.TopicId++ }, reason.UnknownTopic},
		"unknown partition": {func(_ *fixture, it *item) { it.Partition++ }, reason.UnknownPartition},
		"no content":        {func(_ *fixture, it *item) { it.Content = nil }, reason.InvalidArgument},
		"full disk":         {func(f *fixture, _ *item) { f.diskErr = new(dispatch.DiskFullError) }, reason.DiskFull},
		"wrong checksum": {func(_ *fixture, it *item) {
			it.GetBatch()[recordbatch.HeaderBytes]++
		}, reason.CorruptBatch},
		"large record": {func(f *fixture, it *item) {
			it.Content = f.item(strings.Repeat("a", testRecordBytesMax+1)).Content
		}, reason.RecordTooLarge},
		"large batch": {func(f *fixture, it *item) {
			it.Content = f.item(make([]string, 1000)...).Content
		}, reason.BatchTooLarge},
		"negative kept offset": {func(_ *fixture, it *item) {
			it.KeepOffsets = true
			recordbatch.SetBase(it.GetBatch(), -1, 0)
		}, reason.InvalidBatch},
		"unknown topic with stale metadata": {func(f *fixture, it *item) {
			it.TopicId++
			f.metadataReplica.Status.Load().Term++
		}, reason.NoLeader},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
				it := f.item("a")
				tc.change(f, it)

				_, err := f.appendOnce(it)
				wantReason(t, err, tc.want)
				f.wantProposals(0)
				f.wantInFlight(0)
			})
		})
	}
}

// An error is definite only if the replica's reply proves that the batch was not stored. gRPC and
// Kafka appends must agree on that.
func TestAppendMapsReplicaResult(t *testing.T) {
	for name, tc := range map[string]struct {
		result actors.ProposeResult
		want   reason.Reason
	}{
		"sequence gap":     {committed(raftcore.SequenceGap), reason.SequenceGap},
		"fenced":           {committed(raftcore.Fenced), reason.ProducerFenced},
		"unknown producer": {committed(raftcore.UnknownProducer), reason.UnknownProducer},
		"no leader":        {actors.ProposeResult{Err: new(actors.NotLeaderError)}, reason.NoLeader},
		"stalled disk":     {actors.ProposeResult{Err: actors.ErrDiskStalled}, reason.Overloaded},
		"stopped replica":  {actors.ProposeResult{Err: actors.ErrStopped}, reason.ReplicaFailed},
		"unknown outcome":  {actors.ProposeResult{Err: actors.ErrOutcomeUnknown}, reason.OutcomeUnknown},
		"failed store":     {actors.ProposeResult{Err: store.ErrFailed}, reason.OutcomeUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
				wait := start(f.appendOnce, f.item("a"))
				f.reply(tc.result)
				_, err := wait()
				wantReason(t, err, tc.want)

				pending, err := f.led().AppendWithOptions(t.Context(), f.batch("a"), AppendOptions{})
				must(t, err)
				f.reply(tc.result)
				_, err = pending.Wait(t.Context())
				wantReason(t, err, tc.want)

				f.wantProposals(0)
				f.wantInFlight(0)
			})
		})
	}
}

func TestAppendWithoutReplyIsUnknown(t *testing.T) {
	for name, tc := range map[string]struct {
		event   func(*fixture)
		waitMax time.Duration
	}{
		"replica hangs": {func(*fixture) {}, 31 * time.Second},
		"replica fails": {(*fixture).failReplica, time.Second},
		"node stops":    {func(f *fixture) { f.stop() }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
				began := time.Now()
				wait := start(f.appendOnce, f.item("a"))
				tc.event(f)

				_, err := wait()
				wantReason(t, err, reason.OutcomeUnknown)
				if waited := time.Since(began); waited > tc.waitMax {
					t.Errorf("AppendOnce() returned after %v, want at most %v", waited, tc.waitMax)
				}
			})
		})
	}
}

func TestAppendStaysInFlightAfterTimeout(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		pending, err := f.led().AppendWithOptions(ctx, f.batch("a"), AppendOptions{})
		must(t, err)
		_, err = pending.Wait(ctx)
		wantReason(t, err, reason.OutcomeUnknown)
		f.wantInFlight(1)

		f.reply(committed(raftcore.Accepted))
		f.wantInFlight(0)
	})
}

// At an in-flight limit, a gRPC append is rejected. A Kafka append waits, to keep its order.
func TestAppendBackpressure(t *testing.T) {
	const oneBatchBytes = 100
	for name, cfg := range map[string]request.Config{
		"node":      {NodeInFlightBytesMax: oneBatchBytes},
		"partition": {PartitionInFlightBytesMax: oneBatchBytes},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, cfg, func(t *testing.T, f *fixture) {
				produce := func(v string) (*Appending, error) {
					return f.led().AppendWithOptions(t.Context(), f.batch(v), AppendOptions{})
				}
				_, err := produce("a")
				must(t, err)

				_, err = f.appendOnce(f.item("b"))
				wantReason(t, err, reason.Overloaded)

				wait := start(produce, "c")
				f.wantInFlight(1)
				f.reply(committed(raftcore.Accepted))

				_, err = wait()
				must(t, err)
				f.wantProposals(1)
			})
		})
	}
}

func TestAppendPipelineSendsInOrder(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		p := f.broker.Appender.NewPipeline(t.Context())
		p.BeginRequest()

		var admitted []*flow.Proposal
		for range 3 {
			a := new(InFlightAppend)
			a.ResultReceiver = make(flow.ResultChan, 1)
			must(t, p.Admit(a, f.replica, f.item("a")))
			admitted = append(admitted, &a.Proposal)
		}
		f.wantInFlight(3)
		f.wantProposals(0)

		p.SendToReplicas(admitted)
		f.wantProposals(3)
		for i, want := range admitted {
			if got := <-f.proposals; got != &want.Msg {
				t.Errorf("proposal %d belongs to another append, want the order of admission", i)
			}
		}
	})
}
