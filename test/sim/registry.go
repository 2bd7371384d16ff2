package main

import (
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/test/sim/compacted"
	"github.com/multiraftd/multiraftd/test/sim/schemas"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
)

// registryScenario runs the workload of package schemas on the cluster of mirrorScenario.
type registryScenario struct {
	*mirrorScenario
	schemas *schemas.Workload
}

// seedRunsRegistryScenario selects the seeds that do not run mirrorScenario.
func seedRunsRegistryScenario(seed uint64) bool { return !seedRunsMirrorScenario(seed) }

func runRegistryScenario(seed uint64, logLine func(string)) sweep.Result {
	sc := &registryScenario{mirrorScenario: newMirrorScenario(seed, logLine)}
	r := sc.runPhases("registry", seed, sc.createTopic, sc.injectFaults, sc.healOrRecover, sc.awaitRegistrations,
		sc.compactHighestID)
	if r.Violation == "" {
		r.AckedRecords = sc.schemas.Registrations
	}
	return r
}

func (sc *registryScenario) createTopic() {
	sc.coordinatorGroups = sc.bootstrapWithCoordinators(1)

	settings := compacted.Generator{Rand: sc.rnd}.FastCompactionSettings()
	_, config := compacted.NewTopic(&settings, true)
	sc.createAndAwait(sc.sim.topicAdmin.trackNewTopic(registry.Topic, 1, sc.sim.config.replicationFactor, config, nil))
}

func (sc *registryScenario) injectFaults() {
	sim := sc.sim
	group := raftcore.GroupID(sc.topic.GetPartitions()[0].GetGroupId())

	sim.faultInjector.start()
	sc.schemas = schemas.StartWorkload(registryClusterAdapter{mirrorClusterAdapter{sc.mirrorScenario}}, sc.rnd, group)
	sim.eventLoop.runUntil(sim.eventLoop.now + sim.config.faultPhaseDuration)
}

func (sc *registryScenario) healOrRecover() { sc.endFaults(sc.schemas.OnDisasterRecovery) }

// awaitRegistrations checks that the registry accepts schemas after the faults have ended.
func (sc *registryScenario) awaitRegistrations() {
	want := sc.schemas.Registrations + 5
	sc.await(3*progressTimeout, func() string {
		if got := sc.schemas.Registrations; got < want {
			return fmt.Sprintf("only %d of %d schemas are registered", got, want)
		}
		return ""
	})
}

// compactHighestID covers a case that needs an idle registry, in a quarter of the simulations.
func (sc *registryScenario) compactHighestID() {
	if sc.rnd.IntN(4) == 0 {
		sc.schemas.DeleteHighestID()
		sc.awaitRegistrations()
	}
}

// registryClusterAdapter implements schemas.Cluster.
type registryClusterAdapter struct{ mirrorClusterAdapter }

func (c registryClusterAdapter) CountEvent(e schemas.Event) {
	c.sim.recordFault(firstRegistryEvent+faultKind(e), "")
}

func (c registryClusterAdapter) Leader(g raftcore.GroupID) schemas.Node {
	return c.mirrorClusterAdapter.Leader(g)
}
