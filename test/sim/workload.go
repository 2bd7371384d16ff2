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

// workload holds the simulated producers and readers, and pauses them during lulls.
type workload struct {
	w         *world
	producers []*producer
	readers   []*reader
	granted   map[int64]bool // producer ids
	acked     uint64
	lulls     bool          // clients do nothing now and then
	lullUntil time.Duration // and now until then
}

// allocate gets a producer id, and goes on asking until it has one.
func (wl *workload) allocate(then func(int64)) {
	w := wl.w
	done := false
	var ask func()
	ask = func() {
		if done {
			return
		}
		w.command(nil, metadata.AllocatingProducers(1, w.builds.first, "sim"), func(res actors.ProposeResult) {
			r, ok := res.Outcome.Value.(*metadata.ProducerRange)
			if res.Err != nil || !ok || done {
				return
			}
			done = true
			if wl.granted[r.First] {
				w.violate("a producer id is given out twice", "%d", r.First)
			}
			wl.granted[r.First] = true
			w.loop.after(w.between(0, clientDelayMax), func() { then(r.First) })
		})
		w.loop.after(electionTimeout, ask)
	}
	ask()
}

// fillDoomed appends to a partition until its topic is to go, or the calm has begun.
func (wl *workload) fillDoomed(l *ledger) {
	if wl.w.still {
		return
	}
	p := &producer{w: wl.w, id: len(wl.producers) + 1, log: l}
	wl.producers = append(wl.producers, p)
	wl.allocate(func(id int64) {
		p.pid = id
		p.work()
	})
}

// askForEnds lets each reader ask one node for the end of a partition several times within a while.
func (wl *workload) askForEnds(n *node, g raftcore.GroupID, within time.Duration, times int) {
	for _, r := range wl.readers {
		i := slices.IndexFunc(r.logs, func(l *ledger) bool { return l.group == g })
		for range times {
			if i >= 0 && !r.stopped {
				wl.w.loop.after(wl.w.between(0, within), func() { r.endAt(n, r.logs[i]) })
			}
		}
	}
}

// churn is a client that goes on giving the metadata group commands, while there are faults. It asks for nothing twice: what
// a slow group does not get done would pile up.
func (wl *workload) churn() {
	w := wl.w
	if !w.faults.faulty || !w.shape.snapshots.on() {
		return
	}
	if wl.snapshotChunks() < churnChunksMax {
		w.command(nil, &metav1.Command{Command: &metav1.Command_AllocateProducers{AllocateProducers: &metav1.AllocateProducers{Count: 1}}}, nil)
	}
	w.loop.after(w.between(0, w.shape.snapshots.pace), wl.churn)
}

// Snapshots of the metadata group have the log in them, which is kept while one is on its way, and so grow while their
// streams break. They are to fit into the calm: a chunk takes up to 40 ms.
const (
	churnChunksMax   = 120
	churnRecordBytes = 32 // an entry of the churn, in a snapshot
)

// snapshotChunks is about how many chunks a snapshot of the metadata group has.
func (wl *workload) snapshotChunks() int {
	n := wl.w.leaderOf(raftcore.MetadataGroup)
	if n == nil {
		return 0
	}
	s := n.status(raftcore.MetadataGroup)
	return (int(s.Last) - int(s.FirstIndex)) * churnRecordBytes / wl.w.shape.snapshots.chunkBytes
}

// Lulls are times in which clients do nothing, so that groups go quiet among the faults. A world has them or not.

// lullSpan is how long lulls last: from hardly long enough to go quiet.
const (
	lullMin = 2 * electionTimeout
	lullMax = 6 * electionTimeout
)

// hasLulls draws from a sequence of its own.
func hasLulls(seed uint64) bool { return rand.New(rand.NewPCG(seed, 4)).IntN(2) == 0 }

// lull begins one, and the next one some time after it.
func (wl *workload) lull() {
	w := wl.w
	if !w.faults.faulty {
		return
	}
	d := w.between(lullMin, lullMax)
	wl.lullUntil = w.loop.now + d
	w.tell("clients do nothing for %v", d)
	w.loop.after(d+w.between(electionTimeout/2, 2*electionTimeout), wl.lull)
}

