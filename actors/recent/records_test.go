package recent

import (
	"errors"
	"sync"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// testPartition applies entries of one record each.
type testPartition struct {
	Records
	t         *testing.T
	machine   *partition.StateMachine
	lastIndex raftcore.Index
}

func newTestPartition(t *testing.T, budget *Budget) *testPartition {
	v, err := store.NewMem().View()
	if err != nil {
		t.Fatal(err)
	}

	m, err := partition.Open(v, store.StateMachineKeyPrefix(5, 1), partition.Limits{})
	if err := errors.Join(err, v.Close()); err != nil {
		t.Fatal(err)
	}

	p := &testPartition{t: t, machine: m}
	p.Reset(budget)
	return p
}

func (p *testPartition) apply(entries, valueBytes int) {
	batch, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{Value: make([]byte, valueBytes)}})
	if err != nil {
		p.t.Error(err)
	}

	for range entries {
		p.lastIndex++
		at, e := raftcore.Position{Index: p.lastIndex, Term: 1}, raftcore.Entry{Payloads: [][]byte{batch}}
		p.machine.Apply(at, &e, new(store.Batch))
		p.Keep(p.machine, at, e.AppendTo(nil))
	}
	p.Publish(p.machine)
}

func TestBudgetEvictsOldestOfAllPartitions(t *testing.T) {
	budget := NewBudget(16 << 10)
	quiet, busy := newTestPartition(t, budget), newTestPartition(t, budget)
	quiet.apply(1, 1000)
	if busy.apply(8, 1000); !quiet.CanRead(0, false) {
		t.Errorf("an entry was evicted at %d bytes", budget.Bytes())
	}
	if busy.apply(8, 1000); quiet.CanRead(0, false) || busy.CanRead(0, false) || !busy.CanRead(8, false) {
		t.Errorf("%d and %d entries are left, want only the newest", quiet.recent.Len(), busy.recent.Len())
	}
	if busy.apply(1, 3000); busy.CanRead(16, false) || !busy.CanRead(17, false) || budget.Bytes() != 0 {
		t.Errorf("%d bytes are in use after an entry of over an eighth of the budget, want 0", budget.Bytes())
	}
}

func TestPartitionsEvictEachOtherWhileTheyAreRead(t *testing.T) {
	budget := NewBudget(8 << 10)
	var running sync.WaitGroup
	for range 4 {
		p := newTestPartition(t, budget)
		running.Go(func() {
			for i := range 500 {
				p.apply(1+i%3, 300)
				if i%7 == 0 {
					p.DropBefore(raftcore.Offset(p.lastIndex) - 1)
				}
			}
			p.Reset(nil)
		})

		running.Go(func() {
			for range 500 {
				_, _, high, _ := p.Bounds()
				c, ok, err := p.Read(high-1, &partition.ReadOptions{MaxBytes: 1 << 20})
				if err != nil || ok && (c.Next != c.HighWatermark || len(c.Batches) != int(c.Next-high+1)) {
					t.Errorf("Read(%d) = %d batches up to offset %d, %v", high-1, len(c.Batches), c.Next, err)
				}
			}
		})
	}

	if running.Wait(); budget.Bytes() != 0 || budget.charges.Len() != 0 {
		t.Errorf("the budget counts %d bytes in %d entries of no partition", budget.Bytes(), budget.charges.Len())
	}
}
