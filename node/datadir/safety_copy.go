package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/multiraftd/multiraftd/internal/portable"
)

// safetyCopyPrefix precedes the recovery number in the name of a copy. Copies are inside the data
// directory, so that they can use hard links.
const safetyCopyPrefix = "before-recovery-"

// The markers are hidden files, so that "mv COPY/* DIR" leaves them behind.
const (
	applyingMarker = ".applying"
	startedMarker  = ".started"
)

// SafetyCopy is the path of the copy of the data that precedes a disaster recovery. It may not exist.
//
// The copy also records the recovery's progress. The store cannot, because undoing a recovery replaces
// the store.
type SafetyCopy string

// SafetyCopyOf returns the copy that precedes the recovery with the given number.
func SafetyCopyOf(dataDir, number string) SafetyCopy {
	return SafetyCopy(filepath.Join(dataDir, safetyCopyPrefix+number))
}

// BeginApply records that the recovery is about to change the store.
func (d SafetyCopy) BeginApply() error { return d.create(applyingMarker) }

// EndApply records that the recovery is complete.
func (d SafetyCopy) EndApply() error {
	return errors.Join(os.Remove(d.path(applyingMarker)), portable.SyncDir(string(d)))
}

// IsInterrupted reports whether the recovery has begun, but neither has it ended nor has the node started since.
func (d SafetyCopy) IsInterrupted() (bool, error) {
	isApplying, err := d.has(applyingMarker)
	if !isApplying {
		return false, err
	}

	isStarted, err := d.has(startedMarker)
	return !isStarted, err
}

// MarkStarted records that the node has started after the recovery. It does nothing if the copy was deleted.
func (d SafetyCopy) MarkStarted() error {
	if err := d.create(startedMarker); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// RemoveEmptied deletes a copy whose data has been moved away. It fails if any data remains.
func (d SafetyCopy) RemoveEmptied() error {
	for _, path := range []string{d.path(applyingMarker), d.path(startedMarker), string(d)} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("replace the incomplete copy of an earlier recovery: %w", err)
		}
	}
	return nil
}

// HighestStartedRecovery returns the highest recovery count with which the node is known to have started, or 0.
func HighestStartedRecovery(dataDir string) (highest uint64, err error) {
	entries, err := os.ReadDir(dataDir)
	if err != nil {
		return 0, err
	}

	for _, e := range entries {
		var count uint32
		if _, err := fmt.Sscanf(e.Name(), safetyCopyPrefix+"%d-", &count); err != nil || !e.IsDir() {
			continue // not a copy
		}

		if isStarted, err := SafetyCopy(filepath.Join(dataDir, e.Name())).has(startedMarker); err != nil {
			return 0, err
		} else if isStarted {
			highest = max(highest, uint64(count))
		}
	}
	return highest, nil
}

func (d SafetyCopy) path(marker string) string { return filepath.Join(string(d), marker) }

func (d SafetyCopy) create(marker string) error {
	if err := os.WriteFile(d.path(marker), nil, 0o600); err != nil {
		return err
	}
	return portable.SyncDir(string(d))
}

func (d SafetyCopy) has(marker string) (bool, error) {
	_, err := os.Stat(d.path(marker))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
