package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// unfinishedName is the name of a marker file that exists while a location's first backup is
	// being written. If the marker is present without a manifest, the other backup files are
	// incomplete and may be removed.
	unfinishedName = "unfinished"
	// cleanupTimeout limits the cleanup after a failed or canceled backup.
	cleanupTimeout = 10 * time.Second
	// unusedGracePeriod is how long an unused file is kept, because a reader of an older manifest
	// may still need it.
	unusedGracePeriod = 24 * time.Hour
)

// destination is the backup location that one run of Backup writes to. It is safe for concurrent
// use.
type destination struct {
	Place
	path          string // name of the location for messages
	progress      *Progress
	oldManifest   []byte // the existing manifest file; nil if there is none
	existingFiles []File // the files that existed before this run
	segmentSuffix string // random suffix of this run's segment file names; "" for none
	unlock        func(complete bool) error

	mu           sync.Mutex
	createdFiles []string // files created by this run, in order
}

// openDestination opens a location for writing a backup. The location must be empty, unless add is
// true. old is the manifest of the existing backup, or nil if there is none.
func openDestination(ctx context.Context, p Place, add bool, progress *Progress) (t *destination, old *Manifest, err error) {
	t = &destination{Place: p, path: p.String(), progress: progress, unlock: func(bool) error { return nil }}
	if g, ok := p.(lockablePlace); ok {
		if t.unlock, err = g.lock(); err != nil {
			return nil, nil, fmt.Errorf("backup: %s: %w", t.path, err)
		}
	}
	err = t.runWrite(func() (err error) {
		if old, err = t.loadExisting(ctx, add); err == nil && old == nil {
			// Remove the marker file on failure only if no other run can be using it, that is, if
			// the location is locked or was empty.
			if t.isLocked() || len(t.existingFiles) == 0 {
				t.trackCreated(unfinishedName)
			}
			err = t.Put(ctx, unfinishedName, strings.NewReader("This file marks an unfinished first backup. If no backup is running, you can delete this file and the partial backup.\n"))
		}
		return err
	})
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("backup: %s: %w", t.path, err), t.unlock(false))
	}
	return t, old, nil
}

// loadExisting returns the manifest of the existing backup, or nil if the location has none.
func (t *destination) loadExisting(ctx context.Context, add bool) (old *Manifest, err error) {
	files, err := t.List(ctx)
	if err != nil || len(files) == 0 {
		return nil, err
	}
	t.existingFiles = files
	if t.oldManifest, err = readManifestBytes(ctx, t.Place); err == nil {
		old, err = decodeManifest(t.oldManifest)
	}
	switch {
	case errors.Is(err, ErrNoManifest) && slices.ContainsFunc(files, func(f File) bool { return f.Name == unfinishedName }):
		return nil, t.clearUnfinished(ctx, files)
	case add:
		return old, err
	case err == nil:
		return nil, fmt.Errorf("%w: found a backup made at %s; use --incremental to add to that backup", ErrNotEmpty, old.Ended.Format("2006-01-02 15:04:05Z07:00"))
	case errors.Is(err, ErrNoManifest):
		return nil, fmt.Errorf("%w and contains no complete backup; choose another location, or delete the files in this location", ErrNotEmpty)
	}
	return nil, errors.Join(ErrNotEmpty, err)
}

// isLocked reports whether the location is locked against other runs.
func (t *destination) isLocked() bool {
	_, ok := t.Place.(lockablePlace)
	return ok
}

