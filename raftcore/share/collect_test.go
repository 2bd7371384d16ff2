package share

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// sourceOf returns a log that ends at offset 100, and is read one compressed batch at a time.
func sourceOf(batches ...[]int64) Source {
	read := func(from raftcore.Offset, _ int) ([][]byte, raftcore.Offset, error) {
		i := slices.IndexFunc(batches, func(b []int64) bool { return slices.Max(b) >= int64(from) })
		if i < 0 {
			return nil, 100, nil
		}

		var records []recordbatch.Record
		for _, o := range batches[i] {
			records = append(records, recordbatch.Record{Offset: o, Value: make([]byte, 100)})
		}

		batch, err := recordbatch.EncodeWithOffsets(nil, recordbatch.None, records)
		if err == nil {
			batch, err = recordbatch.Compress(batch, recordbatch.Gzip)
		}
		return [][]byte{batch}, raftcore.Offset(slices.Max(batches[i]) + 1), err
	}

	return Source{Read: read, Inflate: recordbatch.Inflate, AlwaysInflate: true}
}

func TestCollect(t *testing.T) {
	src := sourceOf([]int64{0, 1, 2}, []int64{5, 7}, []int64{50})
	for _, test := range []struct {
		wanted   []Delivery
		bytesMax int
		want     string // the records, Sent and Empty
	}{
		{[]Delivery{{Span{0, 1}, 2}, {Span{2, 3}, 1}}, 1000, "[0 2] [{{0 1} 2} {{2 3} 1}] []"},
		{[]Delivery{{Span{2, 9}, 1}}, 1000, "[2 5 7] [{{2 3} 1} {{5 6} 1} {{7 8} 1}] [{3 5} {6 7} {8 50}]"},
		{[]Delivery{{Span{0, 60}, 1}}, 1, "[0 1 2] [{{0 3} 1}] [{3 5} {6 7}]"},
		{[]Delivery{{Span{51, 52}, 1}}, 1000, "[] [] [{51 100}]"},
		{[]Delivery{{Span{100, 101}, 1}}, 1000, "[] [] []"},
	} {
		c, err := Collect(src, test.wanted, test.bytesMax)

		var offsets []int64
		for _, batch := range c.Batches {
			err = errors.Join(err, recordbatch.Times(batch, func(o, _ int64) bool {
				offsets = append(offsets, o)
				return true
			}))
		}

		if got := fmt.Sprint(offsets, c.Sent, c.Empty); got != test.want || err != nil {
			t.Errorf("Collect(%v, %d) = %s, %v, want %s", test.wanted, test.bytesMax, got, err, test.want)
		}
	}
}
