package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"

	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/internal/objstore"
)

// Errors returned by [Backup].
var (
	// ErrNotEmpty means that the backup location already contains files. Backup does not overwrite
	// them.
	ErrNotEmpty = errors.New("the backup location is not empty")
	// ErrOtherCluster means that the location holds a backup of a different cluster.
	ErrOtherCluster = errors.New("the backup belongs to another cluster")
	// ErrShorter means that the cluster has lost records that are in the backup, or may have lost
	// them in a disaster recovery.
	ErrShorter = errors.New("the cluster has lost records")
	// ErrChanged means that another process changed the backup while this backup was running.
	ErrChanged = objstore.ErrChanged
	// ErrRetired means that retention deleted records, or tombstones expired, before they were
	// backed up.
	ErrRetired = errors.New("retention deleted records before they were backed up")
	// ErrOpenTransaction is no longer returned, and remains for compatibility. Result.Holdback
	// reports the transactions that did not end within Options.Timeout.
	ErrOpenTransaction = errors.New("timed out waiting for an open transaction")
)

// Errors returned by [Verify] and [Restore].
var (
	// ErrNoManifest means that the location contains no backup, or only an unfinished first backup.
	ErrNoManifest = errors.New("no " + manifestName + " found: the location contains no complete backup")
	// ErrNewer means that the backup uses a newer format version than this build supports.
	ErrNewer = errors.New("the backup format is newer than this build supports")
	// ErrDamaged means that a file of the backup is missing, corrupt or modified.
	ErrDamaged = errors.New("the backup is corrupt")
)

// Errors returned by [Restore].
var (
	// ErrRefused means that something that belongs to the records cannot be copied. The message names the
	// flag of mrctl that gives it up, and each such flag has an option of the same name.
	ErrRefused = copyplan.ErrRefused
	// ErrOffsets means that the records cannot keep their original offsets. Typically the topic
	// exists with other start offsets. See RestoreOptions.Renumber.
	ErrOffsets = errors.New("the records cannot be restored at their original offsets")
	// ErrForeign means that a target topic contains records that did not come from the backup.
	ErrForeign = errors.New("the topic contains records that are not from the backup")
	// ErrTooEarly means that RestoreOptions.Until is before the oldest record of the selected topics.
	ErrTooEarly = errors.New("the backup has no records from before the requested time")
	// ErrCompacted means that a topic cannot be restored as it was at RestoreOptions.Until.
	// Compaction removed some of the needed records before they were backed up, and the backup has
	// no restore point (saved state of an earlier backup run) to use instead.
	ErrCompacted = errors.New("compaction removed records that are needed for the requested time")
)

// nonEmptyLocationError reports a location that contains files but no manifest. It matches both
// ErrNotEmpty and ErrNoManifest.
type nonEmptyLocationError struct{ files []File }

func (e *nonEmptyLocationError) Unwrap() []error { return []error{ErrNotEmpty, ErrNoManifest} }

func (e *nonEmptyLocationError) Error() string {
	const start = "the backup location is not empty and contains no complete backup"
	if i := slices.IndexFunc(e.files, func(f File) bool { return path.Base(f.Name) == manifestName }); i >= 0 {
		return fmt.Sprintf("%s, but its subdirectory %.200q may contain one; add that subdirectory to the location, "+
			"or choose a new or empty location", start, path.Dir(e.files[i].Name))
	}
	if i := slices.IndexFunc(e.files, func(f File) bool { return !isBackupFile(f.Name) }); i >= 0 {
		return fmt.Sprintf("%s: found the unrelated file %.200q; choose a new or empty directory or S3 prefix",
			start, e.files[i].Name)
	}

	return fmt.Sprintf("%s: found backup files without their %s; put that file back, or choose a new or empty location",
		start, manifestName)
}

// ErrStalled means that a backup or restore made no progress for twice its Timeout.
var ErrStalled = errors.New("the backup or restore made no progress")

func corruptBackupError(where, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %s", ErrDamaged, where, fmt.Sprintf(format, args...))
}

// IsNone reports whether err means that there is no backup: the backup location does not exist or
// has no manifest.
func IsNone(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrNoManifest)
}
