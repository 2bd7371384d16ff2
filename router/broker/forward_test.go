package broker

import (
	"cmp"
	"context"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

func TestRouteFindsNextHop(t *testing.T) {
	follow := func(f *fixture) { f.setLeader(3) }
	noForward := request.Origin{NoForward: true}

	for name, tc := range map[string]struct {
		setUp       func(*fixture)
		origin      request.Origin
		unreachable []raftcore.NodeID
		wantNode    raftcore.NodeID // 0 for the local replica
		wantErr     reason.Reason
	}{
		"leader":      {setUp: func(*fixture) {}, origin: noForward},
		"follower":    {setUp: follow, wantNode: 3},
		"last hop":    {setUp: follow, origin: request.Origin{ForwardedHops: 1}, wantNode: 3},
		"no hop left": {setUp: follow, origin: request.Origin{ForwardedHops: 2}, wantErr: reason.NotLeader},
		"no forward":  {setUp: follow, origin: noForward, wantErr: reason.NotLeader},
		"election":    {setUp: func(f *fixture) { f.setLeader(0) }, wantErr: reason.NoLeader},
		"starting": {setUp: func(f *fixture) { f.replica.Status = new(actors.PublishedStatus) },
			wantErr: reason.NoLeader},
		"stopping": {setUp: func(f *fixture) { f.stop() }, wantErr: reason.Stopping},

		"failed":             {setUp: (*fixture).failReplica, wantNode: 2},
		"failed, no forward": {setUp: (*fixture).failReplica, origin: noForward, wantErr: reason.ReplicaFailed},
		"one unreachable":    {setUp: (*fixture).failReplica, unreachable: []raftcore.NodeID{2}, wantNode: 3},
		"all unreachable":    {setUp: (*fixture).failReplica, unreachable: []raftcore.NodeID{2, 3}, wantNode: 2},
		"no replica":         {setUp: (*fixture).removeReplica, unreachable: []raftcore.NodeID{3}, wantNode: 2},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
				f.remote.unreachable = tc.unreachable
				tc.setUp(f)

				p := f.broker.Appender.NewPipeline(request.WithOrigin(t.Context(), tc.origin))
				p.BeginRequest()
				got, err := p.Route(f.item("a"))
				if tc.wantErr != reason.Unspecified {
					wantReason(t, err, tc.wantErr)
					return
				}

				want := request.Route{RemoteNode: tc.wantNode}
				if tc.wantNode == 0 {
					want.LocalReplica = f.replica
				}
				if err != nil || got != want {
					t.Errorf("Route() = %+v, %v, want %+v", got, err, want)
				}
			})
		})
	}
}

func TestRouteNamesLeaderToKafkaClient(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.setLeader(2)
		_, err := f.broker.NewLocal(1<<20).LeaderPartition(testTopic, 0)
		wantReason(t, err, reason.NotLeader)

		got := request.ClassifyError(err, f.table.Meta).Metadata
		if got["leader_id"] != "2" || got["leader_addr"] != "node2" {
			t.Errorf("LeaderPartition() returned the error metadata %v, want the ID and address of node 2", got)
		}
	})
}

func TestForwardSendsRecordsAsBatch(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.setLeader(2)
		f.remote.response = new(multiraftv1.AppendOnceResponse)

		list := &multiraftv1.RecordList{Records: []*multiraftv1.Record{{Value: []byte("a")}, {Value: []byte("b")}}}
		it := &multiraftv1.AppendItem{TopicId: f.topicID, Content: &multiraftv1.AppendItem_Records{Records: list}}
		origin := request.Origin{ForwardedHops: 1}
		_, err := f.broker.Appender.AppendOnce(request.WithOrigin(t.Context(), origin),
			&multiraftv1.AppendOnceRequest{Item: it})
		must(t, err)

		want := &multiraftv1.AppendOnceRequest{Item: f.item("a", "b")}
		if got := f.wantOneCallTo(2); got.origin != origin || !proto.Equal(got.req, want) {
			t.Errorf("AppendOnce() forwarded %v with origin %+v, want %v with %+v", got.req, got.origin, want, origin)
		}
	})
}

func TestForwardFollowsNewLeader(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.remote.response = &multiraftv1.AppendOnceResponse{Receipt: &multiraftv1.Receipt{FirstOffset: 5}}
		wait := start(f.appendOnce, f.item("a"))
		f.setLeader(3)
		f.reply(actors.ProposeResult{Err: &actors.NotLeaderError{Leader: 3}})

		got, err := wait()
		if err != nil || got.GetFirstOffset() != 5 {
			t.Errorf("AppendOnce() = %v, %v, want the new leader's offset 5", got, err)
		}
		f.wantOneCallTo(3)
	})
}

func TestForwardStopsAfterThreeAttempts(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		wait := start(f.appendOnce, f.item("a"))
		for range 3 {
			f.reply(actors.ProposeResult{Err: &actors.NotLeaderError{Leader: 3}})
		}

		_, err := wait()
		wantReason(t, err, reason.NotLeader)
	})
}

// After a lost connection, an append may have been stored. A read is always safe to retry.
func TestForwardReportsLostConnection(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.setLeader(2)
		_, err := f.appendOnce(f.item("a"))
		wantReason(t, err, reason.OutcomeUnknown)
		f.wantOneCallTo(2)

		_, err = f.read(f.readFrom(0))
		wantReason(t, err, reason.NoLeader)
	})
}

// Once a step of an operation has taken effect, a leader change must not repeat the operation or
// give it a definite error. Housekeeping steps do not count.
func TestRouteReportsPartialEffect(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		d := f.broker.deps
		run := func(isHousekeeping bool) (*struct{}, error) {
			return request.RunAtLeader(t.Context(), d.Routes, raftcore.MetadataGroup, request.ConnLostOutcomeUnknown,
				nil,
				func(ctx context.Context, h *dispatch.ReplicaHandle) (*struct{}, error) {
					if isHousekeeping {
						ctx = request.AsHousekeeping(ctx)
					}
					_, err := d.Proposer.ProposeCommand(ctx, h, new(metav1.Command))
					return nil, cmp.Or[error](err, &actors.NotLeaderError{Leader: 2})
				})
		}

		wait := start(run, false)
		f.reply(committed(raftcore.Accepted))
		_, err := wait()
		wantReason(t, err, reason.OutcomeUnknown)
		f.wantProposals(0)

		wait = start(run, true)
		for range 3 {
			f.reply(committed(raftcore.Accepted))
		}
		_, err = wait()
		wantReason(t, err, reason.NotLeader)
	})
}

func (f *fixture) wantOneCallTo(n raftcore.NodeID) remoteCall {
	f.t.Helper()
	if len(f.remote.calls) != 1 || f.remote.calls[0].node != n {
		f.t.Fatalf("calls to other nodes = %+v, want one to node %d", f.remote.calls, n)
	}
	return f.remote.calls[0]
}
