package backup

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

var baseTime = time.Date(2024, 12, 24, 9, 0, 0, 0, time.UTC)

// setLeaderClock sets the leaders' clock to the given number of minutes after baseTime.
func (r *fixture) setLeaderClock(minutes float64) time.Time {
	t := baseTime.Add(time.Duration(minutes * float64(time.Minute)))
	r.cluster.SetTime(t)
	return t
}

func TestRestoreToTimeOmitsLaterRecords(t *testing.T) {
	from := newFixture(t)
	from.cluster.CreateTopic("a", 2)
	for minute := range 60 {
		from.setLeaderClock(float64(minute))
		from.appendBatches("a", 0, 3)
		from.appendBatches("a", 1, minute%3+1)
	}

	p := newInMemoryBackupLocation()
	_, err := Backup(from.ctx(), from.client, Options{Place: p})
	from.must(err)
	for until, want := range map[string]int{
		"09:30:00": 90,
		"09:30:01": 93,
		"09:00:01": 3,
		"09:59:00": 177,
		"23:00:00": 180,
	} {
		to := newFixture(t)
		clock, err := time.Parse("15:04:05", until)
		to.must(err)
		_, notes := to.restoreFrom(p,
			time.Date(2024, 12, 24, clock.Hour(), clock.Minute(), clock.Second(), 0, time.UTC))
		if n := len(to.storedRecords("a", 0)); n != want {
			t.Errorf("Restore(until %s) stored %d records in a/0, want %d", until, n, want)
		}
		if len(notes) > 0 {
			t.Errorf("Restore(until %s) notes = %q, want none", until, notes)
		}
	}
}

func TestRestoreToTimeRecoversDeletedTopic(t *testing.T) {
	from := newFixture(t)
	p := newInMemoryBackupLocation()
	from.cluster.CreateTopic("a", 1)
	from.cluster.CreateTopic("b", 1)
	from.setLeaderClock(0)
	from.appendBatches("a", 0, 5)
	from.appendBatches("b", 0, 5)
	from.backupWithRestorePoints(p, 10)
	from.setLeaderClock(30)
	from.appendBatches("a", 0, 1)
	from.cluster.DeleteTopic("b")
	from.cluster.CreateTopic("b", 1) // re-create the topic, as an application might
	from.setLeaderClock(40)
	from.appendBatches("b", 0, 2)
	from.cluster.CreateTopic("c", 1)
	from.backupWithRestorePoints(p, 10)
	setRestorePointTimes(t, p, 0, 60)

	to := newFixture(t)
	to.restoreFrom(p, baseTime.Add(20*time.Minute))
	if a, b := len(to.storedRecords("a", 0)), len(to.storedRecords("b", 0)); a != 5 || b != 5 ||
		fmt.Sprint(to.cluster.Topics()) != "[a b]" {
		t.Errorf("Restore(until minute 20) stored %d records in a and %d in b, topics %v, want 5, 5, [a b]",
			a, b, to.cluster.Topics())
	}

	to = newFixture(t)
	to.restoreFrom(p, baseTime.Add(45*time.Minute))
	if a, b := len(to.storedRecords("a", 0)), len(to.storedRecords("b", 0)); a != 6 || b != 2 {
		t.Errorf("Restore(until minute 45) stored %d records in a and %d in b, want 6 and 2", a, b)
	}
}

// setRestorePointTimes sets the time of each restore point to the given minutes after baseTime.
// Backup itself uses the real clock.
func setRestorePointTimes(t *testing.T, p *inMemoryBackupLocation, minutesAfter ...int) {
	t.Helper()
	m := convertToSingleFile(t, p)
	for i, minutes := range minutesAfter {
		at := baseTime.Add(time.Duration(minutes) * time.Minute)
		m.Points[i].Began = at
		m.Points[i].Ended = at
	}

	content, err := m.encode()
	if err != nil {
		t.Fatal(err)
	}
	p.files[manifestName] = content
}

