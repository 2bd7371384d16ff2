package main

import (
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/transport"
)

// shape is what a world is like, drawn at its beginning.
type shape struct {
	nodes, partitions, replicas int
	producers, plain, readers   int
	duration                    time.Duration // of the faults
	pace                        time.Duration // the longest pause between two faults
	lossPerMille, dupPerMille   uint64
	delayMax                    time.Duration
	latePerMille                uint64
	lateCopyPerMille            uint64 // of the second copies of doubled frames
	reorder                     bool
	drift                       []float64
	skew                        []time.Duration
	disk                        []time.Duration // the longest that a commit takes, while nothing is wrong
	cacheBytes, entryBytesMax   int             // 0 = what every node has
	snapshots                   snapshots
	weights                     [faultKinds]int // how often each is drawn; 0 = never in this world
}

func (s shape) String() string {
	return fmt.Sprintf("%d nodes, %d partitions of %d replicas, %d+%d producers, %d readers, faults for %v", s.nodes, s.partitions, s.replicas, s.producers, s.plain, s.readers, s.duration)
}

// lateMax is long enough for others to have elected a leader before a frame of the old one arrives.
const lateMax = 4 * electionTimeout

// driftMax is how far a clock's speed may be off, in per cent.
const driftMax = 10

func drawShape(rnd *rand.Rand) shape {
	s := shape{
		nodes: []int{3, 3, 4, 4, 5}[rnd.IntN(5)], partitions: 1 + rnd.IntN(3), replicas: 3,
		producers: 1 + rnd.IntN(3), plain: rnd.IntN(2), readers: 1 + rnd.IntN(3),
		duration: time.Duration(4+rnd.IntN(7)) * time.Second, pace: time.Duration(200+rnd.IntN(1800)) * time.Millisecond,
		reorder: rnd.IntN(2) == 0, delayMax: time.Duration(2+rnd.IntN(60)) * time.Millisecond,
	}
	if rnd.IntN(3) > 0 {
		s.lossPerMille = rnd.Uint64N(150)
	}
	if rnd.IntN(2) > 0 {
		s.dupPerMille = rnd.Uint64N(100)
	}
	if s.nodes == 5 && rnd.IntN(2) == 0 {
		s.replicas = 5
	}
	if rnd.IntN(3) == 0 {
		s.latePerMille = 1 + rnd.Uint64N(10)
	}
	if s.reorder && rnd.IntN(2) == 0 {
		s.lateCopyPerMille = 500 + rnd.Uint64N(500)
		s.dupPerMille = max(s.dupPerMille, 50+rnd.Uint64N(100))
	}
	for range s.nodes {
		s.disk = append(s.disk, []time.Duration{2 * time.Millisecond, 2 * time.Millisecond, 20 * time.Millisecond, 60 * time.Millisecond}[rnd.IntN(4)])
		s.drift = append(s.drift, 1+float64(rnd.IntN(2*driftMax+1)-driftMax)/100)
		s.skew = append(s.skew, time.Duration(rnd.Int64N(int64(2*skewMax)))-skewMax)
	}
	if rnd.IntN(2) == 0 {
		s.cacheBytes = 1 + rnd.IntN(2000)
	}
	if rnd.IntN(3) == 0 {
		s.entryBytesMax = registrationBytesMax + rnd.IntN(1000)
	}
	// Swarm testing: a world without some kinds of faults reaches what those would hide.
	for _, k := range []faultKind{cutOneWay, cutOff, muted, split, crash, crash, crashAll, crashInCommit, writeError, readError, slowDisk, stalledDisk, clockJump, pause, goneFalse, rebirth, moved, handedOver, fullDisk, toldToStop} {
		if rnd.IntN(3) > 0 {
			s.weights[k] += 1 + rnd.IntN(4)
		}
	}
	if s.lateCopyPerMille > 0 {
		s.weights[handedOver] += 3 // what old leaders are told late matters when there are new ones
	}
	if s.nodes > s.replicas && rnd.IntN(3) > 0 {
		s.weights[moved] += 4 // elsewhere there is nothing to move
	}
	return s
}

// snapshots is how a world makes its nodes need and send snapshots. The zero value: as a real node, so never.
type snapshots struct {
	keep                        actors.Keep // of the metadata group's log: so little that who misses some commands needs one
	chunkBytes                  int         // so small that a snapshot has many
	lossPerMille, spoilPerMille uint64      // streams broken with a chunk, bits flipped
	pace                        time.Duration
}

