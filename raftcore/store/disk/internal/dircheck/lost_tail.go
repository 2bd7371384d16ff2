package dircheck

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// lostTailMarker preserves the evidence of a lost tail, which opening the journal erases. Without it, a node
// could start after an interrupted disaster recovery.
const lostTailMarker = "lost-tail"

// RequiredJournalEnd returns the position that the journal must reach, or 0 if there is none.
func RequiredJournalEnd(o Dirs, acceptLostTail bool) (journal.Position, error) {
	if acceptLostTail {
		return 0, errors.Join(createMarker(o.FS, o.Dir, lostTailMarker, ""), SyncDir(o.FS, o.Dir))
	}

	markers, err := listMarkers(o.FS, o.Dir, lostTailMarker)
	if err != nil {
		return 0, err
	}
	if len(markers) > 0 {
		return 0, fmt.Errorf("%w: %w, and a disaster recovery was interrupted", store.ErrDamaged, journal.ErrLostTail)
	}
	return readSyncedPosition(o)
}

// RemoveLostTailMarker ends the effect of acceptLostTail.
func RemoveLostTailMarker(o Dirs) error {
	return errors.Join(removeMarkers(o.FS, o.Dir, lostTailMarker), SyncDir(o.FS, o.Dir))
}
