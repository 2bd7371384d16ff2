package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/internal/objstore"
)

const (
	// unfinishedBackupFileName is the name of a file that exists while the first backup to a
	// location is in progress. If a location has this file but no manifest, its backup files are
	// incomplete and may be removed.
	unfinishedBackupFileName = "unfinished"
	// cleanupTimeout limits the cleanup after a failed or canceled backup.
	cleanupTimeout = 10 * time.Second
	// unusedFileGracePeriod is how long a backup file is kept after the manifest stops listing it.
	// A restore that has read an older manifest may still need the file.
	unusedFileGracePeriod = 24 * time.Hour
)

// backupDestination is the backup location that one run of Backup writes to. It is safe for
// concurrent use.
type backupDestination struct {
	Place
	displayName      string // name of the location for messages
	progress         *Progress
	oldManifestBytes []byte // the existing manifest file; nil if there is none
	existingFiles    []File // the files that existed before this run
	unlock           func(complete bool) error

	mu           sync.Mutex
	createdFiles []string // files that this call to Backup created, oldest first
	hasUploads   bool     // whether the run has started to write any file besides the marker
}

// openBackupDestination opens a location for writing a backup. The location must be empty unless
// incremental is true. old is the manifest of the existing backup, or nil if there is none.
func openBackupDestination(
	ctx context.Context, p Place, incremental bool, progress *Progress,
) (t *backupDestination, old *Manifest, err error) {
	t = &backupDestination{
		Place:       p,
		displayName: p.String(),
		progress:    progress,
		unlock:      func(bool) error { return nil },
	}

	if g, ok := p.(lockableBackupLocation); ok {
		t.unlock, err = g.lock()
		if err != nil {
			return nil, nil, fmt.Errorf("backup: %s: %w", t.displayName, err)
		}
	}

	err = t.trackWriteIO(func() (err error) {
		old, err = t.loadExistingManifest(ctx, incremental)
		if err == nil && old == nil {
			// Register the "unfinished" marker file for removal in case this backup fails. Skip
			// that if a concurrent backup may need the same file, which is possible only in a
			// location that is not locked and already had files.
			if t.isLocked() || len(t.existingFiles) == 0 {
				t.trackCreatedFile(unfinishedBackupFileName)
			}

			err = t.Put(ctx, unfinishedBackupFileName,
				strings.NewReader("This file marks an unfinished first backup. "+
					"If no backup is running, you can delete this file and the partial backup.\n"))
		}
		return err
	})
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("backup: %s: %w", t.displayName, err), t.unlock(false))
	}
	return t, old, nil
}

// loadExistingManifest returns the manifest of the existing backup, or nil if the location has
// none.
func (t *backupDestination) loadExistingManifest(ctx context.Context, incremental bool) (old *Manifest, err error) {
	files, err := t.List(ctx)
	if err != nil || len(files) == 0 {
		return nil, err
	}

	t.existingFiles = files
	t.oldManifestBytes, err = readManifestBytes(ctx, t.Place)
	if err == nil {
		old, err = decodeManifest(t.oldManifestBytes)
	}
	if err == nil && incremental {
		err = old.loadIndex(ctx, t.Place)
		if errors.Is(err, ErrDamaged) {
			return nil, fmt.Errorf("%w; put that file back, or start a new backup in another location", err)
		}
	}

	switch {
	case errors.Is(err, ErrNoManifest) &&
		slices.ContainsFunc(files, func(f File) bool { return f.Name == unfinishedBackupFileName }):
		return nil, t.clearUnfinishedBackup(ctx, files)
	case errors.Is(err, ErrNoManifest):
		return nil, &nonEmptyLocationError{files}
	case incremental:
		return old, err
	case err == nil:
		return nil, fmt.Errorf("%w: found a backup made at %s; use --incremental to add to that backup",
			ErrNotEmpty, old.Ended.Format("2006-01-02 15:04:05Z07:00"))
	}

	return nil, errors.Join(ErrNotEmpty, err)
}

// isLocked reports whether the location is locked against concurrent backups. Only a local
// directory can be locked.
func (t *backupDestination) isLocked() bool {
	_, ok := t.Place.(lockableBackupLocation)
	return ok
}

// clearUnfinishedBackup removes the files that an interrupted first backup has left behind. It
// fails if the location contains unrelated files.
//
// If the location cannot be locked, as in an object store, the backup that wrote the files may
// still be running, so nothing is removed. A later backup removes the files once they are a day old
// (see orphanedFiles).
func (t *backupDestination) clearUnfinishedBackup(ctx context.Context, files []File) error {
	for _, f := range files {
		if !isBackupFile(f.Name) {
			return fmt.Errorf("%w: found an unfinished backup and the unrelated file %.100q; choose another location",
				ErrNotEmpty, f.Name)
		}
	}

	for _, f := range files {
		if t.isLocked() && f.Name != unfinishedBackupFileName {
			// Remove every file except the "unfinished" marker file, which must exist until the
			// first backup is complete.
			if err := t.Remove(ctx, f.Name); err != nil {
				return err
			}
		}
	}

	return nil
}

