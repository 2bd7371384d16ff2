package lineage

import "bytes"

// IDBytes is the length of Start.ID, the random ID of one node startup. EarlierMax limits the
// length of Start.Earlier.
const (
	IDBytes    = 16
	EarlierMax = 64 // number of earlier start IDs that a node remembers
)

// Start identifies one startup of a node on its data directory. It also lists the IDs of the
// earlier startups.
type Start struct {
	Number uint64 // 1 for the node's first startup; 0 means never started
	ID     []byte // random ID of this startup; empty if unknown
	// Earlier holds the known IDs of the previous startups, newest first: Number-1, Number-2 and so
	// on. It has at most EarlierMax elements.
	Earlier [][]byte
}

// Next returns the startup that follows s, with the given random ID.
func (s Start) Next(id []byte) Start {
	next := Start{Number: s.Number + 1, ID: id}
	if len(s.ID) > 0 { // without s's ID, the IDs of earlier startups cannot be listed either
		next.Earlier = append([][]byte{s.ID}, s.Earlier[:min(len(s.Earlier), EarlierMax-1)]...)
	}
	return next
}

// ForkedFrom reports whether s and known come from two copies of one data directory that have
// diverged. That is the case if s, or an earlier startup that s lists, has the same number as known
// but a different ID. It returns false if either ID is unavailable.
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

// Follows reports whether s is the same startup as known, or a later startup on the same data
// directory. It also returns true if the check is impossible, because known has no ID or is more
// than EarlierMax startups older.
//
// Apart from those cases, a later s that lists no earlier IDs fails the check. Use Follows only for
// a node that is certain to record start IDs, such as a node that reported known.ID itself.
func (s Start) Follows(known Start) bool {
	if len(known.ID) == 0 || s.Number > known.Number+EarlierMax {
		return true
	}
	return s.Number >= known.Number && s.Number-known.Number <= uint64(len(s.Earlier)) && !s.ForkedFrom(known) && (s.Number > known.Number || len(s.ID) > 0)
}

// Valid reports whether all IDs have the right length and Earlier is within EarlierMax. The ID
// field may be empty.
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