// drawSnapshots draws from a sequence of its own: worlds without snapshots are as they were before there were any.
func drawSnapshots(seed uint64) snapshots {
	rnd := rand.New(rand.NewPCG(seed, 3))
	if rnd.IntN(2) == 0 {
		return snapshots{}
	}
	s := snapshots{
		keep:       actors.Keep{Entries: 2 + rnd.IntN(12), Bytes: 1 << 20},
		chunkBytes: 100 + rnd.IntN(900), pace: time.Duration(20+rnd.IntN(200)) * time.Millisecond,
	}
	if rnd.IntN(3) > 0 {
		s.lossPerMille = rnd.Uint64N(300)
	}
	if rnd.IntN(3) > 0 {
		s.spoilPerMille = rnd.Uint64N(300)
	}
	return s
}

func (s snapshots) on() bool { return s.chunkBytes > 0 }

// limits are the named limits of queues, commits, entries, turns, frames and reads, as small as what a world does is
// little: a limit that nothing reaches hides what happens there. All nodes of a world have the same, as all nodes of a
// cluster do. Zero = what every node has.
//
// Entries, caches, chunks and the metadata group's log are drawn with shape and snapshots. Not drawn are limits
//
//	of what nobody honest sends (raftcore's terms, voters, entries of one message; the largest chunk, record, report):
//	   fuzz targets and the hostile tests of node hold them
//	of gRPC, connections, admission and traces, which do not run here
//	that say how long or how often something is tried, or what counts as close (campaignsMax, handoversMax, lagEntriesMax)
//	of what metadata accept (metadata/limits.go): each refuses by itself, nothing waits at them
//	that have to hold the largest entry (envelopes, BatchBytesMax): one test of node sends it through all of them
type limits struct {
	commitBytesMax       int
	turnMessagesMax      int // of replicas and log writers
	shortEntriesBytesMax int
	rows                 int // of a read
	snapshots            int // that a node sends at once
	pauseMillis          int // of the network, in which what waits for a peer adds up
	raft                 raftcore.Limits
	plan                 actors.PlanLimits
	node                 dispatch.Limits
	peer                 transport.Limits
}

// drawLimits draws from a sequence of its own, as drawParting does. Each limit is small in a third of the worlds: together
// they would hide each other, since what one holds back does not reach the next.
func drawLimits(seed uint64) (l limits) {
	rnd := rand.New(rand.NewPCG(seed, 7))
	small := func(to *int, least, most int) {
		if n := least + rnd.IntN(most-least+1); rnd.IntN(3) == 0 {
			*to = n
		}
	}
	bytes := func(to *uint64, least, most int) {
		n := 0
		small(&n, least, most)
		*to = uint64(n)
	}
	small(&l.commitBytesMax, 1, 2000)
	small(&l.turnMessagesMax, 1, 8)
	small(&l.shortEntriesBytesMax, 100, 1000)
	small(&l.rows, 2, 6)
	bytes(&l.raft.AppendBytesMax, 1, 1000)
	small(&l.raft.AppendsInFlightMax, 1, 4)
	if l.raft.AppendBytesMax > 0 {
		// One entry at a time takes longer than the calm for the hundreds that nobody could commit before.
		if l.raft.AppendsInFlightMax > 0 {
			l.raft.AppendsInFlightMax = 4
		}
		// One append has to fit.
		bytes(&l.raft.InFlightBytesMax, 1000, 3000)
	}
	// What one group has in flight fits into the queue, as it does by default. Where it does not, each answer makes a leader send
	// all of it again, most of which is answered.
	if l.raft.InFlightBytesMax > 0 {
		small(&l.peer.QueueBytesMax, 12_000, 24_000)
	}
	bytes(&l.raft.UncommittedBytesMax, 500, 3000)
	bytes(&l.raft.ApplyingBytesMax, 200, 1500)
	small(&l.plan.TargetsOpen, 1, 2)
	small(&l.plan.Commands, 1, 2)
	small(&l.plan.Confirmations, 1, 2)
	small(&l.plan.Transfers, 1, 1)
	small(&l.plan.Balance, 1, 1)
	small(&l.node.StartingMax, 1, 2)
	small(&l.node.WakesPerTick, 1, 2)
	small(&l.node.ElectionsPerTick, 1, 2)
	small(&l.node.LedPerReportMax, 1, 2)
	small(&l.node.FailedPerReportMax, 1, 1)
	small(&l.node.DeletedPerReportMax, 1, 2)
	small(&l.peer.ReserveBytesMax, 50, 500)
	small(&l.peer.FrameFillBytesMax, 1, 1000)
	small(&l.peer.BulkEnvelopeBytesMin, 50, 500)
	small(&l.peer.LostWindowBytes, 2000, 10_000)
	small(&l.peer.ControlsMax, 5, 6) // about as many groups go quiet at once
	small(&l.snapshots, 1, 1)
	small(&l.pauseMillis, 1, 30)
	small(&l.node.LeadsToldMax, 1, 2)
	return l
}