// isBackupFile reports whether name is the name of a file that a backup writes.
func isBackupFile(name string) bool {
	name = strings.TrimSuffix(name, objstore.PartialSuffix)
	return name == unfinishedBackupFileName || name == manifestName || segmentPathPattern.MatchString(name) ||
		historyNamePattern.MatchString(name) || stateNamePattern.MatchString(name)
}

// orphanedFiles returns the files that interrupted backups have left behind: backup files that
// manifest m does not list. It omits recent files, because a concurrent backup may still be using
// them.
func (t *backupDestination) orphanedFiles(m *Manifest) (all []string) {
	known := m.listedFiles()
	known[manifestName], known[historyName(m)] = true, true

	for _, f := range t.existingFiles {
		if isBackupFile(f.Name) && !known[f.Name] &&
			(f.Name == unfinishedBackupFileName || m.Ended.Sub(f.Modified) >= unusedFileGracePeriod) {
			all = append(all, f.Name)
		}
	}

	return all
}

// uploadAborter is a [Place] in which a killed run can leave uploads that List does not show.
type uploadAborter interface {
	AbortUploads(ctx context.Context, isAbandoned func(File) bool) error
}

// abortAbandonedUploads spares recent uploads, because they may belong to a concurrent backup.
func (t *backupDestination) abortAbandonedUploads(ctx context.Context) error {
	aborter, ok := t.Place.(uploadAborter)
	if !ok {
		return nil
	}

	return aborter.AbortUploads(ctx, func(f File) bool {
		return isBackupFile(f.Name) && time.Since(f.Modified) >= unusedFileGracePeriod
	})
}

// listedFiles returns the names of all files that m lists, including the unused ones.
func (m *Manifest) listedFiles() map[string]bool {
	listed := map[string]bool{}
	for name := range m.neededFiles() { // the order does not matter
		listed[name] = true
	}
	for _, u := range m.Unused {
		listed[u.File] = true
	}
	return listed
}

// trackWriteIO runs f, which writes to the backup location. While f runs, t.progress counts it as a
// wait for the local disk or for an object store. The two are counted separately because only a
// long wait for an object store causes ErrStalled.
func (t *backupDestination) trackWriteIO(f func() error) error {
	if t.isLocked() {
		return t.progress.trackDiskIO(f)
	}
	return t.progress.trackObjectStoreIO(f)
}

// trackCreatedFile records that this backup created a file, so that the file can be removed if the
// backup fails.
func (t *backupDestination) trackCreatedFile(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.createdFiles = append(t.createdFiles, name)
	t.hasUploads = t.hasUploads || name != unfinishedBackupFileName
}

// removeUnlistedNewSegments removes the segment files that this backup created for a topic. It
// keeps the files that are listed in the topic's Partitions.
func (t *backupDestination) removeUnlistedNewSegments(ctx context.Context, topic *Topic) error {
	has := map[string]bool{}
	for i := range topic.Partitions {
		for _, s := range topic.Partitions[i].Segments {
			has[s.File] = true
		}
	}

	return t.removeCreatedFiles(ctx, func(name string) bool {
		return strings.HasPrefix(name, topicDir(topic.ID)+"/") && !has[name]
	})
}

// removeCreatedFiles removes each file that this backup created and for which match returns true,
// newest first. It does so even if ctx has ended.
func (t *backupDestination) removeCreatedFiles(ctx context.Context, match func(name string) bool) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()

	t.mu.Lock()
	defer t.mu.Unlock()

	var errs []error
	for _, name := range slices.Backward(t.createdFiles) {
		if match(name) && ctx.Err() == nil {
			errs = append(errs, t.Remove(ctx, name))
		}
	}

	t.createdFiles = slices.DeleteFunc(t.createdFiles, match)
	return errors.Join(append(errs, ctx.Err())...)
}

// fileUpload is a writer that streams the content of one backup file to Place.Put.
type fileUpload struct {
	*io.PipeWriter
	result chan error
}

func (t *backupDestination) startUpload(ctx context.Context, name string) *fileUpload {
	t.trackCreatedFile(name)
	return t.startUntrackedUpload(ctx, name)
}

// startUntrackedUpload starts the upload of a file that stays if the backup fails, unless the
// caller passes its name to trackCreatedFile.
func (t *backupDestination) startUntrackedUpload(ctx context.Context, name string) *fileUpload {
	from, to := io.Pipe()
	u := &fileUpload{to, make(chan error, 1)}
	go func() {
		err := t.Put(ctx, name, from)
		// If Put failed, make further writes to the pipe return its error.
		from.CloseWithError(errors.Join(err, io.ErrClosedPipe))
		u.result <- err
	}()
	return u
}

// finish ends the upload and waits until the file is durable. A non-nil cause aborts the upload
// instead.
func (u *fileUpload) finish(cause error) error {
	u.CloseWithError(cause)
	return <-u.result
}
