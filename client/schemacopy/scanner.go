package schemacopy

import (
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/decoding"
)

// Scanner collects the schema IDs and GUIDs in the records of one topic. The zero value is ready for use.
type Scanner struct{ keys, values refSet }

type refSet struct {
	refs map[decoding.SchemaRef]bool
	last decoding.SchemaRef
	// isPlain is set once there are more IDs than a registry can hold. The data then only happens to start
	// with a zero byte.
	isPlain bool
}

// Add scans one record.
func (s *Scanner) Add(key, value []byte, headers []recordbatch.Header) {
	var keyHeader, valueHeader []byte
	for _, h := range headers {
		switch h.Key {
		case decoding.KeyHeader:
			keyHeader = h.Value
		case decoding.ValueHeader:
			valueHeader = h.Value
		}
	}

	s.keys.scan(key, keyHeader)
	s.values.scan(value, valueHeader)
}

func (s *refSet) scan(data, header []byte) {
	if framed, ok := decoding.Split(data, header); ok && data != nil && framed.Schema != s.last {
		s.last = framed.Schema
		s.add(framed.Schema)
	}
}

func (s *refSet) add(ref decoding.SchemaRef) {
	if s.isPlain {
		return
	}
	if s.refs == nil {
		s.refs = map[decoding.SchemaRef]bool{}
	}

	s.refs[ref] = true
	if len(s.refs) > registry.VersionsMax {
		*s = refSet{isPlain: true}
	}
}

// Join adds the findings of a Scanner of another partition.
func (s *Scanner) Join(other *Scanner) {
	s.keys.join(&other.keys)
	s.values.join(&other.values)
}

func (s *refSet) join(other *refSet) {
	if other.isPlain {
		*s = refSet{isPlain: true}
	}
	for ref := range other.refs {
		s.add(ref)
	}
}

// AddTo adds the IDs and GUIDs to a selection, in no particular order.
func (s *Scanner) AddTo(sel *registry.Selection) {
	for _, set := range []*refSet{&s.keys, &s.values} {
		for ref := range set.refs {
			if ref.GUID != "" {
				sel.GUIDs = append(sel.GUIDs, ref.GUID)
			} else {
				sel.IDs = append(sel.IDs, ref.ID)
			}
		}
	}
}