func TestRestoreToTimeFallsBackToTimestamps(t *testing.T) {
	// This test never calls Cluster.SetTime, so the fake cluster does not record when it stored
	// each batch.
	from := newFixture(t)
	p := newInMemoryBackupLocation()
	from.cluster.CreateTopic("a", 1)
	producer, err := from.client.NewProducer(from.ctx(), "a", client.ProducerConfig{})
	from.must(err)

	for minute := range 10 {
		_, err := producer.Append(from.ctx(), 0, client.Record{
			Value:           []byte("x"),
			TimestampMillis: baseTime.Add(time.Duration(minute) * time.Minute).UnixMilli(),
		})
		from.must(err)
	}

	from.must(producer.Close(from.ctx()))
	_, err = Backup(from.ctx(), from.client, Options{Place: p})
	from.must(err)
	to := newFixture(t)
	_, notes := to.restoreFrom(p, baseTime.Add(4*time.Minute))
	n := len(to.storedRecords("a", 0))
	if n != 4 || len(notes) != 1 || !strings.Contains(notes[0], "with the record timestamps instead: a") {
		t.Errorf("Restore(until minute 4) stored %d records with notes %q, want 4 and one note about using "+
			"record timestamps", n, notes)
	}

	_, err = Restore(to.ctx(), to.client, RestoreOptions{Place: p, Until: baseTime.Add(-time.Hour)})
	wantError(t, err, ErrTooEarly, "2024-12-24T09:00:01Z")
}

func TestRestoreToTimeRewindsConsumers(t *testing.T) {
	from := newFixture(t)
	p := newInMemoryBackupLocation()
	from.cluster.CreateTopic("a", 1)
	from.setLeaderClock(0)
	from.appendBatches("a", 0, 10)
	from.commitOffset("lagging", "a", 0, 5)
	from.commitOffset("deleted", "a", 0, 3)
	from.backupWithRestorePoints(p, 10)

	from.commitOffset("lagging", "a", 0, 10)
	from.commitOffset("new", "a", 0, 10)
	from.must(from.client.DeleteConsumerGroup(from.ctx(), "deleted"))
	from.backupWithRestorePoints(p, 10)
	setRestorePointTimes(t, p, 1, 60)

	to := newFixture(t)
	to.restoreFrom(p, baseTime.Add(20*time.Minute))
	to.wantCommitted("lagging", "a/0=5")
	to.wantCommitted("deleted", "a/0=3")
	if got := to.committedOffsets("new"); !slices.Equal(got, []string{"a/0=0 "}) {
		t.Errorf("a group without an earlier offset has committed %q, want the start", got)
	}
}

func TestRestoreToTimeClampsCommittedOffsets(t *testing.T) {
	from := newFixture(t)
	p := newInMemoryBackupLocation()
	from.cluster.CreateTopic("a", 1)
	from.setLeaderClock(0)
	from.appendBatches("a", 0, 5)
	from.setLeaderClock(10)
	from.appendBatches("a", 0, 5)
	from.must(from.client.CommitOffsets(from.ctx(), "far", &multiraftv1.OffsetToCommit{TopicId: 1, Offset: 9}))
	from.must(from.client.CommitOffsets(from.ctx(), "near", &multiraftv1.OffsetToCommit{TopicId: 1, Offset: 2}))

	_, err := Backup(from.ctx(), from.client, Options{Place: p})
	from.must(err)
	to := newFixture(t)
	_, err = to.restoreWith(RestoreOptions{Place: p, Until: baseTime.Add(5 * time.Minute), NoRewind: true})
	to.must(err)

	for group, want := range map[string]int64{"far": 5, "near": 2} {
		g, err := to.client.DescribeConsumerGroup(to.ctx(), group)
		to.must(err)
		if at := g.GetPositions()[0].GetCommitted(); at != want {
			t.Errorf("restored committed offset of group %s = %d, want %d", group, at, want)
		}
	}
}

func TestRestoreWarnsIfTimeIsAfterLastBackup(t *testing.T) {
	r := newFixtureWithRecords(t)
	p := newInMemoryBackupLocation()
	r.backupWithRestorePoints(p, 3)
	to := newFixture(t)
	_, notes := to.restoreFrom(p, time.Now().Add(time.Hour))
	if len(notes) != 1 || !strings.Contains(notes[0], "records written after that backup cannot be restored") {
		t.Errorf(
			"Restore(until a time after the last backup) notes = %q, want one that later records "+
				"cannot be restored", notes)
	}
	to.wantSameRecords("a", 0, r, "a")
}

// The second run has records with old timestamps and no append times, and then loses its segment.
// Neither may affect a restore to a time before the first run.
func TestRestoreToTimeIgnoresLaterRuns(t *testing.T) {
	from := newFixture(t)
	p := newInMemoryBackupLocation()
	from.cluster.CreateTopic("a", 1)
	for range 2 {
		_, err := from.client.AppendOnce(from.ctx(), "a", 0, client.Record{TimestampMillis: baseTime.UnixMilli()})
		from.must(err)
		from.backupWithRestorePoints(p, 10)
	}

	setRestorePointTimes(t, p, 30, 60)

	to := newFixture(t)
	to.restoreFrom(p, baseTime.Add(time.Minute))
	if n := len(to.storedRecords("a", 0)); n != 1 {
		t.Errorf("Restore() stored %d records, want 1", n)
	}

	lost := mustVerifyLocation(t, p).Topics[0].Partitions[0].Segments[1].File
	delete(p.files, lost)
	_, notes := newFixture(t).restoreFrom(p, baseTime.Add(time.Minute))
	if !strings.Contains(strings.Join(notes, " "), lost) {
		t.Errorf("Restore() notes = %q, want one about %s", notes, lost)
	}
}

