package dispatch

import (
	"slices"
	"testing"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// metadataQueryFixture runs a Router on a node that follows node 2 in the metadata Raft group. A
// fake replica of Raft group 7 can ask the Router to confirm that its topic settings are current,
// and records each confirmation.
type metadataQueryFixture struct {
	*peerFailureFixture
	metadataReplicaFixture *coreFixture // hosts the local metadata replica
	lastMetadataLogIndex   uint64       // last index of the metadata log
	// confirmedRequestIDs lists the fake replica's requests for which the Router has
	// confirmed that the topic settings are current.
	confirmedRequestIDs []uint64
}

func newMetadataQueryFixture(t *testing.T) *metadataQueryFixture {
	r := &metadataQueryFixture{
		peerFailureFixture:     newPeerFailureFixture(t),
		metadataReplicaFixture: &coreFixture{t: t, kv: &commitCountingKV{KV: store.NewMem()}},
		lastMetadataLogIndex:   1,
	}

	b := new(store.Batch)
	store.PutBirth(b, store.Birth{
		Group:   raftcore.MetadataGroup,
		Replica: 1,
		Members: map[raftcore.ReplicaID]raftcore.NodeID{1: 1, 2: 2},
	})
	must(t, r.metadataReplicaFixture.kv.Commit(b, true))
	r.metadataReplicaFixture.spawnCore()
	r.metadataReplicaFixture.runUntilIdle()

	h, _ := r.metadataReplicaFixture.core.Table().Replica(raftcore.MetadataGroup)
	r.routerActor.replicasByGroup[raftcore.MetadataGroup] = h
	r.commitNextEntry()
	opts := actor.WithDispatcher(r)
	root := r.core.system.Root
	r.routerActor.replicasByGroup[7].PID = root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		if m, ok := ctx.Message().(*actors.RetentionSettingsConfirmed); ok {
			r.confirmedRequestIDs = append(r.confirmedRequestIDs, m.RequestID)
		}
	}, opts))

	r.routerPID = root.Spawn(actor.PropsFromFunc(func(ctx actor.Context) {
		switch m := ctx.Message().(type) {
		case *InboundFrame:
			r.routerActor.handleFrame(ctx, m)
		case *actors.ClockTick:
			r.routerActor.tick(ctx, m)
		case *topicSettingsCheckRequest, metadataCaughtUpMsg:
			r.routerActor.Receive(ctx)
		}
	}, opts))
	return r
}

// commitNextEntry delivers one more committed entry from node 2, the metadata leader.
func (r *metadataQueryFixture) commitNextEntry() {
	r.metadataReplicaFixture.core.Frame(2, &raftv1.Frame{
		Envelopes: []*raftv1.Envelope{{
			GroupId:     uint64(raftcore.MetadataGroup),
			FromReplica: 2,
			ToReplica:   1,
			Type:        raftv1.MessageType_MESSAGE_TYPE_APPEND,
			Term:        5,
			Index:       r.lastMetadataLogIndex,
			LogTerm:     min(5, 4*r.lastMetadataLogIndex-3),
			Commit:      r.lastMetadataLogIndex + 1,
			Entries:     []*raftv1.LogEntry{{Term: 5, Index: r.lastMetadataLogIndex + 1}},
		}},
	})

	r.lastMetadataLogIndex++
	r.metadataReplicaFixture.runUntilIdle()
	st := r.metadataReplicaFixture.publishedReplicaStatus(raftcore.MetadataGroup)
	if st.Leader != 2 || uint64(st.Applied) != r.lastMetadataLogIndex {
		r.t.Fatalf("metadata replica status after an append = %+v, want leader 2 and entry %d applied",
			st, r.lastMetadataLogIndex)
	}
}

// tickAndCollectQueries runs one tick and returns the IDs of the metadata queries sent to node 2.
// The IDs are relative to firstQueryID.
func (r *metadataQueryFixture) tickAndCollectQueries() (queryIDs []uint64) {
	r.sentControlMessages = nil
	r.sendToRouter(&actors.ClockTick{})
	for _, c := range r.sentControlMessages {
		if c.GetKind() == raftv1.Control_KIND_ASK_METADATA {
			queryIDs = append(queryIDs, c.GetQuestion()-r.firstQueryID())
		}
	}
	return queryIDs
}

func (r *metadataQueryFixture) firstQueryID() uint64 {
	return r.routerActor.cfg.Replica.Start << queryIDCounterBits
}

func (r *metadataQueryFixture) sendLeaderResponse(queryID, commitIndex uint64) {
	r.sendToRouter(newFrame(2, 1, &raftv1.Control{
		Kind:     raftv1.Control_KIND_METADATA,
		Question: r.firstQueryID() + queryID,
		Commit:   commitIndex,
	}))
}

