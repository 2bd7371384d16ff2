package registry

import (
	"math"
	"slices"
)

// reservationsMax bounds the reservations of requests that never finish. A node makes one change at
// a time, and a request whose reservation was dropped makes another.
const reservationsMax = 32

// reservation sets an ID aside for one schema. It is committed before the schema is appended.
//
// Without it, a deposed leader could hold an uncommitted schema whose ID the next leader gave to
// another. A disaster recovery from that disk commits its whole log, and would change the meaning
// of the ID. Such a recovery can commit a reservation too, but it also changes the origin, which
// cancels all reservations.
type reservation struct {
	ID   int32  `json:"id"`
	GUID string `json:"guid"`
}

// IsReservation reports whether c only reserves an ID. The request is then not finished: the caller
// must append c, and then decide again.
func (c Change) IsReservation() bool { return c.reservation != nil }

func (s *State) reservations(w Writer) []reservation {
	if s.marker.Origin != w.Origin {
		return nil
	}
	return s.marker.Reservations
}

// reservationsAfter returns the reservations that remain once c is stored.
func (s *State) reservationsAfter(c Change, w Writer) []reservation {
	if c.importedID > 0 { // the other registry may have used a reserved ID
		return nil
	}

	remaining := withoutID(s.reservations(w), c.assignedID)
	if c.IsReservation() {
		remaining = append(remaining, *c.reservation)
	}
	return remaining[max(0, len(remaining)-reservationsMax):]
}

func withoutID(all []reservation, id int) []reservation {
	return slices.DeleteFunc(slices.Clone(all), func(r reservation) bool { return int(r.ID) == id })
}

// assignNewID gives c its reserved ID, or else the next one. It returns a reservation if that must be
// committed first.
func (c *candidate) assignNewID(w Writer) (*reservation, error) {
	guid := c.deriveGUID()
	for _, r := range c.state.reservations(w) {
		if r.GUID == guid && r.ID > 0 {
			c.ID = int(r.ID)
			return nil, nil
		}
	}

	last := c.state.lastUsedID(w)
	if last >= math.MaxInt32 {
		return nil, Errorf(NotPermitted, "the registry has reached the highest schema ID, %d", last)
	}

	c.ID = int(last) + 1
	if w.HasEarlierReleases { // every change on such a node would drop the reservation, and starve this one
		return nil, nil
	}
	return &reservation{ID: int32(c.ID), GUID: guid}, nil
}

// reserveForImport returns a reservation if another subject could still get the ID. The import's
// skip then takes the ID out of use, so the reservation itself is not stored.
func (s *State) reserveForImport(id int32, w Writer) *reservation {
	isReserved := slices.ContainsFunc(s.reservations(w), func(r reservation) bool { return r.ID == id })
	if w.HasEarlierReleases || int(id) <= s.highestID && !isReserved {
		return nil
	}
	return &reservation{ID: id}
}
