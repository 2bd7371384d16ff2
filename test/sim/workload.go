package main

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// workload holds the simulated producers and readers, and pauses them during idle periods.
type workload struct {
	sim                  *simulation
	producers            []*producer
	readers              []*readerClient
	allocatedProducerIDs map[int64]bool // producer IDs that the cluster has allocated
	ackedRecords         uint64
	hasIdlePeriods       bool
	idleUntil            time.Duration // end of the current idle period
}

// allocateProducerID requests a producer ID, retrying until it gets one, and passes the ID to
// onAllocated.
func (wl *workload) allocateProducerID(onAllocated func(int64)) {
	sim := wl.sim
	done := false
	var send func()
	send = func() {
		if done {
			return
		}

		sim.proposeMetadata(nil, metadata.NewAllocateProducerIDsCommand(1, sim.upgrade.initialVersion, "sim", 0),
			func(res actors.ProposeResult) {
				r, ok := res.Outcome.Value.(*metadata.ProducerIDRange)
				if res.Err != nil || !ok || done {
					return
				}

				done = true
				if wl.allocatedProducerIDs[r.First] {
					sim.failf("a producer id is given out twice", "%d", r.First)
				}

				wl.allocatedProducerIDs[r.First] = true
				sim.eventLoop.scheduleAfter(sim.randomDuration(0, clientDelayMax), func() { onAllocated(r.First) })
			})
		sim.eventLoop.scheduleAfter(electionTimeout, send)
	}
	send()
}

// startProducer adds an idempotent producer that appends to partition l until the topic is deleted
// or fault injection ends.
func (wl *workload) startProducer(l *observedPartition) {
	if wl.sim.faultPhaseOver {
		return
	}

	p := &producer{sim: wl.sim, clientID: len(wl.producers) + 1, partition: l}
	wl.producers = append(wl.producers, p)
	wl.allocateProducerID(func(id int64) {
		p.producerID = id
		p.produceLoop()
	})
}

// scheduleEndOffsetReads makes each reader ask node n for the end offset of Raft group g. Each
// reader asks the given number of times, at random moments in the given period.
func (wl *workload) scheduleEndOffsetReads(n *node, g raftcore.GroupID, within time.Duration, times int) {
	for _, r := range wl.readers {
		i := slices.IndexFunc(r.partitions, func(l *observedPartition) bool { return l.group == g })
		for range times {
			if i >= 0 && !r.stopped {
				wl.sim.eventLoop.scheduleAfter(wl.sim.randomDuration(0, within), func() {
					r.readEndOffsetFrom(n, r.partitions[i])
				})
			}
		}
	}
}

// generateMetadataLoad proposes metadata commands throughout the fault phase. The metadata log then
// grows and is truncated, so lagging replicas need snapshots. It never retries, because retries
// would pile up while the metadata Raft group is slow.
func (wl *workload) generateMetadataLoad() {
	sim := wl.sim
	if !sim.faultInjector.enabled || !sim.config.snapshots.enabled() {
		return
	}

	if wl.estimateSnapshotChunks() < metadataSnapshotChunksMax {
		sim.proposeMetadata(nil,
			&metav1.Command{
				Command: &metav1.Command_AllocateProducers{AllocateProducers: &metav1.AllocateProducers{Count: 1}},
			}, nil)
	}

	sim.eventLoop.scheduleAfter(sim.randomDuration(0, sim.config.snapshots.metadataCommandIntervalMax),
		wl.generateMetadataLoad)
}

// metadataSnapshotChunksMax limits how large generateMetadataLoad lets a snapshot of the metadata
// Raft group grow, in chunks. At 40 ms per chunk, a snapshot of this size can be sent within
// progressTimeout.
//
// The limit is needed because a snapshot includes the Raft log, which is not truncated during a
// transfer. While transfers keep failing, each new snapshot would be larger.
const (
	metadataSnapshotChunksMax = 120
	snapshotBytesPerEntry     = 32 // bytes that each metadata command adds to a snapshot
)

