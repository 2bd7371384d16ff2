package disk

import (
	"github.com/multiraftd/multiraftd/raftcore/store/disk/internal/dircheck"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// newSyncedPositionTask only logs a failure, because no write depends on the file.
func (p *journaledPebble) newSyncedPositionTask() func() error {
	var recorded journal.Position
	isFailing := false
	return func() error {
		if err := p.FailureErr(); err != nil {
			return err
		}

		synced := p.Journal().SyncedPosition()
		if synced == recorded {
			return nil
		}

		err := dircheck.WriteSyncedPosition(p.options.dirs(), synced)
		if err == nil {
			recorded = synced
		} else if !isFailing {
			p.logf("cannot record how far the journal is fsynced, and will retry: %v", err)
		}
		isFailing = err != nil
		return nil
	}
}