// clearUnfinished removes the files of an interrupted first backup. It fails if the location
// contains unrelated files. In a location without a lock it removes nothing, because the other
// backup may still be running. Those files are removed later, by age (see orphanedFiles).
func (t *destination) clearUnfinished(ctx context.Context, files []File) error {
	for _, f := range files {
		if !isBackupFile(f.Name) {
			return fmt.Errorf("%w: found an unfinished backup and the unrelated file %.100q; choose another location", ErrNotEmpty, f.Name)
		}
	}
	for _, f := range files {
		if t.isLocked() && f.Name != unfinishedName { // the marker is removed last
			if err := t.Remove(ctx, f.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// isBackupFile reports whether name is the name of a file that a backup writes.
func isBackupFile(name string) bool {
	name = strings.TrimSuffix(name, partialSuffix)
	return name == unfinishedName || name == manifestName || segmentPattern.MatchString(name)
}

// orphanedFiles returns the files that interrupted runs left behind and that are too old to be
// still in use.
func (t *destination) orphanedFiles(m *Manifest) (all []string) {
	known := map[string]bool{manifestName: true}
	for i := range m.Topics {
		for _, p := range m.Topics[i].Partitions {
			for _, s := range p.Segments {
				known[s.File] = true
			}
		}
	}
	for _, u := range m.Unused {
		known[u.File] = true
	}
	for _, f := range t.existingFiles {
		if isBackupFile(f.Name) && !known[f.Name] && (f.Name == unfinishedName || m.Ended.Sub(f.Modified) >= unusedGracePeriod) {
			all = append(all, f.Name)
		}
	}
	return all
}

// useUniqueNames chooses a random suffix for segment names, so that they cannot collide with those
// of another run.
func (t *destination) useUniqueNames() error {
	id := make([]byte, segmentSuffixBytes)
	if _, err := rand.Read(id); err != nil {
		return fmt.Errorf("backup: cannot generate a random suffix for segment file names: %w", err)
	}
	t.segmentSuffix = hex.EncodeToString(id)
	return nil
}

// runWrite runs f, which writes to the backup location. It records for the watchdog whether f waits
// for the local disk or for an object store.
func (t *destination) runWrite(f func() error) error {
	if t.isLocked() {
		return t.progress.runDiskIO(f)
	}
	return t.progress.runObjectStoreIO(f)
}

// trackCreated records that this run created a file.
func (t *destination) trackCreated(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.createdFiles = append(t.createdFiles, name)
}

// removeAllCreated removes all files that this run created.
func (t *destination) removeAllCreated(ctx context.Context) error {
	return t.removeCreated(ctx, func(string) bool { return true })
}

// discardTopic removes the files that this run created for a topic, except those that its manifest
// entry lists.
func (t *destination) discardTopic(ctx context.Context, topic *Topic) error {
	has := map[string]bool{}
	for i := range topic.Partitions {
		for _, s := range topic.Partitions[i].Segments {
			has[s.File] = true
		}
	}
	return t.removeCreated(ctx, func(name string) bool { return strings.HasPrefix(name, topicDir(topic.ID)+"/") && !has[name] })
}

// removeCreated removes the matching files that this run created, newest first, even if ctx has
// ended.
func (t *destination) removeCreated(ctx context.Context, which func(name string) bool) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	t.mu.Lock()
	defer t.mu.Unlock()
	var errs []error
	for _, name := range slices.Backward(t.createdFiles) {
		if which(name) && ctx.Err() == nil {
			errs = append(errs, t.Remove(ctx, name))
		}
	}
	t.createdFiles = slices.DeleteFunc(t.createdFiles, which)
	return errors.Join(append(errs, ctx.Err())...)
}

// commitManifest stores m as the manifest. installed reports whether m was or may have been stored,
// in which case the files that it lists must not be removed.
func (t *destination) commitManifest(ctx context.Context, m *Manifest) (installed bool, err error) {
	if err := m.check(); err != nil {
		return false, fmt.Errorf("the new manifest failed validation: %w", err)
	}
	b, err := m.encode()
	if err != nil {
		return false, err
	}
	if err := t.checkUnchanged(ctx); err != nil {
		return false, err
	}
	if s, ok := t.Place.(Swapper); ok {
		err = s.Swap(ctx, manifestName, t.oldManifest, b)
	} else {
		err = t.Put(ctx, manifestName, bytes.NewReader(b))
	}
	if err != nil {
		return t.mayHaveStored(ctx, b), err
	}
	return true, nil
}

// checkUnchanged returns ErrChanged if the stored manifest has changed since this run started.
func (t *destination) checkUnchanged(ctx context.Context) error {
	now, err := readManifestBytes(ctx, t.Place)
	if errors.Is(err, ErrNoManifest) {
		now, err = nil, nil
	}
	if err == nil && !bytes.Equal(now, t.oldManifest) {
		err = ErrChanged
	}
	return err
}

// mayHaveStored reports whether manifest b may have been stored although its write returned an
// error. Another run may have extended that manifest since, so the result is also true if the
// stored manifest lists any segment of this run.
func (t *destination) mayHaveStored(ctx context.Context, b []byte) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	now, err := readManifestBytes(ctx, t.Place)
	if errors.Is(err, ErrNoManifest) {
		return false
	}
	return err != nil || bytes.Equal(now, b) || t.segmentSuffix != "" && bytes.Contains(now, []byte("-"+t.segmentSuffix+segmentExtension))
}

// upload is a file that is being streamed to Place.Put.
type upload struct {
	*io.PipeWriter
	result chan error
}

func (t *destination) startUpload(ctx context.Context, name string) *upload {
	from, to := io.Pipe()
	u := &upload{to, make(chan error, 1)}
	t.trackCreated(name)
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
func (u *upload) finish(cause error) error {
	u.CloseWithError(cause)
	return <-u.result
}