// Each point has records from the second in which it ended.
func TestRestoreToTimeOfPointSelectsIt(t *testing.T) {
	from := newFixture(t)
	p := newInMemoryBackupLocation()
	from.cluster.CreateTopic("a", 1)
	for i := range 3 {
		from.setLeaderClock(float64(10*i) - 1)
		from.appendBatches("a", 0, 5)
		from.setLeaderClock(float64(10 * i))
		from.appendBatches("a", 0, 5)
		from.commitOffset("g", "a", 0, int64(10*i+8))
		from.backupWithRestorePoints(p, 10)
	}
	setRestorePointTimes(t, p, 0, 10, 20)

	for i := range 3 {
		for _, noRewind := range []bool{false, true} {
			to := newFixture(t)
			until := baseTime.Add(time.Duration(10*i) * time.Minute)
			_, err := to.restoreWith(RestoreOptions{Place: p, Until: until, NoRewind: noRewind})
			to.must(err)

			to.wantCommitted("g", fmt.Sprintf("a/0=%d", 10*i+8))
			if got, want := len(to.storedRecords("a", 0)), 10*i+10; got != want {
				t.Errorf("Restore(until point %d) stored %d records, want %d", i, got, want)
			}
		}
	}
}

func TestRestoreNamesLastPointOfTopic(t *testing.T) {
	from := newFixture(t)
	p := newInMemoryBackupLocation()
	from.cluster.CreateTopic("a", 1)
	from.cluster.CreateTopic("sales", 1)
	for minute := range 2 {
		from.setLeaderClock(float64(minute))
		from.appendBatches("sales", 0, 5)
		from.backupWithRestorePoints(p, 10)
	}
	from.cluster.DeleteTopic("sales")
	from.backupWithRestorePoints(p, 10)
	setRestorePointTimes(t, p, 0, 1, 2)

	to := newFixture(t)
	o := RestoreOptions{Place: p, Topics: []string{"sales"}}
	_, err := to.restoreWith(o)
	if want := "--until 2024-12-24T09:01:00Z"; !strings.Contains(fmt.Sprint(err), want) {
		t.Fatalf("Restore(deleted topic) = %v, want an error with %q", err, want)
	}

	o.Until = baseTime.Add(time.Minute)
	_, err = to.restoreWith(o)
	to.must(err)
	if n := len(to.storedRecords("sales", 0)); n != 10 {
		t.Errorf("Restore(until the advised time) stored %d records, want 10", n)
	}
}

// Retention deleted records before the second run could copy them, so the two points are not contiguous.
func TestRestoreToTimeBeforeMissedRange(t *testing.T) {
	from := newFixture(t)
	p := newInMemoryBackupLocation()
	from.cluster.CreateTopic("a", 1)
	from.setLeaderClock(0)
	from.appendBatches("a", 0, 5)
	from.backupWithRestorePoints(p, 10)

	from.setLeaderClock(30)
	from.appendBatches("a", 0, 5, 5)
	from.cluster.DeleteRecords("a", 0, 10)
	from.backupWithRestorePoints(p, 10)
	setRestorePointTimes(t, p, 1, 60)

	for _, minute := range []time.Duration{1, 2} {
		to := newFixture(t)
		_, notes := to.restoreFrom(p, baseTime.Add(minute*time.Minute))
		if n := len(to.storedRecords("a", 0)); n != 5 {
			t.Errorf("Restore(until minute %d) stored %d records with notes %q, want 5", minute, n, notes)
		}
	}

	// A partition cannot have both ranges, so the restore must name the point that has the earlier one.
	advice := "--until " + baseTime.Add(time.Minute).Format(time.RFC3339)
	for minute, wantsAdvice := range map[time.Duration]bool{1: false, 45: true} { // in any order
		_, notes := newFixture(t).restoreFrom(p, baseTime.Add(minute*time.Minute))
		if strings.Contains(fmt.Sprint(notes), advice) != wantsAdvice {
			t.Errorf("Restore(until minute %d) has the notes %q, want %q in them: %t",
				minute, notes, advice, wantsAdvice)
		}
	}
}