// estimateSnapshotChunks estimates the number of chunks in a snapshot of the metadata Raft group.
func (wl *workload) estimateSnapshotChunks() int {
	n := wl.sim.leaderOf(raftcore.MetadataGroup)
	if n == nil {
		return 0
	}
	s := n.status(raftcore.MetadataGroup)
	return (int(s.Last) - int(s.FirstIndex)) * snapshotBytesPerEntry / wl.sim.config.snapshots.chunkBytes
}

// These constants bound the length of an idle period. In such a period, clients send no requests,
// so that Raft groups can quiesce (stop heartbeats) during the fault phase. idlePeriodMin is just
// long enough for that.
const (
	idlePeriodMin = 2 * electionTimeout
	idlePeriodMax = 6 * electionTimeout
)

// seedHasIdlePeriods reports whether the clients pause from time to time in this seed's simulation.
// Half of the seeds have such idle periods.
func seedHasIdlePeriods(seed uint64) bool { return rand.New(rand.NewPCG(seed, 4)).IntN(2) == 0 }

// startIdlePeriod pauses all clients for a random time and schedules the next idle period.
func (wl *workload) startIdlePeriod() {
	sim := wl.sim
	if !sim.faultInjector.enabled {
		return
	}
	d := sim.randomDuration(idlePeriodMin, idlePeriodMax)
	wl.idleUntil = sim.eventLoop.now + d
	sim.logf("clients do nothing for %v", d)
	sim.eventLoop.scheduleAfter(d+sim.randomDuration(electionTimeout/2, 2*electionTimeout), wl.startIdlePeriod)
}

// afterThinkTime calls f after a client's think time, but not before the current idle period ends.
func (wl *workload) afterThinkTime(think time.Duration, f func()) {
	wl.sim.eventLoop.scheduleAfter(max(think, wl.idleUntil-wl.sim.eventLoop.now), f)
}

// singleBatchProducers runs short-lived producers that append one batch each, as the mrctl command
// does. The partitions are configured to track only a few producers. Some producers delay a retry
// until the partition has expired their state.
type singleBatchProducers struct {
	sim       *simulation
	rnd       *rand.Rand // nil if disabled
	limits    partition.Limits
	producers []*producer
	// lastProducerID is the ID of the newest producer. These IDs start very high, so that they
	// never collide with IDs that the cluster allocates.
	lastProducerID int64
}

const (
	firstSingleBatchProducerID = 1 << 40
	firstSingleBatchClientID   = 1000
	producerIdleTimeout        = 2 * time.Second
	// unackedProducersMax limits how many producers of one partition wait for an acknowledgment at
	// the same time. The limit lets all their retries finish within progressTimeout.
	unackedProducersMax = 16
	longBackoffPerMille = 300
)

// newSingleBatchProducers returns the component that runs short-lived producers with one batch
// each. The component is enabled for a third of the seeds. The function also chooses the
// simulation's partition.Limits, such as the number of producers that a partition tracks.
func newSingleBatchProducers(sim *simulation, seed uint64) singleBatchProducers {
	rnd := rand.New(rand.NewPCG(seed, 10))
	blocks := 1 + int(seed%4)
	if rnd.IntN(3) > 0 {
		return singleBatchProducers{sim: sim, limits: partition.Limits{BlockRows: blocks}}
	}

	return singleBatchProducers{sim: sim, rnd: rnd, lastProducerID: firstSingleBatchProducerID,
		limits: partition.Limits{
			Sessions:   2 + rnd.IntN(6),
			Windows:    1 + rnd.IntN(3),
			IdleMillis: producerIdleTimeout.Milliseconds(),
			BlockRows:  blocks,
		}}
}

