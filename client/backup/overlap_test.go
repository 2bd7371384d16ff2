package backup

import (
	"bytes"
	"context"
	"errors"
	"io"
	"sync"
	"testing"
	"time"
)

// concurrentBackupLocation is a fake backup location that simulates two concurrent backups. Just
// before one backup writes its manifest, the location runs a second backup to completion.
type concurrentBackupLocation struct {
	*inMemoryBackupLocation
	runOtherBackup func()
}

func (o *concurrentBackupLocation) Put(ctx context.Context, name string, content io.Reader) error {
	if name == manifestName {
		o.runOtherBackup()
	}
	return o.inMemoryBackupLocation.Put(ctx, name, content)
}

func (o *concurrentBackupLocation) Swap(ctx context.Context, name string, old, content []byte) error {
	o.runOtherBackup()
	if !bytes.Equal(o.cloneFiles()[name], old) {
		return ErrChanged
	}
	return o.inMemoryBackupLocation.Put(ctx, name, bytes.NewReader(content))
}

// TestOneOfTwoConcurrentBackupsFails runs two backups to one object store at the same time. One
// must fail, and the other must be complete.
func TestOneOfTwoConcurrentBackupsFails(t *testing.T) {
	for name, c := range map[string]struct {
		existing bool
		keep     int
	}{"incremental": {true, 0}, "first": {false, 0}, "first with points": {false, 3}, "with points": {true, 3}} {
		t.Run(name, func(t *testing.T) {
			r := newFixtureWithRecords(t)
			store := newInMemoryBackupLocation()
			run := func(p Place) error {
				_, err := Backup(r.ctx(), r.client, Options{
					Place:       p,
					Incremental: true,
					Keep:        c.keep,
					Timeout:     10 * time.Second,
				})
				return err
			}

			if c.existing {
				r.must(run(store))
				r.appendBatches("a", 0, 2)
			}

			wantError(t, run(&concurrentBackupLocation{store, sync.OnceFunc(func() { r.must(run(store)) })}),
				ErrChanged)
			mustVerifyLocation(t, store)
			restored := newFixture(t)
			restored.restoreFrom(store, time.Time{})
			restored.wantSameRecords("a", 0, r, "a")
		})
	}
}

// TestFailedBackupKeepsOtherBackupsFiles starts a second backup, which fails, while the first
// backup to a location is still running. The failed backup's cleanup must not remove the files of
// the running one.
func TestFailedBackupKeepsOtherBackupsFiles(t *testing.T) {
	r := newFixtureWithRecords(t)
	store := newInMemoryBackupLocation()
	other := func() {
		_, err := Backup(r.ctx(), r.client, Options{
			Place:   store,
			Keep:    3,
			Topics:  []string{"missing"},
			Timeout: 10 * time.Second,
		})
		if err == nil || errors.Is(err, ErrNotEmpty) {
			t.Errorf("concurrent Backup(missing topic) = %v, want an error other than ErrNotEmpty", err)
		}
	}

	r.backupWithRestorePoints(&concurrentBackupLocation{store, sync.OnceFunc(other)}, 3)
	mustVerifyLocation(t, store)
}
