package main

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/multiraftd/multiraftd/actors"
)

// simConfig holds the cluster size, workload and fault rates of a simulation, chosen at its start.
type simConfig struct {
	nodes, partitions, replicationFactor       int
	producers, nonIdempotentProducers, readers int
	faultPhaseDuration                         time.Duration
	faultIntervalMax                           time.Duration
	frameLossPerMille, frameDuplicatePerMille  uint64
	frameDelayMax                              time.Duration
	lateFramePerMille                          uint64
	// lateDuplicatePerMille is the chance that a duplicated frame arrives after a long delay.
	lateDuplicatePerMille uint64
	reorderFrames         bool
	clockDrifts           []float64
	clockSkews            []time.Duration
	// diskLatencyMaxByNode is the longest disk commit time of each node, without faults.
	diskLatencyMaxByNode           []time.Duration
	entryCacheBytes, entryBytesMax int // 0 means the production default
	recordPaddingBytes             int // added to each record of the topics that are not compacted
	snapshots                      snapshotConfig
	// faultWeights is the relative frequency of each fault; 0 means never.
	faultWeights [numFaultKinds]int
}

func (s simConfig) String() string {
	return fmt.Sprintf("%d nodes, %d partitions of %d replicas, %d+%d producers, %d readers, faults for %v", s.nodes,
		s.partitions, s.replicationFactor, s.producers, s.nonIdempotentProducers, s.readers, s.faultPhaseDuration)
}

// lateFrameDelayMax is the longest delay of a late network frame. It is long enough that a frame
// from an old leader can arrive after a new leader has been elected.
const lateFrameDelayMax = 4 * electionTimeout

// clockDriftPercentMax is the largest error in a clock's speed.
const clockDriftPercentMax = 10

func randomConfig(rnd *rand.Rand) simConfig {
	s := simConfig{
		nodes:                  []int{3, 3, 4, 4, 5}[rnd.IntN(5)],
		partitions:             1 + rnd.IntN(3),
		replicationFactor:      3,
		producers:              1 + rnd.IntN(3),
		nonIdempotentProducers: rnd.IntN(2),
		readers:                1 + rnd.IntN(3),
		faultPhaseDuration:     time.Duration(4+rnd.IntN(7)) * time.Second,
		faultIntervalMax:       time.Duration(200+rnd.IntN(1800)) * time.Millisecond,
		reorderFrames:          rnd.IntN(2) == 0,
		frameDelayMax:          time.Duration(2+rnd.IntN(60)) * time.Millisecond,
	}

	if rnd.IntN(3) > 0 {
		s.frameLossPerMille = rnd.Uint64N(150)
	}
	if rnd.IntN(2) > 0 {
		s.frameDuplicatePerMille = rnd.Uint64N(100)
	}
	if s.nodes == 5 && rnd.IntN(2) == 0 {
		s.replicationFactor = 5
	}
	if rnd.IntN(3) == 0 {
		s.lateFramePerMille = 1 + rnd.Uint64N(10)
	}
	if s.reorderFrames && rnd.IntN(2) == 0 {
		s.lateDuplicatePerMille = 500 + rnd.Uint64N(500)
		s.frameDuplicatePerMille = max(s.frameDuplicatePerMille, 50+rnd.Uint64N(100))
	}

	for range s.nodes {
		s.diskLatencyMaxByNode = append(s.diskLatencyMaxByNode,
			[]time.Duration{
				2 * time.Millisecond, 2 * time.Millisecond, 20 * time.Millisecond, 60 * time.Millisecond,
			}[rnd.IntN(4)])
		s.clockDrifts = append(s.clockDrifts, 1+float64(rnd.IntN(2*clockDriftPercentMax+1)-clockDriftPercentMax)/100)
		s.clockSkews = append(s.clockSkews, time.Duration(rnd.Int64N(int64(2*clockSkewMax)))-clockSkewMax)
	}

	if rnd.IntN(2) == 0 {
		s.entryCacheBytes = 1 + rnd.IntN(2000)
	}
	if rnd.IntN(3) == 0 {
		s.entryBytesMax = registrationBytesMax + rnd.IntN(1000)
	}

	// Enable a random subset of the fault kinds (swarm testing). Some states are reachable only
	// when certain faults are absent.
	for _, k := range []faultKind{
		linkCutOneWay, nodeIsolated, outboundLinksCut, networkSplit, nodeCrashed, nodeCrashed, allNodesCrashed,
		crashDuringDiskCommit, writeError, readError, slowDisk, stalledDisk, clockJump, nodePaused,
		peerExitFalselyReported, producerEpochBumped, partitionMoved, leadershipTransferred, fullDisk, gracefulStop,
	} {
		if rnd.IntN(3) > 0 {
			s.faultWeights[k] += 1 + rnd.IntN(4)
		}
	}

	if s.lateDuplicatePerMille > 0 {
		// Very late frames matter only after a leader change, so add more leader changes.
		s.faultWeights[leadershipTransferred] += 3
	}

	if s.nodes > s.replicationFactor && rnd.IntN(3) > 0 {
		// A partition move needs a node without a replica of that partition. There is such a node,
		// so move partitions more often.
		s.faultWeights[partitionMoved] += 4
	}
	return s
}

// snapshotConfig holds settings that force nodes to send Raft snapshots. The zero value keeps the
// production defaults, under which a simulation is too short to need a snapshot.
type snapshotConfig struct {
	// metadataLogRetention is the retention of the metadata log. It is so short that a lagging
	// replica needs a snapshot.
	metadataLogRetention actors.LogRetention
	chunkBytes           int // small, so that a snapshot has many chunks
	// Chance per chunk of a broken stream, and of a flipped bit.
	chunkLossPerMille, chunkCorruptPerMille uint64
	metadataCommandIntervalMax              time.Duration
}

// randomSnapshotConfig returns a configuration that forces snapshots for half of the seeds, and the
// zero value for the others.
func randomSnapshotConfig(seed uint64) snapshotConfig {
	rnd := rand.New(rand.NewPCG(seed, 3))
	if rnd.IntN(2) == 0 {
		return snapshotConfig{}
	}

	s := snapshotConfig{
		metadataLogRetention:       actors.LogRetention{Entries: 2 + rnd.IntN(12), Bytes: 1 << 20},
		chunkBytes:                 100 + rnd.IntN(900),
		metadataCommandIntervalMax: time.Duration(20+rnd.IntN(200)) * time.Millisecond,
	}

	if rnd.IntN(3) > 0 {
		s.chunkLossPerMille = rnd.Uint64N(300)
	}
	if rnd.IntN(3) > 0 {
		s.chunkCorruptPerMille = rnd.Uint64N(300)
	}
	return s
}

func (s snapshotConfig) enabled() bool { return s.chunkBytes > 0 }
