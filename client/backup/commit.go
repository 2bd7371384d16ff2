package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
)

// commitOutcome is what a run knows about the write of its manifest.
type commitOutcome int

const (
	// commitRefused means that the manifest is not stored and never will be. It is the only outcome
	// after which a run may remove its files.
	commitRefused commitOutcome = iota
	// commitUnknown means that the manifest may be stored, now or later. An object store can apply a
	// write after its client has given up.
	commitUnknown
	// commitVisible means that the manifest is stored, but perhaps not durably.
	commitVisible
	commitDone
)

// commitManifest stores content, the encoded form of m, as manifest.json.
func (t *backupDestination) commitManifest(ctx context.Context, m *Manifest, content []byte) (commitOutcome, error) {
	if err := t.checkManifestUnchanged(ctx); err != nil {
		return commitRefused, err
	}

	var err error
	swapper, isSwapper := t.Place.(Swapper)
	if isSwapper {
		err = swapper.Swap(ctx, manifestName, t.oldManifestBytes, content)
	} else {
		err = t.Put(ctx, manifestName, bytes.NewReader(content))
	}
	if err == nil {
		return commitDone, nil
	}

	isStored, readErr := t.isManifestStored(ctx, m)
	switch {
	case isStored && isSwapper: // only the response was lost
		return commitDone, nil
	case isStored:
		return commitVisible, err
	case readErr == nil && t.isLocked(): // a write to a directory has ended when Put returns
		return commitRefused, err
	}
	return commitUnknown, err
}

// checkManifestUnchanged returns ErrChanged if the stored manifest has changed since this backup
// started.
func (t *backupDestination) checkManifestUnchanged(ctx context.Context) error {
	now, err := readManifestBytes(ctx, t.Place)
	if errors.Is(err, ErrNoManifest) {
		now, err = nil, nil
	}
	if err == nil && !bytes.Equal(now, t.oldManifestBytes) {
		err = ErrChanged
	}
	return err
}

// isManifestStored reports whether the stored manifest is m, or that of a later run which has continued
// m. Such a run lists the index of m as unused.
func (t *backupDestination) isManifestStored(ctx context.Context, m *Manifest) (bool, error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()

	stored, err := readManifest(ctx, t.Place)
	switch {
	case errors.Is(err, ErrNoManifest):
		return false, nil
	case err != nil:
		return false, err
	case stored.Checksum == m.Checksum:
		return true, nil
	}

	err = stored.loadIndex(ctx, t.Place)
	return slices.ContainsFunc(stored.Unused, func(u Unused) bool { return u.File == m.index.File }), err
}

// cleanUpAfter removes the files of a failed run if that is safe, and adds the state of the backup
// location to the run's error.
func (t *backupDestination) cleanUpAfter(ctx context.Context, outcome commitOutcome, err error) error {
	switch {
	case outcome == commitVisible:
		return fmt.Errorf("backup: all data was copied to %s, but the new manifest may not have been stored durably "+
			"and could be lost in a crash: %w", t.displayName, err)
	case outcome == commitUnknown && errors.Is(err, ErrChanged):
		return fmt.Errorf("%w; that backup is intact, and a later run removes the files of this run", err)
	case outcome == commitUnknown:
		return fmt.Errorf("%w; it is not known whether %s has stored this run's manifest or still will. The backup is "+
			"intact either way, and a later run removes any unused files", err, t.displayName)
	}

	// An upload can arrive after its removal. Without the marker, later runs would refuse the location.
	keepsMarker := t.oldManifestBytes == nil && !t.isLocked() && t.hasStartedUploads()
	removeErr := t.removeCreatedFiles(ctx, func(name string) bool {
		return name != unfinishedBackupFileName || !keepsMarker
	})

	switch {
	case removeErr != nil:
		return fmt.Errorf("%w; any earlier backup in %s is intact, and a later run removes the files that this run "+
			"could not remove: %v", err, t.displayName, removeErr)
	case keepsMarker:
		return fmt.Errorf("%w; the backup location %s is unchanged, except for the marker file %q",
			err, t.displayName, unfinishedBackupFileName)
	}
	return fmt.Errorf("%w; the backup location %s is unchanged", err, t.displayName)
}

func (t *backupDestination) hasStartedUploads() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.hasUploads
}
