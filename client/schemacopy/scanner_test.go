package schemacopy

import (
	"encoding/binary"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/decoding"
)

func framed(id int) []byte { return binary.BigEndian.AppendUint32([]byte{0}, uint32(id)) }

func TestScannerFindsIDsAndGUIDs(t *testing.T) {
	var s, other Scanner
	s.Add(framed(1), []byte("text"), nil)
	s.Add(nil, binary.BigEndian.AppendUint64(nil, 77), nil)
	other.Add(nil, []byte{}, []recordbatch.Header{{Key: decoding.ValueHeader, Value: framed(2)}})
	other.Add([]byte{}, nil, []recordbatch.Header{
		{Key: decoding.KeyHeader, Value: append([]byte{1}, make([]byte, 16)...)},
		{Key: decoding.ValueHeader, Value: framed(3)},
	})
	s.Join(&other)

	var got registry.Selection
	s.AddTo(&got)
	if !slices.Equal(got.IDs, []int{1, 2}) || !slices.Equal(got.GUIDs, []string{registry.FormatGUID([16]byte{})}) {
		t.Errorf("AddTo() = %+v, want the IDs 1 and 2, and the zero GUID", got)
	}
}

func TestScannerIgnoresBinaryKeys(t *testing.T) {
	var s Scanner
	for i := range registry.VersionsMax + 10 {
		s.Add(framed(i), framed(7), nil)
	}

	var got registry.Selection
	if s.AddTo(&got); !slices.Equal(got.IDs, []int{7}) {
		t.Errorf("AddTo() has %d IDs, want only that of the values", len(got.IDs))
	}
}
