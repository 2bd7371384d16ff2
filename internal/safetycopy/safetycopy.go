package safetycopy

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/multiraftd/multiraftd/internal/portable"
)

// Prefix precedes the recovery number in the name of a copy. Copies are inside the data directory, so that they
// can use hard links.
const Prefix = "before-recovery-"

// The markers are hidden files, so that "mv COPY/* DIR" leaves them behind.
const (
	applyingMarker = ".applying"
	startedMarker  = ".started"
)

// Dir is the path of a copy, which may not exist.
type Dir string

// Of returns the copy that precedes the recovery with the given number.
func Of(dataDir, number string) Dir { return Dir(filepath.Join(dataDir, Prefix+number)) }

// BeginApply records that the recovery is about to change the store.
func (d Dir) BeginApply() error { return d.create(applyingMarker) }

// EndApply records that the recovery is complete.
func (d Dir) EndApply() error {
	return errors.Join(os.Remove(d.path(applyingMarker)), portable.SyncDir(string(d)))
}

// IsInterrupted reports whether the recovery has begun, but neither has it ended nor has the node started since.
func (d Dir) IsInterrupted() (bool, error) {
	isApplying, err := d.has(applyingMarker)
	if !isApplying {
		return false, err
	}

	isStarted, err := d.has(startedMarker)
	return !isStarted, err
}

// MarkStarted records that the node has started after the recovery. It does nothing if the copy was deleted.
func (d Dir) MarkStarted() error {
	if err := d.create(startedMarker); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// RemoveEmptied deletes a copy whose data has been moved away. It fails if any data remains.
func (d Dir) RemoveEmptied() error {
	for _, path := range []string{d.path(applyingMarker), d.path(startedMarker), string(d)} {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("replace the incomplete copy of an earlier recovery: %w", err)
		}
	}
	return nil
}

// HighestStartedCount returns the highest recovery count with which the node is known to have started, or 0.
func HighestStartedCount(dataDir string) (highest uint64, err error) {
	entries, err := os.ReadDir(dataDir)
	if err != nil {
		return 0, err
	}

	for _, e := range entries {
		var count uint32
		if _, err := fmt.Sscanf(e.Name(), Prefix+"%d-", &count); err != nil || !e.IsDir() {
			continue // not a copy
		}

		if isStarted, err := Dir(filepath.Join(dataDir, e.Name())).has(startedMarker); err != nil {
			return 0, err
		} else if isStarted {
			highest = max(highest, uint64(count))
		}
	}
	return highest, nil
}

func (d Dir) path(marker string) string { return filepath.Join(string(d), marker) }

func (d Dir) create(marker string) error {
	if err := os.WriteFile(d.path(marker), nil, 0o600); err != nil {
		return err
	}
	return portable.SyncDir(string(d))
}

func (d Dir) has(marker string) (bool, error) {
	_, err := os.Stat(d.path(marker))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}
