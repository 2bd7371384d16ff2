package actors

import (
	"errors"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// member is what all parts of a replica share: its place in the group, its log, and its state machine.
type member struct {
	cfg     ReplicaConfig
	self    *actor.PID
	root    *actor.RootContext
	core    *raftcore.Core
	log     *store.Log
	machine Machine
	state   store.State // applied in memory; what is stored follows through the LogWriter
	origin  raftcore.Origin
	// reloading: a snapshot is in force in the log, and state and machine are those before it.
	reloading bool

	// leading is the term in which this replica leads; 0 = it does not. Invariant: nobody waits for an append or a read
	// when it is 0.
	leading uint64
	failure error
	unsound *store.DamageError // corruption that cannot be repaired in place; see noteDamage
	repair  RepairStatus       // of corrupt entries
	// target is the membership that the group is on the way to, as metadata say; without voters it is on no way.
	target raftcore.Target

	// membersChanged makes the next publish work out the nodes of voters and learners anew.
	membersChanged bool
	// speakers are replicas that are no members as far as this one knows, and spoke for a node that metadata
	// place them on: a later leader, whom an answer has to reach. Few, and forgotten with the next change.
	speakers map[raftcore.ReplicaID]raftcore.NodeID
}

// nodeOf returns where a replica lives, as its group's membership says, or as it said itself when metadata
// vouched for it; 0 = unknown.
func (m *member) nodeOf(id raftcore.ReplicaID) raftcore.NodeID {
	if node, ok := m.state.Members[id]; ok {
		return node
	}
	return m.speakers[id]
}

// noteSpeaker remembers who was admitted without being a member.
func (m *member) noteSpeaker(id raftcore.ReplicaID, node raftcore.NodeID) {
	if _, member := m.state.Members[id]; member {
		return
	}
	if m.speakers == nil {
		m.speakers = map[raftcore.ReplicaID]raftcore.NodeID{}
	}
	m.speakers[id] = node
}

func (m *member) hasMember(n raftcore.NodeID) bool {
	for _, node := range m.state.Members { // whether, not which: the order does not matter
		if node == n {
			return true
		}
	}
	return false
}

func (m *member) notLeader() error {
	st := m.core.Status()
	leader := m.nodeOf(st.Leader)
	if st.Leader == m.log.Replica() { // elected, but the turn has not seen it: nobody to send a client to
		leader = 0
	}
	return &NotLeaderError{Leader: leader, Term: st.Term}
}

// refused counts a message that could not even be taken for one of Raft's.
func (m *member) refused(err error) {
	var refusal *raftcore.Refusal
	if errors.As(err, &refusal) {
		m.cfg.Core.Refuse(refusal.Reason)
	}
}

// newWrite returns one that the LogWriter answers to this replica.
func (m *member) newWrite() *Write { return &Write{Batch: new(store.Batch), To: m.self} }

// store gives a write to the LogWriter.
func (m *member) store(w *Write) { m.root.Send(m.cfg.Writer, w) }

// turnAgain asks for another turn after this one.
func (m *member) turnAgain() { m.root.Send(m.self, flush{}) }

func (m *member) groupAttrs(at raftcore.Position) []trace.Attr {
	return []trace.Attr{
		trace.Number(trace.AttrGroup, uint64(m.cfg.Group)), trace.Number(trace.AttrTerm, at.Term), trace.Number(trace.AttrIndex, uint64(at.Index)),
	}
}
