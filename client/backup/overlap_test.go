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

// overlapped is a place in which another backup runs to its end just before a manifest is written.
type overlapped struct {
	*memory
	other func()
}

func (o *overlapped) Put(ctx context.Context, name string, content io.Reader) error {
	if name == manifestName {
		o.other()
	}
	return o.memory.Put(ctx, name, content)
}

func (o *overlapped) Swap(ctx context.Context, name string, old, content []byte) error {
	o.other()
	if !bytes.Equal(o.copy()[name], old) {
		return ErrChanged
	}
	return o.memory.Put(ctx, name, bytes.NewReader(content))
}

// Of two overlapping backups to an object store, one fails, and the other is complete.
func TestOverlappingBackups(t *testing.T) {
	for name, c := range map[string]struct {
		existing bool
		keep     int
	}{"incremental": {true, 0}, "first": {false, 0}, "first with points": {false, 3}, "with points": {true, 3}} {
		t.Run(name, func(t *testing.T) {
			r, store := filled(t), newMemory()
			run := func(p Place) error {
				_, err := Backup(r.ctx(), r.client, Options{Place: p, Incremental: true, Keep: c.keep, Timeout: 10 * time.Second})
				return err
			}
			if c.existing {
				r.must(run(store))
				r.append("a", 0, 2)
			}
			wantError(t, run(&overlapped{store, sync.OnceFunc(func() { r.must(run(store)) })}), ErrChanged)
			sound(t, store)
			restored := newRig(t)
			restored.restoreFrom(store, time.Time{})
			restored.wantSame("a", 0, r, "a")
		})
	}
}

// A run that starts and fails during a first backup must not remove that backup's files.
func TestFirstBackupSurvivesAnother(t *testing.T) {
	r, store := filled(t), newMemory()
	other := func() {
		_, err := Backup(r.ctx(), r.client, Options{Place: store, Keep: 3, Topics: []string{"missing"}, Timeout: 10 * time.Second})
		if err == nil || errors.Is(err, ErrNotEmpty) {
			t.Errorf("the other run: %v", err)
		}
	}
	r.keep(&overlapped{store, sync.OnceFunc(other)}, 3)
	sound(t, store)
}
