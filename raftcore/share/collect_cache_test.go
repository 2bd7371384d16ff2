package share

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// unboundedCache is a BatchCache that keeps every batch.
type unboundedCache struct {
	t       *testing.T
	batches []*recordbatch.Indexed
	hits    int
}

func (c *unboundedCache) Find(o raftcore.Offset) *recordbatch.Indexed {
	for _, b := range c.batches {
		if base, end := b.Offsets(); base <= int64(o) && int64(o) < end {
			c.hits++
			return b
		}
	}
	return nil
}

func (c *unboundedCache) Add(batch []byte) {
	indexed, err := recordbatch.Index(batch)
	if err != nil {
		c.t.Fatal(err)
	}
	c.batches = append(c.batches, indexed)
}

// For any two wanted spans, the cache changes no byte of the result, and reports no record as empty.
func TestCollectCacheKeepsResult(t *testing.T) {
	const end = 16
	plain := sourceOf([]int64{0, 1, 2, 3}, []int64{5, 7, 8, 11}, []int64{13, 14})
	plain.AlwaysInflate = false
	cache := &unboundedCache{t: t}
	cached := plain
	cached.Cache = cache

	for n := range raftcore.Offset(end * end * 3 * 2) {
		first := Span{n % end, n%end + 1 + n/end%end}
		second := SpanOf(first.End + n/(end*end)%3)
		wanted := []Delivery{{first, 2}, {second, 1}}[:1+n/(end*end*3)]

		want, wantErr := Collect(plain, wanted, 1<<20)
		got, err := Collect(cached, wanted, 1<<20)
		if err != nil || wantErr != nil || !reflect.DeepEqual(got.Batches, want.Batches) ||
			!reflect.DeepEqual(got.Sent, want.Sent) {
			t.Fatalf("Collect(%v) with a cache = %v, %v, want %v, %v", wanted, got, err, want, wantErr)
		}

		for _, empty := range got.Empty {
			if c, err := Collect(plain, []Delivery{{empty, 1}}, 1<<20); err != nil || len(c.Sent) > 0 {
				t.Fatalf("Collect(%v) reports %v as empty, which has the records %v, %v", wanted, empty, c.Sent, err)
			}
		}
	}

	if cache.hits == 0 {
		t.Error("Collect found no batch in the cache, want some")
	}
}

// A worker that asks for one job must not need a fetch for each delayed job of a cached batch.
func TestCollectCacheFindsFurtherDelays(t *testing.T) {
	const count = delaysPerFetchMax + 100
	var records []recordbatch.Record
	for i := range count {
		header := recordbatch.Header{Key: DelayHeader, Value: fmt.Appendf(nil, "%ds", i+1)}
		records = append(records,
			recordbatch.Record{TimestampMillis: delayTestMillis, Headers: []recordbatch.Header{header}})
	}

	batch, err := recordbatch.Encode(nil, recordbatch.None, records)
	if err != nil {
		t.Fatal(err)
	}

	cache := &unboundedCache{t: t}
	read := func(raftcore.Offset, int) ([][]byte, raftcore.Offset, error) { return [][]byte{batch}, count, nil }
	src := Source{Read: read, Cache: cache, NowMillis: delayTestMillis}
	for _, want := range []int{delaysPerFetchMax, 100} {
		c, err := Collect(src, []Delivery{{SpanOf(src.NewFrom), 1}}, 1<<20)
		if err != nil || len(c.Sent) != 0 || len(c.Delayed) != want {
			t.Fatalf("Collect(%d) sends %v with %d delays, %v, want no job and %d delays",
				src.NewFrom, c.Sent, len(c.Delayed), err, want)
		}
		src.NewFrom = c.Delayed[want-1].End
	}

	if cache.hits != 1 {
		t.Errorf("cache hits = %d, want 1", cache.hits)
	}
}
