package main

import (
	"math/rand/v2"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// passing are programs that append one batch each, as mrctl does, in worlds whose partitions remember few producers. Some
// sleep before they send their batch again, for longer than anybody may remember them.
type passing struct {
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
func drawPassing(seed uint64) passing {
	rnd := rand.New(rand.NewPCG(seed, 10))
	blocks := 1 + int(seed%4)
	if rnd.IntN(3) > 0 {
		return passing{limits: partition.Limits{BlockRows: blocks}}
	}
	return passing{rnd: rnd, identity: firstPassingID,
		limits: partition.Limits{Sessions: 2 + rnd.IntN(6), Windows: 1 + rnd.IntN(3), IdleMillis: passingIdle.Milliseconds(), BlockRows: blocks}}
}

// pass has one program after the other append to a partition, until the calm begins.
func (w *world) pass(l *ledger) {
	if w.passing.rnd == nil || w.still || w.broken != nil {
		return
	}
	if w.passing.waiting(l) < passingMax {
		p := &producer{w: w, id: firstPassingClient + len(w.passing.programs), log: l, pid: w.passing.newID(), stopped: true, stored: w.now}
		w.passing.programs = append(w.passing.programs, p)
		p.add()
	}
	w.after(w.passing.between(10*time.Millisecond, 300*time.Millisecond), func() { w.pass(l) })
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
	silent := p.w.now - p.stored
	if b := p.queue[0]; b.seq == 0 { // by what it says itself, and what the way may take
		silent = time.Duration(b.firstSentAgo(p.w.now))*time.Millisecond + passingIdle/5
	}
	if silent < passingIdle*(100-driftMax)/100 {
		return false
	}
	p.w.fire(forgot, "")
	p.pid, p.epoch, p.seq, p.queue, p.stalled = s.newID(), 0, 0, nil, false
	return true
}
