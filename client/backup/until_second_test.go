package backup

import (
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// Three runs end in one second, in which all records but the first five were stored.
func TestRestoreToTimeWithinOneSecond(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		from := newFixture(t)
		p := newInMemoryBackupLocation()
		from.cluster.CreateTopic("a", 1)
		from.cluster.SetTime(time.Now())
		from.appendBatches("a", 0, 5)

		second := time.Now().Truncate(time.Second).Add(time.Second)
		testkit.AdvanceClock(t, time.Until(second))
		from.cluster.SetTime(second)

		recordsAt := map[time.Time]int{second: 5}
		for run := range 3 {
			testkit.AdvanceClock(t, 200*time.Millisecond)
			from.appendBatches("a", 0, 1)
			recordsAt[from.backupWithRestorePoints(p, 10).Manifest.Ended] = 6 + run
		}
		if len(recordsAt) != 4 {
			t.Fatalf("the times are %v, want a different one for each run", recordsAt)
		}

		for until, want := range recordsAt { // Map order does not matter.
			to := newFixture(t)
			to.restoreFrom(p, until)
			if got := len(to.storedRecords("a", 0)); got != want {
				t.Errorf("Restore(until %v) stored %d records, want %d", until, got, want)
			}
		}
	})
}
