package registry

import (
	"github.com/RaduBerinde/btreemap"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// Export returns records from which [Import] rebuilds the versions, the configuration and the last ID.
func (s *State) Export() []recordbatch.Record {
	var c Change
	empty := NewState()
	for v := range s.All(true) {
		c.putVersion(empty, v)
	}

	for key, stored := range s.records.Ascend(btreemap.Min[recordKey](), btreemap.Max[recordKey]()) {
		if key.Type == configKey && stored.settings != nil {
			c.put(empty, key, encodeJSON(stored.settings))
		}
	}

	marker := idMarker{LastID: int32(s.highestID), ClockSeconds: s.marker.ClockSeconds, Origin: s.marker.Origin}
	c.put(empty, recordKey{Type: noopKey}, encodeJSON(marker))
	return c.records
}

// Import returns the state that the result of [State.Export] describes.
func Import(records []recordbatch.Record) (*State, error) { return NewState().withRecords(records) }

// withRecords is like Advance, for records that have no offsets. It fails for an invalid record.
func (s *State) withRecords(records []recordbatch.Record) (*State, error) {
	next, err := s.Advance(nil, s.NextOffset+int64(len(records)), s.purgedEnd)
	if err != nil {
		return nil, err
	}

	for i, r := range records {
		if err := next.apply(r); err != nil {
			return nil, Errorf(Internal, "record %d is not in the format of the schema registry: %v", i, err)
		}
	}
	return next, nil
}
