package disk

import (
	"github.com/multiraftd/multiraftd/raftcore/store/disk/internal/dircheck"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// ErrLostTail accompanies ErrDamaged if the journal ends before the position up to which it was fsynced.
// PebbleOptions.AcceptLostTail opens such a store with the writes that remain.
var ErrLostTail = journal.ErrLostTail

// ClearLostTail lets the store in o.Dir open normally again. Call it once a disaster recovery is durable.
func ClearLostTail(o PebbleOptions) error {
	o.setDefaults()
	return dircheck.RemoveLostTailMarker(o.dirs())
}
