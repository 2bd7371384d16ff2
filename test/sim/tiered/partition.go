package tiered

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/sim/compacted"
)

// Partition follows the committed entries of one partition.
type Partition struct {
	// HadWrongClock reports whether a wrong clock ever had no peer to correct it.
	HadWrongClock func() bool

	checker   *Checker
	id        partitionID
	state     partition.Summary
	listed    []listedObject           // the retained objects, in offset order
	expiredAt map[string]time.Duration // by object name

	// tieredState has the partition's keys, from which the names of its objects are read.
	tieredState *store.MemKV
	untiered    untieredCopy
}

// AddPartition starts to follow a partition that has applied no entry.
func (c *Checker) AddPartition(topic uint64, index int, first raftcore.Offset, l partition.Limits) (*Partition, error) {
	p := &Partition{
		checker: c, id: partitionID{topic, index}, expiredAt: map[string]time.Duration{}, tieredState: store.NewMem(),
	}
	c.partitions[p.id] = p
	c.topicIDs = append(c.topicIDs, topic)
	return p, p.untiered.open(first, l)
}

// State returns the latest committed state.
func (p *Partition) State() partition.Summary { return p.state }

// Apply takes the next committed entry, and the state after it.
func (p *Partition) Apply(a *compacted.AppliedEntry, state partition.Summary) (err error) {
	before := p.state
	p.state = state
	if err := errors.Join(p.untiered.apply(a, &state), p.tieredState.Commit(a.Writes, true)); err != nil {
		return err
	}

	if state.Remote.End > before.Remote.End {
		err = withView(p.tieredState, func(v store.View) error {
			return partition.ScanRemoteObjects(v, nil, before.Remote.End, func(o *partition.RemoteObject) bool {
				p.listed = append(p.listed, listedObject{o.Name, o.To()})
				p.checker.checkCommit(p, o.Name)
				return true
			})
		})
	}

	for len(p.listed) > 0 && p.listed[0].to <= state.LogStart {
		p.expiredAt[p.listed[0].name] = p.checker.Now()
		p.listed = p.listed[1:]
	}
	return err
}

func withView(kv *store.MemKV, f func(store.View) error) (err error) {
	v, err := kv.View()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, v.Close()) }()
	return f(v)
}

// untieredCopy has the same records and log start as a partition, and keeps all of them in its log.
// It numbers its entries itself, because it needs its own truncation commands.
type untieredCopy struct {
	kv      *store.MemKV
	machine *partition.StateMachine
	entries []untieredEntry // by index
}

type untieredEntry struct {
	term uint64
	data []byte
}

func (u *untieredCopy) open(first raftcore.Offset, l partition.Limits) error {
	u.kv = store.NewMem()
	u.entries = make([]untieredEntry, 2) // a new Raft group has applied index 1

	b := new(store.Batch)
	if first > 0 {
		partition.PutInitialState(b, nil, first)
	}
	if err := u.kv.Commit(b, true); err != nil {
		return err
	}

	return withView(u.kv, func(v store.View) (err error) {
		u.machine, err = partition.Open(v, nil, l)
		return err
	})
}

func (u *untieredCopy) apply(a *compacted.AppliedEntry, want *partition.Summary) error {
	e := a.Entry
	e.Payloads = slices.Clone(e.Payloads)
	for i, payload := range e.Payloads {
		switch partition.DecodeCommand(payload, e.Version).Kind {
		case partition.KindOffload, partition.KindSweepMark, partition.KindTruncation,
			partition.KindTimeIndexBackfill, partition.KindShare:
			e.Payloads[i] = []byte("rejected")
		}
	}
	if err := u.applyEntry(a.Position.Term, &e, a.Data); err != nil {
		return err
	}

	if start, _ := u.machine.Bounds(); start < want.LogStart {
		if err := withView(u.kv, func(v store.View) error {
			t, _, err := partition.NewTruncationToOffset(v, nil, want.LogStart)
			command := t.Command()
			e.Payloads = [][]byte{command.AppendTo(nil)}
			return errors.Join(err, u.applyEntry(a.Position.Term, &e, nil))
		}); err != nil {
			return err
		}
	}

	if got := u.machine.Summary(); !haveSameBounds(&got, want) {
		return fmt.Errorf("the untiered copy has %+v, and the partition %+v", got, *want)
	}
	return nil
}

func haveSameBounds(a, b *partition.Summary) bool {
	return a.LogStart == b.LogStart && a.LastStable == b.LastStable && a.HighWatermark == b.HighWatermark
}

func (u *untieredCopy) applyEntry(term uint64, e *raftcore.Entry, data []byte) error {
	b := new(store.Batch)
	u.machine.Apply(raftcore.Position{Index: raftcore.Index(len(u.entries)), Term: term}, e, b)
	u.entries = append(u.entries, untieredEntry{term, bytes.Clone(data)})
	return u.kv.Commit(b, true)
}

func (u *untieredCopy) readEntry(i raftcore.Index, _ ...raftcore.Index) (raftcore.Position, []byte, error) {
	return raftcore.Position{Index: i, Term: u.entries[i].term}, bytes.Clone(u.entries[i].data), nil
}
