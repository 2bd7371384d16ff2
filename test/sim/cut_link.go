package main

import (
	"math/rand/v2"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
)

// cutLinkScenario checks that an ordinary user can write to every partition while one link is cut in
// one or both directions. The simulated network has no relays, so this must hold even without one.
// Package test/network checks the real transport and the Kafka protocol.
type cutLinkScenario struct{ *maintenanceScenario }

const (
	// cutLinkStallMax is the longest time for which a write may stay unacknowledged.
	cutLinkStallMax      = 10 * time.Second
	cutLinkACLValidity   = 9 * time.Second
	cutLinkDuration      = cutLinkACLValidity + 2*cutLinkStallMax
	cutLinkUser          = "ada"
	cutLinkCheckInterval = electionTimeout / 4
)

// seedRunsCutLinkScenario reports whether this seed runs cutLinkScenario. One in four does.
func seedRunsCutLinkScenario(seed uint64) bool { return rand.New(rand.NewPCG(seed, 150)).IntN(4) == 0 }

func runCutLinkScenario(seed uint64, logLine func(string)) sweep.Result {
	sim := newSimulationWithoutNodes(seed, logLine)
	random := randomConfig(sim.rnd)
	sim.config = simConfig{
		nodes: random.nodes, partitions: random.nodes, replicationFactor: random.replicationFactor,
		clockDrifts: random.clockDrifts, clockSkews: random.clockSkews,
		diskLatencyMaxByNode: random.diskLatencyMaxByNode, frameDelayMax: random.frameDelayMax,
	}

	sim.upgrade.initialVersion = raftcore.LatestSupportedVersion
	sim.joinAndDrainDriver = newJoinAndDrainDriver(sim)
	sim.joinAndDrainDriver.replaceDeadNodeAfterTicks = 0
	sim.aclChecker = newACLCheckerWith(sim, sim.rnd, cutLinkACLValidity)
	sim.wrongClockFault.rnd = sim.rnd
	sim.faultInjector.stop()
	sim.startNodes()

	sc := cutLinkScenario{&maintenanceScenario{sim: sim}}
	return sc.runPhases("cut link", sc.createTopicAndUser, sc.cutLink, sc.writeToAllPartitions)
}

func (sc cutLinkScenario) createTopicAndUser() {
	sim := sc.sim
	sc.mustAwait("the bootstrap", func() bool {
		return sim.leaderOf(raftcore.MetadataGroup) != nil && sim.livenessChecker.allNodesRegistered()
	})

	topic := sim.topicAdmin.createTopicWithConfig("t", sim.config.partitions, sim.config.replicationFactor, nil, nil)
	if !sc.mustAwait("the topic", sim.livenessChecker.hasNoPendingWork) {
		return
	}

	sim.aclChecker.enableAuth(topic, func() []*metav1.Rule {
		return []*metav1.Rule{metadata.RuleToProto(acl.Rule{
			Principal: metadata.PrincipalOf(cutLinkUser), Host: acl.AnyHost, Operation: acl.Write,
			Pattern: acl.Pattern{Resource: acl.Resource{Kind: acl.Topic, Name: "t"}},
		})}
	})

	user := &authClient{checker: sim.aclChecker, userName: cutLinkUser, sessionByNode: map[uint64]*loginSession{}}
	for i, l := range topic.partitions {
		sim.workload.producers = append(sim.workload.producers,
			&producer{sim: sim, clientID: i + 1, producerID: int64(i + 1), partition: l, authClient: user})
	}
	sim.eventLoop.runUntil(sim.eventLoop.now + sim.randomDuration(0, cutLinkACLValidity))
}

func (sc cutLinkScenario) cutLink() {
	sim := sc.sim
	from := sim.nodes[sim.rnd.IntN(len(sim.nodes))]
	to := sim.randomOtherNode(from)

	sim.recordFault(linkCutOneWay, "nothing goes from node %d to node %d", from.id, to.id)
	sim.network.blockLink(from.id, to.id, forever)
	if sim.randomBoolPerMille(500) {
		sim.recordFault(linkCutOneWay, "nothing goes from node %d to node %d", to.id, from.id)
		sim.network.blockLink(to.id, from.id, forever)
	}
}

// writeToAllPartitions writes rarely in some simulations, so that the Raft groups quiesce.
func (sc cutLinkScenario) writeToAllPartitions() {
	sim := sc.sim
	writesPerMille := []int{100, 1000}[sim.rnd.IntN(2)]

	for end := sim.eventLoop.now + cutLinkDuration; sim.eventLoop.now < end && sim.violation == nil; {
		for _, p := range sim.workload.producers {
			if len(p.unackedBatches) == 0 && sim.randomBoolPerMille(writesPerMille) {
				p.addBatch()
			}

			if len(p.unackedBatches) > 0 && sim.eventLoop.now-p.unackedBatches[0].firstSentAt > cutLinkStallMax {
				sim.failf("one cut link stops a partition", "group %d has not acknowledged a write for %v",
					p.partition.group, cutLinkStallMax)
			}
		}
		sim.eventLoop.runUntil(sim.eventLoop.now + cutLinkCheckInterval)
	}
}