// startProducersLoop starts one producer after another on a partition, until the fault phase ends.
func (s *singleBatchProducers) startProducersLoop(l *observedPartition) {
	sim := s.sim
	if s.rnd == nil || sim.faultPhaseOver || sim.violation != nil {
		return
	}

	if s.countUnackedProducers(l) < unackedProducersMax {
		p := &producer{
			sim:                       sim,
			clientID:                  firstSingleBatchClientID + len(s.producers),
			partition:                 l,
			producerID:                s.newProducerID(),
			stopped:                   true,
			lastAckedBatchFirstSentAt: sim.eventLoop.now,
		}

		s.producers = append(s.producers, p)
		p.addBatch()
	}

	sim.eventLoop.scheduleAfter(s.randomDuration(10*time.Millisecond, 300*time.Millisecond), func() {
		s.startProducersLoop(l)
	})
}

// countUnackedProducers counts the producers on l whose batch is not yet acknowledged.
func (s *singleBatchProducers) countUnackedProducers(l *observedPartition) (n int) {
	for _, p := range s.producers {
		if p.partition == l && len(p.unackedBatches) > 0 {
			n++
		}
	}
	return n
}

func (s *singleBatchProducers) newProducerID() int64 {
	s.lastProducerID++
	return s.lastProducerID
}

func (s *singleBatchProducers) randomDuration(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(s.rnd.Int64N(int64(hi-lo)))
}

// retryBackoff returns how long the producer waits before it resends its batches.
func (p *producer) retryBackoff() time.Duration {
	s := &p.sim.singleBatchProducers
	if p.clientID >= firstSingleBatchClientID && !p.sim.faultPhaseOver && s.rnd.IntN(1000) < longBackoffPerMille {
		p.sim.recordFault(retryDelayed, "")
		return s.randomDuration(producerIdleTimeout, 2*producerIdleTimeout)
	}
	return p.sim.randomDuration(time.Millisecond, 50*time.Millisecond)
}

// millisSinceFirstSent returns the age of a retried batch, which the producer includes in its
// request. It returns 0 for the first attempt. The result is an overestimate, to allow for clock
// drift and network delay.
func (b *recordBatch) millisSinceFirstSent(now time.Duration) int64 {
	if b.latestAttempt < 2 {
		return 0
	}
	return ((now-b.firstSentAt)*(100+2*clockDriftPercentMax)/100 + slowRequestDelayMax).Milliseconds()
}

// resetIfStateExpired reports whether the partition rejected a batch (verdict v) because it has
// expired the producer's state. If so, the producer drops its unacknowledged batches, whose outcome
// is unknown, and continues under a new producer ID.
//
// Expiry causes two kinds of rejection. If the partition has dropped all of the state, it returns
// UnknownProducer. If it has kept only the last batch, it returns SequenceGap for a retry of an
// earlier batch.
func (p *producer) resetIfStateExpired(v raftcore.Verdict) bool {
	s := &p.sim.singleBatchProducers
	if v != raftcore.UnknownProducer && (v != raftcore.SequenceGap || p.unackedBatches[0].latestAttempt < 2) ||
		s.rnd == nil {
		return false
	}

	idle := p.sim.eventLoop.now - p.lastAckedBatchFirstSentAt
	// The producer has no acknowledged batch from which to measure its idle time if this is its
	// first batch (sequence 0). Use the age of this batch instead.
	if b := p.unackedBatches[0]; b.seq == 0 {
		idle = time.Duration(b.millisSinceFirstSent(p.sim.eventLoop.now))*time.Millisecond + producerIdleTimeout/5
	}

	// A SequenceGap rejection may stem from an expiry that happened before the producer's latest
	// acknowledged batch. The time since that batch is then too short a measure, so count the idle
	// time from when the rejected batch was first sent.
	if v == raftcore.SequenceGap {
		idle = max(idle, p.sim.eventLoop.now-p.unackedBatches[0].firstSentAt)
	}
	if idle < producerIdleTimeout*(100-clockDriftPercentMax)/100 {
		return false
	}

	p.sim.recordFault(producerExpired, "")
	p.producerID = s.newProducerID()
	p.epoch = 0
	p.seq = 0
	p.unackedBatches = nil
	p.pausedAfterFailure = false
	return true
}
