package main

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/sim/compacted"
)

// rollingUpgrade simulates a cluster that starts at the previous release's cluster version. Each time
// a node starts, it randomly registers as the previous or the current build. Both run the current
// code; test/compat/upgrade runs the real release. In the end, all nodes run the current build and
// the cluster version is raised.
type rollingUpgrade struct {
	sim                       *simulation
	rnd                       *rand.Rand // nil if all nodes run the current build
	initialVersion            raftcore.Version
	oldBuildDisabled          bool // nodes may no longer start with the previous build
	completesDuringFaultPhase bool
}

// newRollingUpgrade enables a rolling upgrade for a quarter of the seeds. With all other seeds, the
// cluster starts at the current version.
func newRollingUpgrade(sim *simulation, seed uint64) rollingUpgrade {
	rnd := rand.New(rand.NewPCG(seed, 9))
	if rnd.IntN(4) > 0 {
		return rollingUpgrade{sim: sim, initialVersion: raftcore.LatestSupportedVersion}
	}

	return rollingUpgrade{
		sim: sim, rnd: rnd, initialVersion: raftcore.OldestRunningVersion, completesDuringFaultPhase: rnd.IntN(2) == 0,
	}
}

// shouldStartOldBuild decides whether a starting node runs the previous build.
func (u *rollingUpgrade) shouldStartOldBuild() bool {
	return u.rnd != nil && !u.oldBuildDisabled && u.rnd.IntN(2) == 0
}

// maxSupportedVersion returns the highest cluster version that the node's build supports.
func (n *node) maxSupportedVersion() uint32 {
	if n.runsOldBuild {
		return uint32(raftcore.OldestRunningVersion)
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
		if known, _ := l.routerCore.Table().Meta.SupportedByAll(); known == raftcore.LatestSupportedVersion {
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

// onEntryApplied fails the simulation if entry a is committed while a node runs a build that could not
// decode it. a may be nil.
func (u *rollingUpgrade) onEntryApplied(g raftcore.GroupID, a *compacted.AppliedEntry) {
	for _, n := range u.sim.nodes {
		if a != nil && n.up && uint32(a.Entry.Version) > n.maxSupportedVersion() {
			u.sim.failf("an earlier build cannot read an entry", "group %d: entry %d has version %d, but node %d "+
				"supports %d", g, a.Position.Index, a.Entry.Version, n.id, n.maxSupportedVersion())
		}
	}
}
