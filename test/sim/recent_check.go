package main

import (
	"reflect"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// recentBudgetBytes returns a budget for a node's recent records that holds only a few entries in most seeds.
func recentBudgetBytes(seed uint64) int { return 4 << 10 << (seed % 4 * 2) }

// recentCheckedOffsets is how far from the end of the log checkRecent reads.
const recentCheckedOffsets = 24

// checkRecent compares what a replica serves from memory with its store, of which v is a new view.
// stored is the result of a read from v.
func (r *readerClient) checkRecent(n *node, l *observedPartition, v store.View, stored readResult) {
	h, ok := n.routerCore.Table().Replica(l.group)
	if !ok {
		return
	}

	recent := h.Status.Recent()
	_, _, high, ok := recent.Bounds()
	isStored := h.Status.StoredBounds().Current
	if !ok {
		return
	}
	if high < stored.highWatermark || isStored && high != stored.highWatermark {
		r.sim.failf("the records in memory are stale",
			"node %d, group %d: the high watermark is %d, and %d in the store",
			n.id, l.group, high, stored.highWatermark)
		return
	}

	from := max(0, high-recentCheckedOffsets)
	for from < high && !recent.CanRead(from, false) {
		from++
	}

	opts := r.sim.readOptions(1 << 20)
	got, ok, err := recent.Read(from, &opts)
	if !ok {
		return
	}

	var values []uint64
	if err == nil {
		values, err = consecutiveValues(got.Batches, from)
	}
	if err != nil || from+raftcore.Offset(len(values)) != high {
		r.sim.failf("a read from memory fails", "node %d, group %d: %d records from offset %d to %d: %v",
			n.id, l.group, len(values), from, high, err)
		return
	}

	r.sim.recordChecker.checkValuesUnchanged(l, "a read from memory", from, values)
	if isStored {
		r.compareWithStore(n, l, v, from, got)
	}
}

func (r *readerClient) compareWithStore(
	n *node, l *observedPartition, v store.View, from raftcore.Offset, got partition.Chunk,
) {
	want, _, err := readView(v, l.group, from, r.sim.readOptions(1<<20))
	if err != nil {
		r.handleReadError(n, l, from, err)
	} else if !reflect.DeepEqual(got, want) {
		r.sim.failf("a read from memory differs from the store", "node %d, group %d, from offset %d: %+v, want %+v",
			n.id, l.group, from, got, want)
	}
}