// busy calls f after a while in which a client thinks, and not before the lull that there may be is over.
func (wl *workload) busy(think time.Duration, f func()) {
	wl.w.loop.after(max(think, wl.lullUntil-wl.w.loop.now), f)
}

// passing are programs that append one batch each, as mrctl does, in worlds whose partitions remember few producers. Some
// sleep before they send their batch again, for longer than anybody may remember them.
type passing struct {
	w        *world
	rnd      *rand.Rand // nil = not in this world
	limits   partition.Limits
	programs []*producer
	identity int64 // the latest producer id; metadata give out smaller ones
}

const (
	firstPassingID     = 1 << 40
	firstPassingClient = 1000
	passingIdle        = 2 * time.Second
	passingMax         = 16 // wait for one partition: it must get done in the calm what they send again and again
	dozeMille          = 300
)

// drawPassing draws from a sequence of its own, as drawParting does.
func drawPassing(w *world, seed uint64) passing {
	rnd := rand.New(rand.NewPCG(seed, 10))
	blocks := 1 + int(seed%4)
	if rnd.IntN(3) > 0 {
		return passing{w: w, limits: partition.Limits{BlockRows: blocks}}
	}
	return passing{w: w, rnd: rnd, identity: firstPassingID,
		limits: partition.Limits{Sessions: 2 + rnd.IntN(6), Windows: 1 + rnd.IntN(3), IdleMillis: passingIdle.Milliseconds(), BlockRows: blocks}}
}

// pass has one program after the other append to a partition, until the calm begins.
func (s *passing) pass(l *ledger) {
	w := s.w
	if s.rnd == nil || w.still || w.broken != nil {
		return
	}
	if s.waiting(l) < passingMax {
		p := &producer{w: w, id: firstPassingClient + len(s.programs), log: l, pid: s.newID(), stopped: true, stored: w.loop.now}
		s.programs = append(s.programs, p)
		p.add()
	}
	w.loop.after(s.between(10*time.Millisecond, 300*time.Millisecond), func() { s.pass(l) })
}

// waiting counts the programs whose batch is not acknowledged.
func (s *passing) waiting(l *ledger) (n int) {
	for _, p := range s.programs {
		if p.log == l && len(p.queue) > 0 {
			n++
		}
	}
	return n
}

func (s *passing) newID() int64 {
	s.identity++
	return s.identity
}

func (s *passing) between(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(s.rnd.Int64N(int64(hi-lo)))
}

// doze is how long a producer waits before it sends its batches again.
func (p *producer) doze() time.Duration {
	if s := &p.w.passing; p.id >= firstPassingClient && !p.w.still && s.rnd.IntN(1000) < dozeMille {
		p.w.fire(dozed, "")
		return s.between(passingIdle, 2*passingIdle)
	}
	return p.w.between(time.Millisecond, 50*time.Millisecond)
}

// firstSentAgo is what a batch says that is sent again. The clocks of this world run fast and slow, and what is sent may take
// a while: it says rather more.
func (b *batch) firstSentAgo(now time.Duration) int64 {
	if b.attempt < 2 {
		return 0
	}
	return ((now-b.firstSent)*(100+2*driftMax)/100 + clientSlowMax).Milliseconds()
}

// forgotten reports whether p has been idle for so long that the partition may have dropped its session, or all but its last batch,
// which makes the retry of an earlier one a gap. The fate of its batches is unknown, and it continues as another producer.
func (p *producer) forgotten(v raftcore.Verdict) bool {
	s := &p.w.passing
	if v != raftcore.UnknownProducer && (v != raftcore.SequenceGap || p.queue[0].attempt < 2) || s.rnd == nil {
		return false
	}
	silent := p.w.loop.now - p.stored
	if b := p.queue[0]; b.seq == 0 { // by what it says itself, and what the way may take
		silent = time.Duration(b.firstSentAgo(p.w.loop.now))*time.Millisecond + passingIdle/5
	}
	if silent < passingIdle*(100-driftMax)/100 {
		return false
	}
	p.w.fire(forgot, "")
	p.pid, p.epoch, p.seq, p.queue, p.stalled = s.newID(), 0, 0, nil, false
	return true
}
