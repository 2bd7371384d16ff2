package lineage

import "bytes"

// IDBytes is the length of Start.ID, the random ID of one node startup. EarlierMax limits the
// length of Start.Earlier.
const (
	IDBytes    = 16
	EarlierMax = 64 // number of earlier startups whose random IDs a node remembers
)

// Start identifies one startup of a node by a counter and a random ID. It also lists the IDs of
// earlier startups on the same data directory, so that peers can detect a restored or cloned
// directory.
type Start struct {
	Number uint64 // 1 for the node's first startup; 0 means never started
	ID     []byte // random ID of this startup; empty if unknown
	// Earlier holds the known IDs of the previous startups, newest first. Earlier[0] is the ID of
	// startup Number-1, Earlier[1] that of startup Number-2, and so on. It has at most EarlierMax
	// elements.
	Earlier [][]byte
}

// Next returns the startup that follows s, with the given random ID.
func (s Start) Next(id []byte) Start {
	next := Start{Number: s.Number + 1, ID: id}
	if len(s.ID) > 0 { // Earlier has no holes, so it stays empty if the previous startup has no ID
		next.Earlier = append([][]byte{s.ID}, s.Earlier[:min(len(s.Earlier), EarlierMax-1)]...)
	}
	return next
}

// ForkedFrom reports whether the startups s and known ran on two diverged copies of one data
// directory. It looks up the ID that s has recorded for startup number known.Number, and returns
// true if that ID differs from known.ID. It returns false if either ID is unavailable.
func (s Start) ForkedFrom(known Start) bool {
	if len(known.ID) == 0 || s.Number < known.Number {
		return false
	}

	id := s.ID
	if back := s.Number - known.Number; back > uint64(len(s.Earlier)) {
		return false
	} else if back > 0 {
		id = s.Earlier[back-1]
	}
	return len(id) > 0 && !bytes.Equal(id, known.ID)
}

// Follows reports whether the startup s is the startup known itself, or a later one on the same
// data directory. It also returns true if it cannot check: when known has no ID, or is more than
// EarlierMax startups before s.
//
// If s is later but lists no earlier IDs, Follows otherwise returns false. So use it only for a
// node that is certain to record the IDs of its startups, such as the node that reported known.ID.
func (s Start) Follows(known Start) bool {
	if len(known.ID) == 0 || s.Number > known.Number+EarlierMax {
		return true
	}
	return s.Number >= known.Number && s.Number-known.Number <= uint64(len(s.Earlier)) && !s.ForkedFrom(known) &&
		(s.Number > known.Number || len(s.ID) > 0)
}

// Valid reports whether s is well formed: every ID has IDBytes bytes, and Earlier has at most
// EarlierMax elements. As an exception, s.ID may be empty.
func (s Start) Valid() bool {
	if len(s.Earlier) > EarlierMax || len(s.ID) != 0 && len(s.ID) != IDBytes {
		return false
	}

	for _, id := range s.Earlier {
		if len(id) != IDBytes {
			return false
		}
	}
	return true
}
