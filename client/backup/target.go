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
	// unfinishedName is a file that is there while the first backup of a place is made: what else is there then may be removed.
	unfinishedName = "unfinished"
	// undoTimeout bounds how long removing what was written may take, when all else has ended.
	undoTimeout = 10 * time.Second
	// unusedFor is how long a file stays that no manifest names any more: somebody may be reading it.
	unusedFor = 24 * time.Hour
)

// target is a place that a backup is being written to, or added to. It is safe for concurrent use.
type target struct {
	Place
	path     string // for people
	progress *Progress
	old      []byte // the manifest that was there; nil = none
	files    []File // that were there
	ending   string // of the names of segments; "" = as earlier builds name them
	guard    func(complete bool) error

	mu      sync.Mutex
	created []string // by this run, in order
}

// openTarget takes an empty place, or with add one that holds a backup: old is its manifest.
func openTarget(ctx context.Context, p Place, add bool, progress *Progress) (t *target, old *Manifest, err error) {
	t = &target{Place: p, path: p.String(), progress: progress, guard: func(bool) error { return nil }}
	if g, ok := p.(guarded); ok {
		if t.guard, err = g.begin(); err != nil {
			return nil, nil, fmt.Errorf("backup: %s: %w", t.path, err)
		}
	}
	err = t.write(func() (err error) {
		if old, err = t.older(ctx, add); err == nil && old == nil {
			if t.exclusive() || len(t.files) == 0 { // otherwise it marks the files of another run
				t.note(unfinishedName)
			}
			err = t.Put(ctx, unfinishedName, strings.NewReader("This file marks an unfinished first backup. If no backup is running, you can delete this file and the partial backup.\n"))
		}
		return err
	})
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("backup: %s: %w", t.path, err), t.guard(false))
	}
	return t, old, nil
}

// older is the manifest of the backup that is there; nil in an empty place.
func (t *target) older(ctx context.Context, add bool) (old *Manifest, err error) {
	files, err := t.List(ctx)
	if err != nil || len(files) == 0 {
		return nil, err
	}
	t.files = files
	if t.old, err = manifestBytes(ctx, t.Place); err == nil {
		old, err = decodeManifest(t.old)
	}
	switch {
	case errors.Is(err, ErrNoManifest) && slices.ContainsFunc(files, func(f File) bool { return f.Name == unfinishedName }):
		return nil, t.clear(ctx, files)
	case add:
		return old, err
	case err == nil:
		return nil, fmt.Errorf("%w: found a backup made at %s; use --incremental to add to that backup", ErrNotEmpty, old.Ended.Format("2006-01-02 15:04:05Z07:00"))
	case errors.Is(err, ErrNoManifest):
		return nil, fmt.Errorf("%w and contains no complete backup; choose another location, or delete the files in this location", ErrNotEmpty)
	}
	return nil, errors.Join(ErrNotEmpty, err)
}

// exclusive reports whether the place keeps other runs out while this one writes.
func (t *target) exclusive() bool {
	_, ok := t.Place.(guarded)
	return ok
}

// clear removes the files of a first backup that was killed, and rejects a place with any other
// files. Without a lock that backup may still be running, so its files stay until they are strays.
func (t *target) clear(ctx context.Context, files []File) error {
	for _, f := range files {
		if !ours(f.Name) {
			return fmt.Errorf("%w: found an unfinished backup and the unrelated file %.100q; choose another location", ErrNotEmpty, f.Name)
		}
	}
	for _, f := range files {
		if t.exclusive() && f.Name != unfinishedName { // it goes last
			if err := t.Remove(ctx, f.Name); err != nil {
				return err
			}
		}
	}
	return nil
}

// ours says whether a file has a name that only backups give.
func ours(name string) bool {
	name = strings.TrimSuffix(name, partialEnding)
	return name == unfinishedName || name == manifestName || segmentPattern.MatchString(name)
}

// strays are files that killed runs have left, and that nobody can be writing any more.
func (t *target) strays(m *Manifest) (all []string) {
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
	for _, f := range t.files {
		if ours(f.Name) && !known[f.Name] && (f.Name == unfinishedName || m.Ended.Sub(f.Modified) >= unusedFor) {
			all = append(all, f.Name)
		}
	}
	return all
}

