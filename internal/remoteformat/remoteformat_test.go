package remoteformat

import (
	"bytes"
	"reflect"
	"testing"
)

var (
	testIndexName = IndexName{Start: 5, End: 9, LogStart: 6, Recovery: 1, LastObject: 3}
	testIndex     = &Index{Objects: []Object{{ObjectName{5, 9, 1, 3}.String(), []Section{{100, 42}}}}}
)

func TestEveryFlippedBitOfIndexIsHarmless(t *testing.T) {
	data, err := testIndex.Encode()
	if err != nil {
		t.Fatal(err)
	}

	// JSON ignores the case of a key, so a few flips change nothing.
	for bit := range 8 * len(data) {
		data[bit/8] ^= 1 << (bit % 8)
		if got, err := DecodeIndex(testIndexName, data); err == nil && !reflect.DeepEqual(got, testIndex) {
			t.Errorf("DecodeIndex(%s) = %+v, want an error or the original", data, got)
		}
		data[bit/8] ^= 1 << (bit % 8)
	}

	if got, err := DecodeIndex(testIndexName, data); err != nil || !reflect.DeepEqual(got, testIndex) {
		t.Errorf("DecodeIndex(%s) = %+v, %v, want the original", data, got, err)
	}
}

func FuzzDecodeSection(f *testing.F) {
	f.Add(Batch{true, 1000, []byte("batch")}.AppendTo(AppendSectionHeader(nil, 1)))
	f.Fuzz(func(t *testing.T, data []byte) {
		var batches []Batch
		if !DecodeSection(data, func(b Batch) bool { batches = append(batches, b); return true }) {
			return
		}

		encoded := AppendSectionHeader(nil, len(batches))
		for _, b := range batches {
			encoded = b.AppendTo(encoded)
		}
		if len(encoded) == len(data) && !bytes.Equal(encoded, data) || len(encoded) > len(data) {
			t.Errorf("the batches of %x encode as %x", data, encoded)
		}
	})
}

func FuzzDecodeFiles(f *testing.F) {
	index, err := testIndex.Encode()
	if err != nil {
		f.Fatal(err)
	}

	f.Add(testIndexName.String(), index)
	f.Fuzz(func(t *testing.T, text string, data []byte) {
		if c, err := DecodeCatalog(data); err == nil && c == nil {
			t.Error("DecodeCatalog() returned neither a catalog nor an error")
		}

		if records, err := DecodeSchemas(data); err != nil && records != nil {
			t.Error("DecodeSchemas() returned both records and an error")
		}

		if c, err := DecodeConsumers(data); err == nil && c == nil {
			t.Error("DecodeConsumers() returned neither a result nor an error")
		}

		name, ok := ParseIndexName(text)
		if x, err := DecodeIndex(name, data); ok && err == nil && (len(x.Objects) == 0) != (name.Start == name.End) {
			t.Errorf("DecodeIndex(%s) has %d objects", text, len(x.Objects))
		}
	})
}
