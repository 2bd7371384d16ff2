package remoteformat

import (
	"bytes"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const recordsPerBatch = 5

var testPrefix = PartitionPrefix(1, 0)

type memoryFiles map[string][]byte

func (f memoryFiles) List(prefix string, each func(string) error) (err error) {
	for _, name := range slices.Sorted(maps.Keys(f)) {
		if err == nil && strings.HasPrefix(name, prefix) {
			err = each(name)
		}
	}
	return err
}

func (f memoryFiles) Get(name string) ([]byte, error) {
	if data, ok := f[name]; ok {
		return data, nil
	}
	return nil, fs.ErrNotExist
}

// encodeSection returns the batches that have the offsets [start, end). The append time of each is
// millis plus its base offset.
func encodeSection(t testing.TB, start, end, millis int64) []byte {
	start -= start % recordsPerBatch
	data := AppendSectionHeader(nil, int(end-start)/recordsPerBatch)
	for base := start; base < end; base += recordsPerBatch {
		records := make([]recordbatch.Record, recordsPerBatch)
		for i := range records {
			records[i] = recordbatch.Record{Offset: base + int64(i), Value: []byte("value")}
		}

		batch, err := recordbatch.EncodeWithOffsets(nil, recordbatch.None, records)
		if err != nil {
			t.Fatal(err)
		}
		data = Batch{AppendTimeMillis: millis + base, Data: batch}.AppendTo(data)
	}
	return data
}

// add stores an object as a line describes it: "[listed|unlisted|cut] START END MILLIS".
func (f memoryFiles) add(t *testing.T, line string) {
	var kind string
	var millis int64
	n := ObjectName{Random: uint64(len(f) + 1)}
	if _, err := fmt.Sscan(line, &kind, &n.Start, &n.End, &millis); err != nil {
		t.Fatal(err)
	}

	data := encodeSection(t, n.Start, n.End, millis)
	f[testPrefix+n.String()] = data
	switch kind {
	case "cut":
		f[testPrefix+n.String()] = data[:len(data)-1]
	case "listed":
		index, err := (&Index{[]Object{{n.String(), []Section{{int64(len(data)), Checksum(data)}}}}}).Encode()
		if err != nil {
			t.Fatal(err)
		}
		f[testPrefix+IndexName{Start: n.Start, End: n.End, LastObject: n.Random}.String()] = index
	}
}

func TestReadPartitionSelectsObjects(t *testing.T) {
	for name, tc := range map[string]struct {
		objects, file, want, wantDamage string
	}{
		"unlisted end": {objects: "listed 0 10 1, unlisted 10 20 1", want: "0-10 10-20"},
		"no index":     {objects: "unlisted 0 10 1", want: "0-10"},
		"two leaders":  {objects: "listed 0 10 1, unlisted 0 15 1, unlisted 15 20 1", want: "0-10 10-15 15-20"},
		"lost upload":  {objects: "listed 0 10 1, cut 0 10 1, cut 10 20 1, unlisted 10 20 1", want: "0-10 10-20"},
		"damaged end":  {objects: "listed 0 10 1, cut 10 20 1", want: "0-10 10-20", wantDamage: "invalid encoding"},
		"gap":          {objects: "listed 0 10 1, unlisted 15 20 1", want: "0-10 15-20", wantDamage: "10 to 14"},
		"lost index":   {objects: "unlisted 0 5 1, listed 5 10 1", want: "0-5 5-10", wantDamage: "no intact index"},
		"two indexes":  {objects: "listed 0 5 1, listed 5 10 1, listed 5 10 99", want: "0-5", wantDamage: "clone"},
		"erased index": {
			objects: "listed 0 5 1, unlisted 5 15 1, listed 5 10 99", want: "0-5", wantDamage: "two histories",
		},
		"before the start": {objects: "unlisted 7 20 1", file: IndexName{7, 7, 7, 0, 0}.String(), want: "7-20"},
		"earlier recovery": {file: IndexName{0, 7, 0, 1, 1}.String(), wantDamage: "disaster recovery"},
		"conflict": {
			objects: "listed 0 10 1, unlisted 10 20 1", file: ConflictName, want: "0-10", wantDamage: "from a clone",
		},
		"after a claim": {
			objects: "listed 0 10 1, unlisted 0 10 99, unlisted 10 30 99, unlisted 10 20 500", file: ConflictEndName,
			want: "0-10 10-20",
		},
	} {
		t.Run(name, func(t *testing.T) {
			files := memoryFiles{}
			for _, line := range strings.FieldsFunc(tc.objects, func(r rune) bool { return r == ',' }) {
				files.add(t, line)
			}
			if strings.HasPrefix(tc.file, IndexDirectory) {
				tc.file = testPrefix + tc.file
			}
			files[tc.file] = []byte("100\n")

			reader, err := NewReader(files, 0)
			if err != nil {
				t.Fatal(err)
			}
			p, err := reader.ReadPartition(1, 0)
			if err != nil {
				t.Fatal(err)
			}

			var extents []string
			for _, e := range p.Extents {
				extents = append(extents, fmt.Sprint(e.From, "-", e.End))
			}
			if got := strings.Join(extents, " "); got != tc.want || (len(p.Damage) == 0) != (tc.wantDamage == "") ||
				!strings.Contains(fmt.Sprint(p.Damage), tc.wantDamage) {
				t.Errorf("ReadPartition() = %q with the damage %v, want %q with %q", got, p.Damage, tc.want,
					tc.wantDamage)
			}
		})
	}
}

// No flipped bit costs more than one batch, or moves a batch to another offset.
func TestSalvageKeepsIntactBatches(t *testing.T) {
	data := encodeSection(t, 0, 20, 1)
	intact, err := (&Cursor{0, 20, 0}).ReadSection(bytes.Clone(data), Section{int64(len(data)), Checksum(data)})
	if err != nil {
		t.Fatal(err)
	}

	for bit := range 8 * len(data) {
		data[bit/8] ^= 1 << (bit % 8)
		got := (&Cursor{0, 20, 0}).Salvage(data, int64(len(data)))
		for _, b := range got {
			if b.Info.BaseOffset%recordsPerBatch != 0 {
				t.Errorf("with bit %d flipped, Salvage() has a batch at offset %d", bit, b.Info.BaseOffset)
			}
		}
		if len(got) < len(intact)-1 {
			t.Errorf("with bit %d flipped, Salvage() = %d batches, want at least %d", bit, len(got), len(intact)-1)
		}
		data[bit/8] ^= 1 << (bit % 8)
	}
}

func FuzzReadObject(f *testing.F) {
	f.Add(encodeSection(f, 0, 20, 1))
	f.Fuzz(func(t *testing.T, data []byte) {
		reader, err := NewReader(memoryFiles{testPrefix + ObjectName{0, 20, 0, 1}.String(): data}, 0)
		if err != nil {
			t.Fatal(err)
		}
		if p, err := reader.ReadPartition(1, 0); err != nil || len(p.Extents) != 1 {
			t.Fatalf("ReadPartition() = %+v, %v, want one object", p, err)
		}

		next := int64(0)
		for _, b := range (&Cursor{0, 20, 0}).Salvage(data, int64(len(data))) {
			if b.Info.BaseOffset < next || b.Info.EndOffset() > 20 {
				t.Errorf("Salvage() has a batch at offset %d after offset %d", b.Info.BaseOffset, next)
			}
			next = b.Info.EndOffset()
		}
	})
}