// apart has segments named so that no other run gives one the same name.
func (t *target) apart() error {
	id := make([]byte, endingBytes)
	if _, err := rand.Read(id); err != nil {
		return fmt.Errorf("backup: cannot generate a random suffix for segment file names: %w", err)
	}
	t.ending = hex.EncodeToString(id)
	return nil
}

// write runs f, which waits for the place.
func (t *target) write(f func() error) error {
	if t.exclusive() {
		return t.progress.onDisk(f)
	}
	return t.progress.atStore(f)
}

// note remembers that this run has created a file.
func (t *target) note(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.created = append(t.created, name)
}

// discard removes what this run has created.
func (t *target) discard(ctx context.Context) error {
	return t.removeThose(ctx, func(string) bool { return true })
}

// leave removes what this run has created of a topic, but for what the backup has of it.
func (t *target) leave(ctx context.Context, topic *Topic) error {
	has := map[string]bool{}
	for i := range topic.Partitions {
		for _, s := range topic.Partitions[i].Segments {
			has[s.File] = true
		}
	}
	return t.removeThose(ctx, func(name string) bool { return strings.HasPrefix(name, topicDir(topic.ID)+"/") && !has[name] })
}

// removeThose removes what this run has created, the last first, whether ctx has ended or not.
func (t *target) removeThose(ctx context.Context, which func(name string) bool) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	t.mu.Lock()
	defer t.mu.Unlock()
	var errs []error
	for _, name := range slices.Backward(t.created) {
		if which(name) && ctx.Err() == nil {
			errs = append(errs, t.Remove(ctx, name))
		}
	}
	t.created = slices.DeleteFunc(t.created, which)
	return errors.Join(append(errs, ctx.Err())...)
}

// commit makes m the manifest. installed says that it is in its place, or may be: then nothing that it names may be removed any more.
func (t *target) commit(ctx context.Context, m *Manifest) (installed bool, err error) {
	if err := m.check(); err != nil {
		return false, fmt.Errorf("the new manifest failed validation: %w", err)
	}
	b, err := m.encode()
	if err != nil {
		return false, err
	}
	if err := t.unchanged(ctx); err != nil {
		return false, err
	}
	if s, ok := t.Place.(Swapper); ok {
		err = s.Swap(ctx, manifestName, t.old, b)
	} else {
		err = t.Put(ctx, manifestName, bytes.NewReader(b))
	}
	if err != nil {
		return t.mayHave(ctx, b), err
	}
	return true, nil
}

// unchanged says whether the manifest is still the one that this run adds to.
func (t *target) unchanged(ctx context.Context) error {
	now, err := manifestBytes(ctx, t.Place)
	if errors.Is(err, ErrNoManifest) {
		now, err = nil, nil
	}
	if err == nil && !bytes.Equal(now, t.old) {
		err = ErrChanged
	}
	return err
}

// mayHave reports whether b may have been stored although storing it has failed. Another run may
// already have built on it, so any manifest that names a segment of this run counts.
func (t *target) mayHave(ctx context.Context, b []byte) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	now, err := manifestBytes(ctx, t.Place)
	if errors.Is(err, ErrNoManifest) {
		return false
	}
	return err != nil || bytes.Equal(now, b) || t.ending != "" && bytes.Contains(now, []byte("-"+t.ending+segmentEnding))
}

// upload is a file that is being written.
type upload struct {
	*io.PipeWriter
	ended chan error
}

func (t *target) create(ctx context.Context, name string) *upload {
	from, to := io.Pipe()
	u := &upload{to, make(chan error, 1)}
	t.note(name)
	go func() {
		err := t.Put(ctx, name, from)
		from.CloseWithError(errors.Join(err, io.ErrClosedPipe)) // who writes on hears why
		u.ended <- err
	}()
	return u
}

// finish waits until the file is there for good; with a reason why not, it is given up.
func (u *upload) finish(why error) error {
	u.CloseWithError(why)
	return <-u.ended
}
