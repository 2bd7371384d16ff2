package tailcache

import (
	"reflect"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// readToEnd returns the result of reading from the given offset to the end of a partition that has
// the batches [10, 12), [12, 14) and [14, 16).
func readToEnd(t *testing.T, from raftcore.Offset, valueBytes int) partition.Chunk {
	t.Helper()
	chunk := partition.Chunk{LogStart: 10, Next: 16, LastStable: 16, HighWatermark: 16}
	for base := from - from%2; base < 16; base += 2 {
		var b recordbatch.Builder
		b.Add(&recordbatch.Record{Value: make([]byte, valueBytes)})
		b.Add(&recordbatch.Record{Value: []byte{byte(base)}})
		batch, err := b.Batch(recordbatch.Producer{ID: 1})
		if err != nil {
			t.Fatal(err)
		}

		recordbatch.SetBase(batch, int64(base), 1)
		chunk.Batches = append(chunk.Batches, batch)
	}
	return chunk
}

func putTwice(c *Cache, key Key, from raftcore.Offset, chunk partition.Chunk) {
	c.Put(key, from, chunk)
	c.Put(key, from, chunk)
}

func TestCacheHitEqualsReadFromStore(t *testing.T) {
	c := new(Cache)
	key := Key{RaftGroup: 7}
	c.Put(key, 12, readToEnd(t, 12, 1))
	if _, ok := c.Get(key, 12, slotBytesMax); ok {
		t.Error("Get() after a single Put() hit, want a miss")
	}

	// Of these three reads, the cache must keep the one that starts earliest, at offset 11.
	for _, from := range []raftcore.Offset{14, 11, 13} {
		offered := readToEnd(t, from, 1)
		c.Put(key, from, offered)
		clear(offered.Batches[0]) // the cache must keep a copy, because readers reuse their buffers
	}

	for from := raftcore.Offset(10); from <= 17; from++ {
		got, ok := c.Get(key, from, slotBytesMax)
		if want := 11 <= from && from < 16; ok != want {
			t.Errorf("Get(offset %d) hit = %v, want %v", from, ok, want)
		} else if ok && !reflect.DeepEqual(got, readToEnd(t, from, 1)) {
			t.Errorf("Get(offset %d) = %+v, want %+v", from, got, readToEnd(t, from, 1))
		} else if ok {
			// Overwriting the result must not affect later hits.
			clear(got.Batches[len(got.Batches)-1])
		}
	}
}

func TestCacheMissesOnOtherKeyOrLowerLimit(t *testing.T) {
	c := new(Cache)
	key := Key{RaftGroup: 7}
	chunk := readToEnd(t, 10, 1)
	putTwice(c, key, 10, chunk)

	for _, other := range []Key{
		{RaftGroup: 7 + slotCount},
		{RaftGroup: 7, CommittedOnly: true},
		{RaftGroup: 7, WithMarkers: true},
		{RaftGroup: 7, WithAppendTimes: true},
	} {
		if _, ok := c.Get(other, 10, slotBytesMax); ok {
			t.Errorf("Get(%+v) hit another key's entry, want a miss", other)
		}
	}

	_, atLimit := c.Get(key, 10, totalBytes(chunk.Batches))
	_, overLimit := c.Get(key, 10, totalBytes(chunk.Batches)-1)
	if !atLimit || overLimit {
		t.Errorf("Get() hit = %v at the byte limit and %v over it, want true and false", atLimit, overLimit)
	}

	sameSlot := Key{RaftGroup: 7 + slotCount}
	c.Put(sameSlot, 10, chunk)
	if _, ok := c.Get(sameSlot, 10, slotBytesMax); ok {
		t.Error("Get() hit after a group's first Put() into another group's slot, want a miss")
	}
}

func TestCacheKeepsOnlySmallTailReads(t *testing.T) {
	openTransaction := readToEnd(t, 10, 1)
	openTransaction.HighWatermark = 20
	for name, tc := range map[string]struct { // order does not matter
		key    Key
		chunk  partition.Chunk
		cached bool
	}{
		"too large":                 {Key{}, readToEnd(t, 10, slotBytesMax/3), false},
		"before the high watermark": {Key{}, openTransaction, false},
		"at the last stable offset": {Key{CommittedOnly: true}, openTransaction, true},
	} {
		c := new(Cache)
		putTwice(c, tc.key, 10, tc.chunk)
		if _, ok := c.Get(tc.key, 10, 2*slotBytesMax); ok != tc.cached {
			t.Errorf("%s: Get() hit = %v, want %v", name, ok, tc.cached)
		}
	}
}
