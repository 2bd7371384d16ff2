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

func TestUndecodableBatchEndsDead(t *testing.T) {
	f := newFixture(t, 0)
	f.log.End = 4

	src := sourceOf([]int64{0}, []int64{1, 2}, []int64{3})
	src.Inflate = func(batch []byte) ([]byte, error) {
		if info, _ := recordbatch.ParseStoredHeader(batch); info.BaseOffset == 1 {
			return nil, errors.New("malformed")
		}
		return recordbatch.Inflate(batch)
	}

	res := f.reserve(1, 4)
	c, err := Collect(src, res.Deliveries, 1000)
	f.want(err, nil)
	f.serve(res.NewSettle(c.Findings, func(err error) { f.want(err, nil) }))

	d := f.describe()
	f.want(c.Sent, "[{{0 1} 1} {{3 4} 1}]")
	f.want([]any{d.Locked, d.Dead, d.Ranges[1].Reason}, "[2 2 the batch cannot be decoded]")
}