func (r *metadataQueryFixture) wantQueriesAfterTick(step string, wantQueries, wantConfirmed []uint64) {
	r.t.Helper()
	got := r.tickAndCollectQueries()
	if !slices.Equal(got, wantQueries) || !slices.Equal(r.confirmedRequestIDs, wantConfirmed) {
		r.t.Errorf("%s: queried %v, want %v; confirmed %v, want %v",
			step, got, wantQueries, r.confirmedRequestIDs, wantConfirmed)
	}
}

func TestTopicSettingsCheckWaitsForMetadata(t *testing.T) {
	r := newMetadataQueryFixture(t)
	r.wantQueriesAfterTick("no pending request", nil, nil)
	r.sendToRouter(&topicSettingsCheckRequest{7, 11})
	r.wantQueriesAfterTick("a question", []uint64{1}, nil)
	r.sendToRouter(&topicSettingsCheckRequest{7, 12})
	r.wantQueriesAfterTick("not answered yet, and too late for the next one", []uint64{1}, nil)
	r.sendLeaderResponse(9, r.lastMetadataLogIndex)
	r.wantQueriesAfterTick("an answer to another question", []uint64{1}, nil)
	r.sendLeaderResponse(1, r.lastMetadataLogIndex+1)
	r.wantQueriesAfterTick("this node is behind", nil, nil)
	r.commitNextEntry()
	r.wantQueriesAfterTick("it has caught up", nil, []uint64{11})
	r.wantQueriesAfterTick("the next question", []uint64{2}, []uint64{11})
	r.sendLeaderResponse(1, r.lastMetadataLogIndex)
	r.wantQueriesAfterTick("an answer to the one before", []uint64{2}, []uint64{11})
	r.sendLeaderResponse(2, r.lastMetadataLogIndex)
	r.wantQueriesAfterTick("and to this one", nil, []uint64{11, 12})
	r.wantQueriesAfterTick("all requests confirmed", nil, []uint64{11, 12})
}

func TestMetadataConfirmationExpires(t *testing.T) {
	r := newMetadataQueryFixture(t)
	r.routerActor.cfg.InformedMax = 8 * time.Second
	node := &Core{cfg: r.routerActor.cfg}
	want := func(what string, asked []uint64, caughtUp, informed bool) {
		t.Helper()
		r.wantQueriesAfterTick(what, asked, nil)
		if node.CaughtUp() != caughtUp || node.Informed() != informed {
			t.Errorf("%s: CaughtUp(), Informed() = %v, %v, want %v, %v",
				what, node.CaughtUp(), node.Informed(), caughtUp, informed)
		}
	}

	want("it has just started", []uint64{1}, false, false)
	r.sendLeaderResponse(1-r.firstQueryID(), r.lastMetadataLogIndex)
	want("an answer to its earlier start", []uint64{1}, false, false)
	r.monotonicMillis += 3000
	r.sendLeaderResponse(1, r.lastMetadataLogIndex+1)
	want("it lacks the latest entry", nil, false, false)
	r.commitNextEntry()
	want("it has all", nil, true, true)
	r.monotonicMillis += 4999
	want("without an answer since", []uint64{2}, true, true)
	r.monotonicMillis++
	want("8 seconds after it asked", []uint64{2}, true, false)
	r.sendLeaderResponse(2, r.lastMetadataLogIndex)
	want("an answer to what it asked just now", nil, true, true)
	want("there is no need to ask", nil, true, true)
	r.monotonicMillis += 2000
	want("a quarter of the time later", []uint64{3}, true, true)
}

func TestOnlyLeaderRespondsToMetadataQuery(t *testing.T) {
	r := newCoreFixture(t)
	ask := &raftv1.Frame{Controls: []*raftv1.Control{{Kind: raftv1.Control_KIND_ASK_METADATA, Question: 3}}}
	r.core.Frame(9, ask)
	r.runUntilIdle()

	last := r.sentControlMessages[len(r.sentControlMessages)-1]
	if last.GetKind() != raftv1.Control_KIND_METADATA || last.GetQuestion() != 3 ||
		last.GetCommit() != uint64(r.publishedReplicaStatus(raftcore.MetadataGroup).Applied) {
		t.Errorf("leader's response to metadata query 3 = %v, want KIND_METADATA for query 3 with its applied index",
			last)
	}

	follower := newMetadataQueryFixture(t).metadataReplicaFixture
	follower.sentControlMessages = nil
	follower.core.Frame(2, ask)
	follower.runUntilIdle()
	if len(follower.sentControlMessages) > 0 {
		t.Errorf("follower sent %v, want no response", follower.sentControlMessages)
	}
}
