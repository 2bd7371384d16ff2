package main

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	oldmetadata "github.com/multiraftd/multiraftd/test/compat/v2/metadata"
	oldpartition "github.com/multiraftd/multiraftd/test/compat/v2/partition"
)

// rollingUpgrade simulates a cluster whose nodes run two versions of the software. Each time a node
// starts, it randomly uses the state machines of the previous or the current build. The checks that
// compare replicas therefore also verify that both builds agree. In the end, all nodes run the
// current build and the cluster version is raised.
type rollingUpgrade struct {
	sim                       *simulation
	rnd                       *rand.Rand // nil if all nodes run the current build
	initialVersion            raftcore.Version
	oldBuildDisabled          bool // nodes may no longer start with the previous build
	completesDuringFaultPhase bool
	// stepsAtVersion8 is the number of remaining raiseClusterVersion calls that stop at cluster
	// version 8. The next version then starts from partitions that version 8 has compacted.
	stepsAtVersion8 int
}

// newRollingUpgrade enables a rolling upgrade for a quarter of the seeds. With all other seeds, the
// cluster starts at the current version.
func newRollingUpgrade(sim *simulation, seed uint64) rollingUpgrade {
	rnd := rand.New(rand.NewPCG(seed, 9))
	if rnd.IntN(4) > 0 {
		return rollingUpgrade{sim: sim, initialVersion: raftcore.LatestSupportedVersion}
	}

	u := rollingUpgrade{sim: sim, rnd: rnd, initialVersion: raftcore.Version2}
	u.completesDuringFaultPhase = rnd.IntN(2) == 0
	if u.completesDuringFaultPhase {
		u.stepsAtVersion8 = int(seed%3) * 20
	}
	return u
}

// storeFormat returns the on-disk format version that the cluster's first nodes use.
func (u *rollingUpgrade) storeFormat() uint32 {
	if u.initialVersion == raftcore.Version2 {
		return store.FormatVersion
	}
	return uint32(u.initialVersion)
}

// shouldStartOldBuild decides whether a starting node runs the previous build.
func (u *rollingUpgrade) shouldStartOldBuild() bool {
	return u.rnd != nil && !u.oldBuildDisabled && u.rnd.IntN(2) == 0
}

// maxSupportedVersion returns the highest cluster version that the node's build supports.
func (n *node) maxSupportedVersion() uint32 {
	if n.runsOldBuild {
		return uint32(raftcore.Version2)
	}
	return uint32(raftcore.LatestSupportedVersion)
}

// scheduleUpgradeCompletion finishes the upgrade at a random time in the fault phase, if
// completesDuringFaultPhase is set.
func (u *rollingUpgrade) scheduleUpgradeCompletion() {
	if u.rnd != nil && u.completesDuringFaultPhase {
		u.sim.eventLoop.scheduleAfter(time.Duration(u.rnd.Int64N(int64(u.sim.config.faultPhaseDuration))),
			u.restartOldNodes)
	}
}

// restartOldNodes restarts the old nodes with the current build one by one, and then raises the
// cluster version.
func (u *rollingUpgrade) restartOldNodes() {
	sim := u.sim
	u.oldBuildDisabled = true
	i := slices.IndexFunc(sim.nodes, func(n *node) bool { return n.up && n.runsOldBuild })
	if i < 0 {
		u.raiseClusterVersion()
		return
	}

	n := sim.nodes[i]
	sim.logf("node %d is stopped, to be started with this build", n.id)
	n.crash()
	n.restartLater(electionTimeout / 2)
	sim.eventLoop.scheduleAfter(time.Duration(u.rnd.Int64N(int64(electionTimeout))), u.restartOldNodes)
}

// raiseClusterVersion asks the metadata leader to raise the cluster version, as an operator would,
// until it succeeds.
func (u *rollingUpgrade) raiseClusterVersion() {
	if u.versionRaised() {
		u.sim.recordFault(clusterUpgraded, "the cluster has version %d", raftcore.LatestSupportedVersion)
		return
	}

	if l := u.sim.leaderOf(raftcore.MetadataGroup); l != nil {
		if known, _ := l.routerCore.Table().Meta.KnownByAll(); known == raftcore.LatestSupportedVersion {
			if u.sim.compaction.shouldPauseUpgrade(l.routerCore.Version()) {
				known = raftcore.Version7
			} else if u.stepsAtVersion8 > 0 {
				u.stepsAtVersion8--
				known = raftcore.Version8
			}
			l.routerCore.Raise(known)
		}
	}

	u.sim.eventLoop.scheduleAfter(electionTimeout/4, u.raiseClusterVersion)
}

