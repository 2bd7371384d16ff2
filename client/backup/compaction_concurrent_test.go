package backup

import (
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// runWithInterruption runs operation, calls f in the middle of it, and returns operation's result.
// To pause operation until f returns, the fake cluster fails each call for which matches returns
// true. It fails them with fault, which must be retriable.
func (r *fixture) runWithInterruption(
	operation func() error, matches func(clienttest.Call) bool, fault clienttest.Fault, f func(),
) error {
	r.Helper()
	reached := make(chan struct{})
	result := make(chan error, 1)
	signalReached := sync.OnceFunc(func() { close(reached) })
	r.cluster.SetFault(func(c clienttest.Call) clienttest.Fault {
		if !matches(c) {
			return clienttest.None
		}
		signalReached()
		return fault
	})

	go func() { result <- operation() }()
	select {
	case err := <-result:
		r.Fatalf("the operation ended before it was interrupted: %v", err)
	case <-reached:
	}

	f()
	r.cluster.SetFault(nil)
	return <-result
}

// backUpWithInterruption runs a first backup to p. It pauses the backup after the first response
// with records, calls f, and lets the backup finish.
func (r *fixture) backUpWithInterruption(p Place, f func()) {
	r.Helper()
	// Count the fault function's calls: one when the stream opens, and one before each response.
	reads := 0
	r.must(r.runWithInterruption(func() error {
		_, err := Backup(r.ctx(), r.client, Options{Place: p, NoUsers: true})
		return err
	},
		func(clienttest.Call) bool {
			reads++
			return reads > 2
		}, clienttest.BreakBefore, f))
}

// oneMiBRecord is a "key=value" record so large that a read response holds nothing else.
var oneMiBRecord = "large=" + strings.Repeat("x", 1<<20)

func TestBackupKeepsKeysCompactedDuringCopy(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		from := newCompactedTopicFixture(t)
		to := newFixture(t)
		p := newInMemoryBackupLocation()
		from.appendKeyedRecords(oneMiBRecord, "a=0", "b=0")
		from.backUpWithInterruption(p, func() {
			from.appendKeyedRecords("c=0", "a=1")
			from.compact()
		})
		to.restoreFrom(p, time.Time{})
		to.wantSameRecords("c", 0, from, "c")
	})
}

func TestBackupRestartsIfTombstoneExpires(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		from := newCompactedTopicFixture(t)
		to := newFixture(t)
		p := newInMemoryBackupLocation()
		from.appendKeyedRecords("a=0 "+oneMiBRecord, "a large", "b=0")
		from.backUpWithInterruption(p, from.compactAndExpireTombstones)
		to.restoreFrom(p, time.Time{})
		to.wantKeyedRecords("c", "4:b=0")
		if len(p.files) != 3 { // the manifest, the index and the segment
			t.Errorf("files after the restarted backup = %v, want 3 files", slices.Sorted(maps.Keys(p.files)))
		}
	})
}
