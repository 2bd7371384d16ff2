package registry

import (
	"cmp"
	"math"
	"slices"
)

const (
	// reservationsMax bounds the reservations of requests that never finish. A node makes one change at
	// a time, and a request whose reservation was canceled makes another.
	reservationsMax       = 32
	reservationHashDigits = 32
)

// reservation sets an ID aside for one schema. It is committed before the schema is appended.
//
// Without it, a deposed leader could hold an uncommitted schema whose ID the next leader gave to
// another. A disaster recovery from that disk commits its whole log, and would change the meaning
// of the ID. Such a recovery can commit a reservation too, but it also changes the origin, which
// ends all reservations.
type reservation struct {
	ID       int32  `json:"id"`
	Hash     string `json:"hash"`
	IsImport bool   `json:"import,omitempty"`
}

// cancellations covers the IDs of canceled reservations. A replica may hold their schemas,
// uncommitted, until its high watermark reaches EndOffset. Only an import can choose such an ID.
type cancellations struct {
	Ranges    []idRange `json:"ranges"`
	EndOffset int64     `json:"endOffset"`
}

type idRange struct {
	First int32 `json:"first"`
	Last  int32 `json:"last"`
}

// reservationState is a part of idMarker.
type reservationState struct {
	Reservations []reservation `json:"reservations,omitempty"`
	Canceled     cancellations `json:"canceled,omitzero"`
}

// IsReservation reports whether c only reserves an ID. The request is then not finished: the caller
// must append c, and then decide again.
func (c Change) IsReservation() bool { return c.reservation != nil }

// RequiredHighWatermark returns the offset that all replicas of the topic must have reached before c
// is appended, or 0.
func (c Change) RequiredHighWatermark() int64 { return c.requiredHighWatermark }

func (s *State) reservations(w Writer) reservationState {
	if s.marker.Origin != w.Origin {
		return reservationState{}
	}
	return s.marker.reservationState
}

// reservationsAfter returns the state of the reservations once c is stored.
func (s *State) reservationsAfter(c Change, w Writer) (after reservationState) {
	before := s.reservations(w)
	if c.requiredHighWatermark == 0 {
		after.Canceled = before.Canceled
	}

	for i, r := range before.Reservations {
		isSameID := int(r.ID) == c.assignedID
		isReplaced := c.IsReservation() && (isSameID || len(before.Reservations)-i >= reservationsMax)
		mayBeTaken := int(r.ID) <= c.importedID && !r.IsImport // by the registry that is imported
		if isReplaced || mayBeTaken {
			after.Canceled = after.Canceled.with(r.ID, s.NextOffset+1)
		} else if !isSameID {
			after.Reservations = append(after.Reservations, r)
		}
	}

	if c.IsReservation() {
		after.Reservations = append(after.Reservations, *c.reservation)
	}
	return after
}

// with adds an ID. Above reservationsMax ranges, it merges the two that are closest.
func (c cancellations) with(id int32, endOffset int64) cancellations {
	if c.contains(id) {
		return cancellations{c.Ranges, endOffset}
	}

	ranges := append(slices.Clone(c.Ranges), idRange{id, id})
	slices.SortFunc(ranges, func(a, b idRange) int { return cmp.Compare(a.First, b.First) })
	if len(ranges) > reservationsMax {
		gapAfter := func(i int) int32 { return ranges[i+1].First - ranges[i].Last }
		closest := 0
		for i := range len(ranges) - 1 {
			if gapAfter(i) < gapAfter(closest) {
				closest = i
			}
		}

		ranges[closest].Last = ranges[closest+1].Last
		ranges = slices.Delete(ranges, closest+1, closest+2)
	}
	return cancellations{ranges, endOffset}
}

func (c cancellations) contains(id int32) bool {
	return slices.ContainsFunc(c.Ranges, func(r idRange) bool { return r.First <= id && id <= r.Last })
}

func withoutID(all []reservation, id int) []reservation {
	return slices.DeleteFunc(slices.Clone(all), func(r reservation) bool { return int(r.ID) == id })
}

// reservationHash covers all that an ID stands for. The GUID would not do: it joins the keys and
// values of the metadata without separators.
func (c *candidate) reservationHash() string {
	parts := []any{c.textHash, c.CountsMapEntries}
	for _, name := range contractFields {
		parts = append(parts, canonicalJSON(c.otherFields[name]))
	}
	return c.hashWith(string(encodeJSON(parts)))[:reservationHashDigits]
}

// assignNewID gives c its reserved ID, or else the next one. It returns a reservation if that must be
// committed first.
func (c *candidate) assignNewID(w Writer) (*reservation, error) {
	hash := c.reservationHash()
	for _, r := range c.state.reservations(w).Reservations {
		if r.Hash == hash && r.ID > 0 && !r.IsImport {
			c.ID = int(r.ID)
			return nil, nil
		}
	}

	last := c.state.lastUsedID(w)
	if last >= math.MaxInt32 {
		return nil, Errorf(NotPermitted, "the registry has reached the highest schema ID, %d", last)
	}

	c.ID = int(last) + 1
	return &reservation{ID: int32(c.ID), Hash: hash}, nil
}

// claimImportedID returns what must precede the import of c: first a reservation, and then, if the ID
// may have had another, a high watermark on all replicas.
func (c *candidate) claimImportedID(w Writer) (_ *reservation, requiredHighWatermark int64) {
	if first(c.state.WithID(c.ID)) != nil {
		return nil, 0
	}

	own := reservation{ID: int32(c.ID), Hash: c.reservationHash(), IsImport: true}
	current := c.state.reservations(w)
	if !slices.Contains(current.Reservations, own) {
		return &own, 0
	}
	if current.Canceled.contains(own.ID) {
		return nil, current.Canceled.EndOffset
	}
	return nil, 0
}
