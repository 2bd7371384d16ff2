package actors

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
)

// replicaKind holds the components that only one kind of Raft group needs: metadataKind,
// partitionKind or coordinatorKind. The replica calls it at fixed points of the event loop, and its
// components call the replica through host.
type replicaKind interface {
	replicaComponent

	// advanceExpiryTimers replaces advanceTicks for the ticks that pass while the Raft group is
	// quiesced. A new proposal then wakes the Raft group, and so does a true result of mustWake.
	advanceExpiryTimers(ticks int)
	mustWake() bool

	// activateIfLeader runs in every loop iteration, before the queued proposals go to Raft.
	activateIfLeader()
	// onLeadershipChanged runs after the proposals and reads of the previous term have failed.
	onLeadershipChanged()
	// affectsReaders returns false if applying the entries changes nothing that a consumer can
	// read.
	affectsReaders([]*raftpb.Entry) bool
	// onAppliedStateStored runs once the state machine's writes up to the index are in the store.
	onAppliedStateStored(raftcore.Index)

	// prepareProposal may change or reject a proposal from outside the replica, before it is queued.
	prepareProposal(*Propose) error
	// receiveTransactional serves or fails a request that is part of a transaction.
	receiveTransactional(Request)

	// releaseHeldReads runs just before a ReadIndex request. It passes the reads that the kind no
	// longer holds back to host.readIndex. failHeldReads fails the others when the replica stops.
	releaseHeldReads()
	failHeldReads()
}

// setStateMachine installs a state machine that has just been opened, and selects the components of
// its kind. No other code of the replica examines the type of a state machine.
//
// Installing a snapshot reopens the state machine, and the components keep their state. The
// exception is a replica that joins a coordinator's Raft group. It has no data that marks it as a
// coordinator, so it is an empty partition until its first snapshot.
func (r *Replica) setStateMachine(machine Machine) {
	r.stateMachine = machine
	r.records, _ = machine.(RecordStateMachine)
	r.compacted, _ = machine.(CompactedStateMachine)

	switch m := machine.(type) {
	case *coordinator.StateMachine:
		if r.coordinator == nil {
			r.dropKind()
			r.coordinator = newCoordinatorKind(&r.kindDeps)
			r.kind = r.coordinator
		}
		r.coordinator.machine = m
		r.coordinator.updateLogLimits()

	case partitionStateMachine:
		if r.partition == nil {
			r.dropKind()
			r.partition = newPartitionKind(&r.kindDeps)
			r.kind = r.partition
		}
		r.partition.machine = m

	default:
		r.dropKind()
	}
}

// dropKind fails the requests that the current kind holds, and removes its components.
func (r *Replica) dropKind() {
	r.kind.failHeldReads()
	r.kind.shutdown()

	r.kind = metadataKind{r}
	r.partition = nil
	r.coordinator = nil
}

// fillKindStatus sets the fields of s that only one kind has. It is not part of replicaKind,
// because a call through an interface would allocate s on the heap in every loop iteration.
func (r *Replica) fillKindStatus(s *Status) {
	switch {
	case r.partition != nil:
		r.partition.fillStatus(s)
	case r.coordinator != nil:
		r.coordinator.fillStatus(s)
	}
}

// metadataKind has no components, because the metadata Raft group only replicates commands. It is
// also the kind of a replica that has not opened its state machine.
type metadataKind struct{ host host }

func (metadataKind) advanceTicks(int)                    {}
func (metadataKind) hasPendingWork() bool                { return false }
func (metadataKind) shutdown()                           {}
func (metadataKind) advanceExpiryTimers(int)             {}
func (metadataKind) mustWake() bool                      { return false }
func (metadataKind) activateIfLeader()                   {}
func (metadataKind) onLeadershipChanged()                {}
func (metadataKind) affectsReaders([]*raftpb.Entry) bool { return true }
func (metadataKind) onAppliedStateStored(raftcore.Index) {}
func (metadataKind) prepareProposal(*Propose) error      { return nil }
func (metadataKind) releaseHeldReads()                   {}
func (metadataKind) failHeldReads()                      {}

func (k metadataKind) receiveTransactional(m Request) {
	failTransactionRequest(m, k.host.notLeaderError())
}
