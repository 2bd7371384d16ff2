package brokertest

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	thisNode = 1
	term     = 1
)

// Backend is the broker's view of its node.
type Backend struct {
	// PartitionsAreStalled makes the partitions fail every request, as they do without a quorum.
	PartitionsAreStalled atomic.Bool
	// BeforeCommand, if set, runs before a metadata command is applied. It may block.
	BeforeCommand func()

	version raftcore.Version
	kv      *store.MemKV
	table   atomic.Pointer[dispatch.Table]

	mu       sync.Mutex
	machine  *metadata.StateMachine
	position raftcore.Position
}

// These methods implement broker.Backend.

func (*Backend) Node() raftcore.NodeID                 { return thisNode }
func (*Backend) Liveness() *dispatch.Liveness          { return nil }
func (*Backend) LogPace() int64                        { return 0 }
func (*Backend) Findings() []actors.Finding            { return nil }
func (*Backend) RoomFor(*dispatch.ReplicaHandle) error { return nil }
func (*Backend) Raise(raftcore.Version)                {}
func (*Backend) Leader(raftcore.GroupID) dispatch.Leader {
	return dispatch.Leader{Node: thisNode, Term: term}
}
func (b *Backend) Version() raftcore.Version { return b.version }
func (b *Backend) Table() *dispatch.Table    { return b.table.Load() }
func (b *Backend) View() (store.View, error) { return b.kv.View() }

func (*Backend) Time() actors.Time {
	return actors.Time{Millis: time.Now().UnixMilli(), Known: true, Agreed: true}
}

// Dispatch replies to each message before it returns.
func (b *Backend) Dispatch(items ...dispatch.Routed) {
	for _, item := range items {
		if request, ok := item.Msg.(actors.Request); ok && item.Group != raftcore.MetadataGroup &&
			b.PartitionsAreStalled.Load() {
			request.Fail(&actors.NotLeaderError{})
			continue
		}

		switch m := item.Msg.(type) {
		case *actors.Propose:
			m.Reply.OnProposalResult(b.propose(item.Group, m.Payload))
		case *actors.ReadEndOffset:
			m.Reply.OnEndOffset(0, 0, term, nil)
		case *actors.RecheckRetentionSettings:
			m.Reply.OnEndOffset(0, 0, term, nil)
		case *actors.WaitReadableRequest:
			m.Reply <- nil
		case dispatch.Barrier:
			close(m)
		case actors.Request:
			m.Fail(actors.ErrStopped)
		}
	}
}

func (b *Backend) propose(g raftcore.GroupID, payload []byte) actors.ProposeResult {
	if g != raftcore.MetadataGroup {
		return actors.ProposeResult{Err: actors.ErrStopped}
	}
	if b.BeforeCommand != nil {
		b.BeforeCommand()
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	b.position = raftcore.Position{Index: b.position.Index + 1, Term: term}
	entry := &raftcore.Entry{Version: b.version, Time: time.Now().UnixMilli(), Payloads: [][]byte{payload}}
	outcome := b.machine.Apply(b.position, entry, new(store.Batch))[0]

	replicas := []*dispatch.ReplicaHandle{newLeader(raftcore.MetadataGroup)}
	for topic := range b.machine.State().Topics() {
		for _, p := range topic.GetPartitions() {
			replicas = append(replicas, newLeader(raftcore.GroupID(p.GetGroupId())))
		}
	}

	b.table.Store(dispatch.NewTable(b.machine.State(), replicas...))
	return actors.ProposeResult{Outcome: outcome, EntryPosition: b.position}
}

func newLeader(g raftcore.GroupID) *dispatch.ReplicaHandle {
	h := &dispatch.ReplicaHandle{Group: g, Replica: 1, Status: new(actors.PublishedStatus)}
	h.Status.Fail(g, 1, thisNode, "") // publishes a status, which has no failure because the reason is empty

	status := h.Status.Load()
	status.Leader, status.Term, status.AppliedTerm = thisNode, term, term
	status.Voters = []raftcore.NodeID{thisNode}
	return h
}

// unreachablePeers implements broker.RemoteCaller.
type unreachablePeers struct{}

func (unreachablePeers) LastConnectFailed(raftcore.NodeID) bool { return true }

func (unreachablePeers) Call(
	_ context.Context, n raftcore.NodeID, _ request.Origin, _ reason.Reason, _ proto.Message, _ any,
) error {
	return reason.Errorf(reason.NoLeader, "node %d cannot be reached", n)
}
