package disk

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// ErrLostTail accompanies ErrDamaged if the journal ends before the position up to which it was fsynced.
// PebbleOptions.AcceptLostTail opens such a store with the writes that remain.
var ErrLostTail = journal.ErrLostTail

// lostTailMarker preserves the evidence of a lost tail, which opening the journal erases. Without it, a node
// could start after an interrupted disaster recovery.
const lostTailMarker = "lost-tail"

// requiredJournalEnd returns the position that the journal must reach, or 0 if there is none.
func requiredJournalEnd(o PebbleOptions) (journal.Position, error) {
	if o.AcceptLostTail {
		return 0, errors.Join(createMarker(o.FS, o.Dir, lostTailMarker, ""), syncDir(o.FS, o.Dir))
	}

	markers, err := listMarkers(o.FS, o.Dir, lostTailMarker)
	if err != nil {
		return 0, err
	}
	if len(markers) > 0 {
		return 0, fmt.Errorf("%w: %w, and a disaster recovery was interrupted", store.ErrDamaged, ErrLostTail)
	}
	return readSyncedPosition(o)
}

// ClearLostTail lets the store in o.Dir open normally again. Call it once a disaster recovery is durable.
func ClearLostTail(o PebbleOptions) error {
	o.setDefaults()
	return errors.Join(removeMarkers(o.FS, o.Dir, lostTailMarker), syncDir(o.FS, o.Dir))
}