func (u *rollingUpgrade) versionRaised() bool {
	l := u.sim.leaderOf(raftcore.MetadataGroup)
	return l != nil && l.routerCore.Table().Meta.Version() == raftcore.LatestSupportedVersion
}

// finishUpgradeAndCheck finishes any upgrade in progress and checks that the cluster reaches the
// current version.
func (u *rollingUpgrade) finishUpgradeAndCheck() {
	sim := u.sim
	if sim.violation != nil {
		return
	}
	if u.rnd != nil && !u.oldBuildDisabled {
		u.restartOldNodes()
	}

	if !sim.eventLoop.await(convergeTimeout, func() bool {
		return u.versionRaised() && sim.livenessChecker.hasNoPendingWork() &&
			sim.livenessChecker.describeUnconvergedReplica() == ""
	}) && sim.violation == nil {
		sim.failf("liveness", "the cluster version is not raised %v after all faults healed: %s%s", convergeTimeout,
			sim.livenessChecker.describePendingWork(), sim.livenessChecker.describeUnconvergedReplica())
	}
}

// openOldBuildStateMachine opens a Raft group's state machine with the previous build's code.
func (n *node) openOldBuildStateMachine(g raftcore.GroupID, v store.View, prefix []byte) (actors.Machine, error) {
	if g != raftcore.MetadataGroup {
		m, err := oldpartition.Open(v, prefix)
		return oldBuildPartitionMachine{m, n}, err
	}

	old, err := oldmetadata.Open(v, prefix)
	if err != nil {
		return nil, err
	}

	m, err := metadata.Open(v, prefix)
	return &oldBuildMetadataMachine{m, old, n}, err
}

// oldBuildPartitionMachine runs the previous build's partition state machine inside a current
// replica.
type oldBuildPartitionMachine struct {
	*oldpartition.Machine
	node *node
}

// Apply implements actors.Machine.
func (m oldBuildPartitionMachine) Apply(at raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome {
	m.node.checkEntryVersion(at, e)
	return m.Machine.Apply(at, e, b)
}

// checkEntryVersion fails the simulation if a node that runs the previous build receives an entry
// of a newer cluster version. That build would apply the entry incorrectly, without any error.
func (n *node) checkEntryVersion(at raftcore.Position, e *raftcore.Entry) {
	if e.Version > raftcore.Version2 {
		n.sim.failf("an earlier build gets what it can't read", "node %d: entry %d is of version %d",
			n.id, at.Index, e.Version)
	}
}

// RaftLogOnlyTruncation implements actors.RecordStateMachine.
func (m oldBuildPartitionMachine) RaftLogOnlyTruncation(last raftcore.Index) (partition.Truncation, bool) {
	t, ok := m.Machine.Empty(last)
	return partition.Truncation{To: t.NewLogStart, Bytes: t.StartBytePosition, Discard: t.CompactableIndex}, ok
}

// oldBuildMetadataMachine simulates the metadata state machine of a node that has not been upgraded
// yet. The previous build's machine writes the stored state. The current build's machine runs
// beside it in memory, because the rest of the simulated node needs the current types. Both must
// reach the same result for every command.
type oldBuildMetadataMachine struct {
	*metadata.StateMachine
	oldMachine *oldmetadata.Machine
	node       *node
}

// Apply implements actors.Machine.
func (m *oldBuildMetadataMachine) Apply(at raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome {
	m.node.checkEntryVersion(at, e)
	now := m.StateMachine.Apply(at, e, new(store.Batch))
	before := m.oldMachine.Apply(at, e, b)
	for i := range before {
		if before[i].Verdict != now[i].Verdict {
			m.node.sim.failf("two builds decide otherwise", "node %d, entry %d, command %d: %v, now %v",
				m.node.id, at.Index, i, before[i], now[i])
		}
	}
	return now
}
