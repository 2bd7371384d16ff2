package main

import (
	"encoding/binary"
	"fmt"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/sim/history"
)

// ledger is what anybody was ever told about a partition: the value at an offset is told once, for good.
type ledger struct {
	group  raftcore.GroupID
	topic  uint64
	number uint32
	copies int // that were asked for, at the least
	first  raftcore.Offset
	values map[raftcore.Offset]uint64
	past   history.History
	// deleting: a client has asked for the end of its topic.
	deleting bool
	ages     ages
}

// recorded is how the history of a partition counts: from 0.
func (l *ledger) recorded(o raftcore.Offset) int64 { return int64(o - l.first) }

// recordChecker checks that acknowledged and served records are durable, never change, and are
// retained for as long as their topic requires.
type recordChecker struct {
	w    *world
	logs map[raftcore.GroupID]*ledger
}

// told compares values that somebody was shown with what others were.
func (rc *recordChecker) told(l *ledger, by string, offset raftcore.Offset, values []uint64) {
	for i, v := range values {
		at := offset + raftcore.Offset(i)
		known, ok := l.values[at]
		if !ok {
			l.values[at] = v
			continue
		}
		if known != v {
			rc.w.violate("a record changes", "group %d, offset %d: %s has %d, it was %d", l.group, at, by, v, known)
			return
		}
	}
}

// acknowledges checks an acknowledgement where it is made: a majority has the entry on its disks.
func (rc *recordChecker) acknowledges(n *node, l *ledger, res actors.ProposeResult, values []uint64) {
	h, ok := n.core.Table().Hosted(l.group)
	if !ok {
		rc.w.violate("an acknowledgement from nowhere", "node %d has no replica of group %d", n.id, l.group)
		return
	}
	if l.deleting { // others may have deleted what they had acknowledged
		rc.told(l, "an acknowledgement", res.Outcome.Offset, values)
		return
	}
	have, need := rc.durable(l.group, res.At, h.Board.Load().Voters)
	if have < need || res.Fsynced < need {
		rc.w.violate("acknowledged before it is durable on a majority", "node %d, group %d, index %d: on the disks of %d nodes, said %d, need %d",
			n.id, l.group, res.At.Index, have, res.Fsynced, need)
	}
	rc.told(l, "an acknowledgement", res.Outcome.Offset, values)
}

// served checks what a replica gave out: known to everybody alike, and durable on a majority.
func (rc *recordChecker) served(n *node, l *ledger, from raftcore.Offset, p piece) {
	if len(p.values) == 0 {
		return
	}
	rc.w.mix(n.id, uint64(from), uint64(len(p.values)))
	rc.told(l, "a read", from, p.values)
	h, ok := n.core.Table().Hosted(l.group)
	if !ok || h.Board.Load() == nil {
		return
	}
	if have, need := rc.durable(l.group, p.last, h.Board.Load().Voters); have < need {
		rc.w.violate("served before it is committed", "node %d, group %d, offset %d at index %d: on the disks of %d nodes, need %d",
			n.id, l.group, p.next-1, p.last.Index, have, need)
	}
}

// durable counts the nodes that have an entry synced, and how many are needed: of these voters, or of those that
// the group has now, when some of these have been deleted since.
func (rc *recordChecker) durable(g raftcore.GroupID, at raftcore.Position, voters []raftcore.NodeID) (have, need int) {
	have, need = rc.durableOn(g, at, voters)
	now := rc.w.membership.members[g]
	if have < need && now != nil {
		have, need = rc.durableOn(g, at, now.Voters)
	}
	// What a joint membership found committed was so by the one before; nothing of it need be on the new half yet.
	if before := rc.w.membership.settled[g]; have < need && now != nil && now.Joint && before != nil {
		have, need = rc.durableOn(g, at, before.Voters)
	}
	return have, need
}

