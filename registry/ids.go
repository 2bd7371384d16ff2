package registry

import (
	"encoding/json"
	"math"
	"slices"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const (
	skippedIDs = 1000
	// The ID clock counts the seconds since 2026. Its limit keeps a wrong clock from using all IDs.
	idClockStartUnixSeconds = 1_767_225_600
	idClockSecondsMax       = 1 << 30
)

// Origin identifies a period in which the topic cannot have lost acknowledged records. A restore, a
// disaster recovery and the promotion of a mirror each start a new period.
type Origin struct {
	ClusterID         string `json:"clusterId"`
	TopicID           uint64 `json:"topicId"`
	Recovery          uint64 `json:"recovery,string"`
	MirrorStartMillis int64  `json:"mirrorStartMs,omitempty"`
	UndeletedMillis   int64  `json:"undeletedMs,omitempty"`
	// RestoredMillis is the time of the latest restore of records without their schemas.
	RestoredMillis int64 `json:"restoredMs,omitempty"`
}

// Writer describes the circumstances of a change.
type Writer struct {
	Origin Origin
	// RecoveryCount is the number of disaster recoveries that the cluster has had.
	RecoveryCount int
	// MayHavePredecessor is true if IDs may have been assigned before this topic was created.
	MayHavePredecessor bool
	NowMillis          int64
}

func (w Writer) clockSeconds() int32 {
	return int32(min(max(w.NowMillis/1000-idClockStartUnixSeconds, 0), idClockSecondsMax))
}

// idMarker is the value of the NOOP record that ends every batch. Other registries ignore it. It
// preserves the last ID after that ID's schema has been deleted and compacted away.
type idMarker struct {
	LastID       int32 `json:"lastId"`
	ClockSeconds int32 `json:"clock"`
	reservationState
	Origin
}

func (s *State) applyMarker(key recordKey, value []byte) {
	if key.Subject != "" {
		return
	}

	var marker idMarker
	if json.Unmarshal(value, &marker) != nil {
		marker = idMarker{} // another registry has written the key
	}

	s.setMarker(marker)
}

func (s *State) setMarker(marker idMarker) {
	s.marker = marker
	s.highestID = max(s.highestID, int(marker.LastID))
}

// IsOwned reports whether the built-in registry has written to the topic, and no other registry has
// replaced its marker since.
func (s *State) IsOwned() bool { return s.marker.ClusterID != "" }

// lastUsedID returns the highest ID that records in other topics may carry.
//
// After a change of origin, the topic may have lost IDs, so a range is skipped. A fixed distance is
// not enough: a second loss can remove the first skip, as when one backup is restored twice. The
// distance therefore grows with the two things that a loss cannot undo: time and the recovery
// count.
func (s *State) lastUsedID(w Writer) int64 {
	isFirstUse := s.NextOffset == 0 && !w.MayHavePredecessor && w.Origin.Recovery == 0 &&
		w.Origin.MirrorStartMillis == 0 && w.Origin.RestoredMillis == 0
	if isFirstUse || s.IsOwned() && s.marker.Origin == w.Origin {
		return int64(s.highestID)
	}

	now := int64(w.clockSeconds())
	last := int64(s.highestID) + skippedIDs
	if s.IsOwned() {
		last += max(0, now-int64(s.marker.ClockSeconds))
	}
	return min(max(last, now)+int64(w.RecoveryCount)*skippedIDs, math.MaxInt32)
}

// Append is a record batch with the condition under which it may be stored.
type Append struct {
	Batch          []byte
	ExpectedOffset *int64
	marker         idMarker
}

// NewAppend encodes a change that was decided on s.
func (s *State) NewAppend(c Change, w Writer) (Append, error) {
	marker := idMarker{
		LastID:           int32(max(s.lastUsedID(w), int64(c.assignedID), int64(c.importedID))),
		ClockSeconds:     w.clockSeconds(),
		reservationState: s.reservationsAfter(c, w),
		Origin:           w.Origin,
	}

	c.records = slices.Clone(c.records)
	c.put(s, recordKey{Type: noopKey}, encodeJSON(marker))

	for i := range c.records {
		c.records[i].TimestampMillis = w.NowMillis
	}

	batch, err := recordbatch.Encode(nil, recordbatch.None, c.records)
	return Append{Batch: batch, ExpectedOffset: new(s.NextOffset), marker: marker}, err
}

// AfterReservation returns the state that follows s once a, the append of a reservation, has been stored.
// Its only record is the marker, so the states can share their trees. Cloning them would race with Advance.
func (s *State) AfterReservation(a Append) *State {
	next := *s
	next.NextOffset++
	next.setMarker(a.marker)
	return &next
}
