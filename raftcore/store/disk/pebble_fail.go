package disk

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Pebble v2.1.7 cannot return an error for a failed write or fsync of its WAL. It either calls
// Logger.Fatalf and then returns nil (db.go:882), or panics with a mutex held. During WAL rotation,
// the panic unlocks an unlocked mutex, which kills the process without reporting the cause.
//
// This package therefore never passes such an error to Pebble. The goroutine that hits the error
// records it, wakes all waiting callers and blocks forever, in the file system wrapper or in
// Fatalf. Pebble's locks stay held, nothing more reaches the disk, and nothing is acknowledged.

// MarkFailed records the first failure, wakes waiting callers and calls OnFatal. It returns the
// first recorded failure.
func (k *pebbleKV) markFailed(format string, args ...any) error {
	err := fmt.Errorf("%w: %w", store.ErrFailed, markIfCorrupt(fmt.Errorf(format, args...)))
	if k.failure.CompareAndSwap(nil, &err) {
		close(k.failedCh)
		k.stopReclaimer()
		if k.openCompleted.Load() && k.onFatal != nil {
			k.onFatal(err)
		}
	}
	return k.failureErr()
}

func (k *pebbleKV) failureErr() error {
	if err := k.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// failAndBlockForever records a failure and never returns.
func (k *pebbleKV) failAndBlockForever(format string, args ...any) {
	_ = k.markFailed(format, args...) // the result can be ignored, because MarkFailed records the error
	select {}
}

// handleBackgroundError records a failed flush or compaction and exits the calling goroutine.
// Otherwise Pebble would retry the job immediately and forever. Exiting releases the goroutine's
// locks, so readers can still close their views.
func (k *pebbleKV) handleBackgroundError(err error) {
	// The result can be ignored, because MarkFailed records the error.
	_ = k.markFailed("a background flush or compaction of the key-value database failed: %w", err)
	runtime.Goexit()
}

// runOnWriterGoroutine runs f on the store's writer goroutine and waits for the result. A failed
// disk write blocks the goroutine inside Pebble forever. Because that is not the caller's
// goroutine, the caller can still return an error.
func (k *pebbleKV) runOnWriterGoroutine(f func() error) error {
	done := make(chan error, 1)
	run := func() {
		defer func() {
			if reason := recover(); reason != nil {
				done <- k.markFailed("panic in a Pebble call: %v\n%s", reason, debug.Stack())
			}
		}()
		done <- f()
	}

	select {
	case k.writerGoroutineTasks <- run:
	case <-k.failedCh:
		return k.failureErr()
	}

	select {
	case err := <-done:
		return cmp.Or(k.failureErr(), err)
	case <-k.failedCh:
		return k.failureErr()
	}
}

func (k *pebbleKV) runWriterLoop() {
	for f := range k.writerGoroutineTasks {
		f()
	}
}

// Infof implements pebble.Logger. It discards the messages, which are not useful to operators.
func (k *pebbleKV) Infof(string, ...any) {}

// Errorf implements pebble.Logger.
func (k *pebbleKV) Errorf(format string, args ...any) {
	if k.logf != nil {
		k.logf(format, args...)
	}
}

// Fatalf implements pebble.Logger. Pebble relies on it never returning.
func (k *pebbleKV) Fatalf(format string, args ...any) { k.failAndBlockForever(format, args...) }

// classifyOpenError maps an error from opening Pebble to ErrLocked, ErrForeignDirectory or
// ErrDamaged. Pebble has no sentinel errors for most of these cases, so the function matches on
// message text. Tests check that the text still matches.
func classifyOpenError(err error) error {
	var path *fs.PathError
	held := portable.IsLockHeld(err) || strings.Contains(err.Error(), "lock held by current process")
	switch {
	case held && !errors.As(err, &path):
		// A PathError is excluded because it means that the LOCK file could not be created, not
		// that another process holds it.
		return fmt.Errorf("%w: %w", store.ErrLocked, err)
	case strings.Contains(err.Error(), "comparer name from"):
		return fmt.Errorf("%w: %w", store.ErrForeignDirectory, err)
	case errors.Is(err, pebble.ErrDBNotPristine):
		return fmt.Errorf("%w: the file marker.format-version.* is missing: %w", store.ErrDamaged, err)
	case pebble.IsCorruptionError(err) || isManifestMismatch(err):
		return fmt.Errorf("%w: %w", store.ErrDamaged, err)
	}
	return err
}

// isManifestMismatch reports whether a table that the manifest lists is missing or has another size.
// Pebble takes a corrupt record for the end of the manifest, which then lists deleted tables.
func isManifestMismatch(err error) bool {
	return strings.Contains(err.Error(), "unknown to the objstorage provider") ||
		strings.Contains(err.Error(), "object size mismatch")
}

// markIfCorrupt wraps err in a CorruptFileError if Pebble reports corruption with it.
func markIfCorrupt(err error) error {
	if err == nil || !pebble.IsCorruptionError(err) {
		return err
	}
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
		return &store.CorruptFileError{File: info.Path, Err: err}
	}
	return &store.CorruptFileError{File: "store", Err: err}
}