func (rc *recordChecker) durableOn(g raftcore.GroupID, at raftcore.Position, voters []raftcore.NodeID) (have, need int) {
	for _, id := range voters {
		if n := rc.w.node(id); n != nil && n.durability.holds(g, at) {
			have++
		}
	}
	return have, len(voters)/2 + 1
}

// judge holds what replicas have stored against the log to the last byte, and what clients were told with what is there.
func (rc *recordChecker) judge() (windows int) {
	w := rc.w
	for _, g := range w.groups() {
		w.machines.watchMembers(g)
		l := rc.logs[g]
		if l == nil || w.broken != nil {
			continue
		}
		start, values, err := w.leaderOf(g).readAll(g)
		if err != nil {
			w.violate("the log can't be read", "group %d: %v", g, err)
			return windows
		}
		rc.told(l, "the final log", start, values)
		if l.ages.ahead && w.builds.rnd != nil { // before Version3 the log's clock ends sessions: a batch may be stored again
			continue
		}
		l.past.SetLog(l.recorded(start), values)
		if err := history.Check(&l.past); err != nil {
			w.violate("history", "group %d: %v", g, err)
			return windows
		}
		s, err := history.Porcupine(&l.past, history.Limits{})
		if err != nil {
			w.violate("linearizability", "group %d: %v", g, err)
		}
		windows += s.Windows
	}
	return windows
}

// piece is what was read in one go, and where its last record stands in the Raft log.
type piece struct {
	values []uint64
	next   raftcore.Offset
	last   raftcore.Position
	start  raftcore.Offset
	high   raftcore.Offset
}

// readPiece reads like router's Read call: from one view, never past what it holds.
func readPiece(v store.View, g raftcore.GroupID, from raftcore.Offset, room partition.Room) (piece, error) {
	generation, err := store.CurrentGeneration(v, g)
	if err != nil {
		return piece{}, err
	}
	var p piece
	source := func(i raftcore.Index) (raftcore.Position, []byte, error) {
		at, data, err := store.EntryData(v, g, generation, i)
		p.last = at
		return at, data, err
	}
	chunk, err := partition.Read(v, store.MachinePrefix(g, generation), source, from, room)
	if err != nil {
		return piece{}, err
	}
	p.next, p.start, p.high = chunk.Next, chunk.LogStart, chunk.HighWatermark
	for _, b := range chunk.Batches {
		records, err := recordbatch.Decode(b)
		if err != nil {
			return piece{}, err
		}
		for _, r := range records {
			if raftcore.Offset(r.Offset) < from {
				continue
			}
			if want := from + raftcore.Offset(len(p.values)); raftcore.Offset(r.Offset) != want {
				return piece{}, fmt.Errorf("offset %d follows %d", r.Offset, want-1)
			}
			if len(r.Value) != 8 {
				return piece{}, fmt.Errorf("offset %d holds %d bytes, not 8", r.Offset, len(r.Value))
			}
			p.values = append(p.values, binary.BigEndian.Uint64(r.Value))
		}
	}
	return p, nil
}

// readAll reads a whole partition from a node's disk.
func (n *node) readAll(g raftcore.GroupID) (start raftcore.Offset, values []uint64, err error) {
	v, err := n.mem.View()
	if err != nil {
		return 0, nil, err
	}
	defer v.Close()
	generation, err := store.CurrentGeneration(v, g)
	if err != nil {
		return 0, nil, err
	}
	start, high, err := partition.ReadBounds(v, store.MachinePrefix(g, generation))
	if err != nil {
		return 0, nil, err
	}
	for next := start; next < high; {
		p, err := readPiece(v, g, next, n.w.room(1<<20))
		if err != nil {
			return 0, nil, err
		}
		if len(p.values) == 0 {
			return 0, nil, fmt.Errorf("nothing at offset %d, below the watermark %d", next, high)
		}
		values, next = append(values, p.values...), p.next
	}
	return start, values, nil
}
