package share

import (
	"math/rand/v2"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

// TestStateMatchesModel compares the ranges with a model that has one value per offset.
func TestStateMatchesModel(t *testing.T) {
	const records, finished = 200, Cause(9)

	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 0))
		f := newFixture(t, records)
		var model [records]Cause

		for range 60 {
			first := raftcore.Offset(random.IntN(records))
			c := changeOf(opAccept+operation(random.IntN(7)), Span{first, first + raftcore.Offset(random.IntN(20))})
			c.subscription = f.sub.ID
			c.Cause = Cause(random.IntN(3))

			var e commandEncoder
			e.add(&c)
			f.want(f.apply(e.body), true)

			for o := c.First; o < min(c.End, records); o++ {
				switch isDead := model[o] != NotDead; {
				case model[o] == finished:
				case c.op == opAccept, c.op == opSkip && !isDead, c.op >= opMoveDead && isDead:
					model[o] = finished
				case c.hasRangeState() && !isDead:
					model[o] = c.Cause
				case c.op == opRevive:
					model[o] = NotDead
				}
			}
		}

		f.failOver()
		for o, want := range model {
			r, ok := f.state.groups[f.sub.ID].find(raftcore.Offset(o))
			if ok == (want == finished) || ok && r.Cause != want {
				t.Fatalf("seed %d: find(%d) = %v, %t, want cause %d", seed, o, r, ok, want)
			}
		}
	}
}

func TestStateTrimCountsLosses(t *testing.T) {
	f := newFixture(t, 10)
	f.fetch(1, 6)
	f.want(f.acknowledge(1, ack(1, 3, Reject), ack(3, 6, Accept)), nil)

	f.truncate(8)
	f.want(f.acknowledge(1, ack(0, 1, Release)), nil)
	f.failOver()
	f.want(f.describe().Totals, Totals{DeadDropped: 2, Deleted: 3})
	f.want(f.fetch(1, 9).Deliveries, "[{{8 10} 1}]")
}

// FuzzCommand checks that no command makes the stored state differ from the state in memory.
func FuzzCommand(fuzz *testing.F) {
	for op := range opLast + 1 {
		var e commandEncoder
		e.add(&change{op: opFail, subscription: 7, Range: Range{
			Span: Span{5, 20}, RetryMillis: 9, Cause: Cause(op % 2), Reason: "why", IsScheduled: op%3 == 0,
		}})
		e.add(&change{op: op, subscription: 7, epoch: 2, Range: Range{Span: Span{10, 15}}})
		fuzz.Add(e.body)
	}

	fuzz.Fuzz(func(t *testing.T, command []byte) {
		f := newFixture(t, 100)
		f.isConfirmed = true
		f.truncate(3)
		f.apply(command)
		f.truncate(12)

		before := f.describe()
		f.failOver()
		f.want(f.describe(), before)
	})
}
