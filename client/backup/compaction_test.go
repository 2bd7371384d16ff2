package backup

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// newCompactedTopicFixture returns a fixture with the empty compacted topic "c".
func newCompactedTopicFixture(t *testing.T) *fixture {
	r := newFixture(t)
	r.createTopicWithConfigs("c", map[string]string{"cleanup.policy": "compact"})
	return r
}

// encodeKeyedRecords encodes a batch from a space-separated list of records. "k=v" is a record with
// key k and value v, and "k" alone is a tombstone for key k.
func (r *fixture) encodeKeyedRecords(text string) []byte {
	r.Helper()
	var records []client.Record
	for field := range strings.FieldsSeq(text) {
		key, value, hasValue := strings.Cut(field, "=")
		record := client.Record{Key: []byte(key)}
		if hasValue {
			record.Value = []byte(value)
		}
		records = append(records, record)
	}

	b, err := recordbatch.Encode(nil, recordbatch.None, records)
	r.must(err)
	return b
}

// appendKeyedRecords appends batches to topic "c". For example, the batch "a=1 b" holds the value 1
// for key a and a tombstone for key b.
func (r *fixture) appendKeyedRecords(batches ...string) {
	r.Helper()
	for _, text := range batches {
		r.must(r.cluster.Append("c", 0, r.encodeKeyedRecords(text)))
	}
}

func (r *fixture) compact() { r.must(r.cluster.Compact("c", 0, false)) }

func (r *fixture) compactAndExpireTombstones() { r.must(r.cluster.Compact("c", 0, true)) }

// wantKeyedRecords checks the records of a topic. want lists them with their offsets: "3:a=1 5:b"
// means key a with value 1 at offset 3, and a tombstone for key b at offset 5.
func (r *fixture) wantKeyedRecords(topic, want string) {
	r.Helper()
	var got []string
	for _, record := range r.storedRecords(topic, 0) {
		got = append(got, strings.TrimSuffix(fmt.Sprintf("%d:%s=%s", record.Offset, record.Key, record.Value), "="))
	}
	if text := strings.Join(got, " "); text != want {
		r.Errorf("topic %s holds %.200q, want %q", topic, text, want)
	}
}

func (r *fixture) wantCompactionEnabled(topic string, want bool) {
	r.Helper()
	desc, err := r.client.Describe(r.ctx(), topic, false)
	r.must(err)
	if desc.GetCompacting() != want {
		r.Errorf("topic %s: compacting is %v, want %v", topic, !want, want)
	}
}

// mustBackUpIncrementally runs an incremental backup to p, with keep as Options.Keep, and verifies
// the result. It skips users, because the fake cluster has none.
func (r *fixture) mustBackUpIncrementally(p Place, keep int) *Result {
	r.Helper()
	res, err := Backup(r.ctx(), r.client, Options{
		Place:       p,
		Incremental: true,
		Keep:        keep,
		NoUsers:     true,
		Timeout:     10 * time.Second,
	})

	r.must(err)
	mustVerifyLocation(r.T, p)
	return res
}

func (r *fixture) restoreWith(o RestoreOptions) ([]Restored, error) {
	o.Timeout = 10 * time.Second
	return Restore(r.ctx(), r.client, o)
}

func firstPartition(res *Result) *Partition { return &res.Manifest.Topics[0].Partitions[0] }

// backUpTopicWithGaps backs up a topic with gaps before, inside and between its batches.
func backUpTopicWithGaps(t *testing.T) (from *fixture, p *inMemoryBackupLocation) {
	from = newCompactedTopicFixture(t)
	p = newInMemoryBackupLocation()
	from.appendKeyedRecords("a=0 b=0", "c=0 d=1 a=1 e=1", "b=1", "a=2 b=2 c")
	from.compact()
	from.commitOffset("first", "c", 0, 1)
	from.commitOffset("gap", "c", 0, 6)
	from.mustBackUpIncrementally(p, 0)
	return from, p
}

const recordsWithGaps = "3:d=1 5:e=1 7:a=2 8:b=2 9:c"

func TestRestoreKeepsOffsetGaps(t *testing.T) {
	t.Parallel()
	_, p := backUpTopicWithGaps(t)
	m := mustVerifyLocation(t, p)
	if m.Topics[0].Records() != 5 || m.Topics[0].Partitions[0].Start != 0 {
		t.Errorf("manifest = %+v, want 5 records and start offset 0", m)
	}

	to := newFixture(t)
	if restored, _ := to.restoreFrom(p, time.Time{}); restored[0].Records != 5 || restored[0].WereThere != 0 {
		t.Errorf("first Restore() = %+v, want Records 5, WereThere 0", restored)
	}

	to.wantKeyedRecords("c", recordsWithGaps)
	to.wantCompactionEnabled("c", true)
	to.wantCommitted("first", "c/0=1")
	to.wantCommitted("gap", "c/0=6")
	to.compactAndExpireTombstones()
	if restored, _ := to.restoreFrom(p, time.Time{}); restored[0].Records != 0 || restored[0].WereThere != 5 {
		t.Errorf("second Restore() = %+v, want Records 0, WereThere 5", restored)
	}

	_, err := to.restoreWith(RestoreOptions{Place: p, As: "renamed", NoCompaction: true})
	to.must(err)
	to.wantKeyedRecords("renamed", recordsWithGaps)
	to.wantCompactionEnabled("renamed", false)
}

// Repeating a completed restore must succeed and append nothing, even if compaction has since
// removed some of the restored records.
func TestRestoreIsIdempotentAfterCompaction(t *testing.T) {
	t.Parallel()
	from := newCompactedTopicFixture(t)
	to := newFixture(t)
	p := newInMemoryBackupLocation()
	from.appendKeyedRecords("a=0 b=0", "a=1")
	from.mustBackUpIncrementally(p, 0)
	to.restoreFrom(p, time.Time{})
	to.compact()
	if restored, _ := to.restoreFrom(p, time.Time{}); restored[0].Records != 0 || restored[0].WereThere != 3 {
		t.Errorf("second Restore() after compaction = %+v, want Records 0, WereThere 3", restored)
	}
}

// A restore with Renumber shifts all offsets down by the log start offset, and preserves the gaps
// between them. Here the log start offset lies inside a compacted batch, and a very large gap
// precedes the last batch.
func TestRestoreRenumberingKeepsOffsetGaps(t *testing.T) {
	t.Parallel()
	from := newCompactedTopicFixture(t)
	to := newFixture(t)
	p := newInMemoryBackupLocation()
	from.appendKeyedRecords("a=0 b=0 c=0 d=0", "c=1")
	from.compact()
	from.cluster.DeleteRecords("c", 0, 2)
	from.appendAtOffset("c", 1<<40, "e=0")
	from.mustBackUpIncrementally(p, 0)

	_, err := to.restoreWith(RestoreOptions{Place: p, Renumber: true})
	to.must(err)
	to.wantKeyedRecords("c", fmt.Sprintf("1:d=0 2:c=1 %d:e=0", int64(1<<40-2)))
}

func (r *fixture) appendAtOffset(topic string, offset int64, text string) {
	r.Helper()
	p, err := r.client.NewProducer(r.ctx(), topic, client.ProducerConfig{KeepOffsets: true})
	r.must(err)
	b := r.encodeKeyedRecords(text)
	recordbatch.SetBase(b, offset, 0)
	_, err = p.AppendBatch(r.ctx(), 0, b)
	r.must(err)
	r.must(p.Close(r.ctx()))
}

// A restore of a topic with offset gaps can be resumed after the cluster has rejected one of its
// batches. That requires that no later batch is stored. Otherwise the partition would extend past
// the rejected batch's offsets, and the batch could never be restored.
func TestRestoreWithGapsResumes(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		from := newCompactedTopicFixture(t)
		to := newFixture(t)
		p := newInMemoryBackupLocation()
		for i := range 8 {
			b, err := recordbatch.Compress(from.encodeKeyedRecords(
				fmt.Sprintf("old=0 k%d=%s", i, strings.Repeat("v", 500))), recordbatch.Gzip)
			from.must(err)
			from.must(from.cluster.Append("c", 0, b))
		}

		from.compact()
		from.mustBackUpIncrementally(p, 0)

		// Count the append requests. Start at -1 to exclude the request that creates the topic.
		appends := -1
		to.cluster.SetFault(func(c clienttest.Call) clienttest.Fault {
			appends += boolToInt(!c.Read)
			if !c.Read && appends == 3 {
				return clienttest.TooLarge
			}
			return clienttest.None
		})

		if _, err := to.restoreWith(RestoreOptions{Place: p}); err == nil {
			t.Fatal("Restore() succeeded despite a rejected batch, want an error")
		}

		to.wantCompactionEnabled("c", false)
		if restored, _ := to.restoreFrom(p, time.Time{}); restored[0].WereThere != 2 || restored[0].Records != 7 {
			t.Errorf("resumed Restore() = %+v, want Records 7, WereThere 2", restored)
		}

		to.wantSameRecords("c", 0, from, "c")
		to.wantCompactionEnabled("c", true)
	})
}

func TestRestoreWithGapsRejectsOtherRecords(t *testing.T) {
	t.Parallel()
	from := newCompactedTopicFixture(t)
	dir := newBackupDir(t)
	from.appendKeyedRecords("a=0", "b=0", "a=1")
	from.compact()
	from.mustBackUpIncrementally(Folder(dir), 0)

	for _, tt := range []struct {
		offset       int64
		record, want string
	}{
		{0, "b=0", "offset 0 differs from the backup"},
		{2, "a=1", "lacks the backup's record at offset 1"},
	} {
		to := newFixture(t)
		to.createRestoredTopic(dir, "c")
		to.appendAtOffset("c", tt.offset, tt.record)
		_, err := to.restoreWith(RestoreOptions{Dir: dir})
		wantError(t, err, ErrForeign, tt.want)
	}
}

// The restore of a topic with offset gaps must detect another producer that appends to the topic.
// That producer appends after the restore has checked the topic, but before the restore's first
// batch.
func TestRestoreWithGapsDetectsOtherWriter(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		_, p := backUpTopicWithGaps(t)
		for records, want := range map[string]string{"x=0": "offset 0 differs", "x=0 x=1 x=2 x=3": "already in use"} {
			to := newFixture(t)
			hasRead := false
			err := to.runWithInterruption(func() error {
				_, err := to.restoreWith(RestoreOptions{Place: p})
				return err
			},
				func(c clienttest.Call) bool {
					hasRead = hasRead || c.Read
					return hasRead && !c.Read
				}, clienttest.Overloaded, func() { to.appendKeyedRecords(records) })
			wantError(t, err, ErrForeign, want)
		}
	})
}

func TestIncrementalBackupKeepsKeyDeleted(t *testing.T) {
	t.Parallel()
	for _, keep := range []int{0, 1, KeepAll} {
		from := newCompactedTopicFixture(t)
		to := newFixture(t)
		p := Folder(newBackupDir(t))
		from.appendKeyedRecords("a=0 b=0 c=0 d=0 e=0 f=0")
		from.mustBackUpIncrementally(p, keep)
		from.appendKeyedRecords("a b=1")
		from.compact()

		if res := from.mustBackUpIncrementally(p, keep); firstPartition(res).Generation != 0 ||
			res.Added[1].Records != 2 {
			t.Errorf("keep %d: backup of an unexpired tombstone added %+v, want 2 records and no full copy",
				keep, res.Added)
		}

		from.appendKeyedRecords("c d e", "b=2")
		from.compactAndExpireTombstones()
		res := from.mustBackUpIncrementally(p, keep)
		got := firstPartition(res)
		unusedSegments := slices.DeleteFunc(slices.Clone(res.Manifest.Unused), func(u Unused) bool {
			return stateNamePattern.MatchString(u.File)
		})
		if got.Generation != 1 || res.Added[1].Records != 2 ||
			len(got.EarlierGenerations) != boolToInt(keep == KeepAll) ||
			len(unusedSegments) != 2*boolToInt(keep != KeepAll) {
			t.Errorf("keep %d: backup after tombstone expiry added %+v to %+v, want 2 records in generation 1, "+
				"and generation 0 kept with KeepAll, else 2 unused files", keep, res.Added, res.Manifest)
		}

		from.appendKeyedRecords("g=0")
		if res := from.mustBackUpIncrementally(p, keep); firstPartition(res).Generation != 1 {
			t.Errorf("keep %d: generation after the next incremental backup = %d, want 1 (no second full copy)",
				keep, firstPartition(res).Generation)
		}

		to.restoreFrom(p, time.Time{})
		to.wantKeyedRecords("c", "5:f=0 11:b=2 12:g=0")
	}
}

func TestIncrementalBackupSizeIsBounded(t *testing.T) {
	t.Parallel()
	from := newCompactedTopicFixture(t)
	p := newInMemoryBackupLocation()
	from.appendKeyedRecords("a=0", "b=0", "c=0", "d=0")

	liveBytes := firstPartition(from.mustBackUpIncrementally(p, 0)).Bytes()
	var latest *Partition
	for range 12 {
		from.appendKeyedRecords("a=1")
		from.compact()
		latest = firstPartition(from.mustBackUpIncrementally(p, 0))
		if latest.Bytes() > 2*liveBytes+liveBytes/4 {
			t.Fatalf("backup holds %d bytes, want at most 2.25 times the %d live bytes", latest.Bytes(), liveBytes)
		}
	}

	if latest.Generation != 2 {
		t.Errorf("12 incremental backups made %d full copies, want 2", latest.Generation)
	}
}

// After a partition is copied again from its start, its older copy stays in the backup for as long
// as a restore point needs it. That includes a segment file that a merge has produced.
func TestRestorePointsKeepOlderPartitionCopies(t *testing.T) {
	t.Parallel()
	from := newCompactedTopicFixture(t)
	p := newInMemoryBackupLocation()
	p.fileAge = func(string) time.Duration { return 2 * unusedFileGracePeriod }

	// Turn compaction off in the topic's settings. Otherwise the backup would copy the partition
	// again from its start once its copy had doubled in size.
	from.must(from.client.SetCompaction(from.ctx(), "c", false))
	for range minSegmentsToMerge {
		from.appendKeyedRecords("a=0", "a=1")
		from.compact()
		from.mustBackUpIncrementally(p, 3)
	}

	from.appendKeyedRecords("a", "b=0")
	from.compactAndExpireTombstones()

	// A tombstone has expired, so the next backup copies the partition again from its start. The
	// same run also merges the old copy's segments, so two new segment files start at the same
	// offset.
	from.mustBackUpIncrementally(p, 3)

	earlier := firstPartition(from.mustBackUpIncrementally(p, 3)).EarlierGenerations
	if len(earlier) != 1 || len(earlier[0].Segments) != 1 || earlier[0].Records() != minSegmentsToMerge {
		t.Fatalf("EarlierGenerations = %+v, want one with %d records in 1 segment", earlier, minSegmentsToMerge)
	}

	p.files[earlier[0].Segments[0].File][0] ^= 1
	if _, problems, err := VerifyIn(t.Context(), p, nil); err != nil || len(problems) != 1 {
		t.Errorf("VerifyIn(corrupt earlier generation) = %v, %v, want 1 problem", problems, err)
	}
	if earlier := firstPartition(from.mustBackUpIncrementally(p, 3)).EarlierGenerations; len(earlier) != 0 {
		t.Errorf("EarlierGenerations after their restore points were dropped = %+v, want none", earlier)
	}
}

func TestPointInTimeRestoreKeepsCompactedKeys(t *testing.T) {
	t.Parallel()
	from := newCompactedTopicFixture(t)
	p := newInMemoryBackupLocation()
	appendAt := func(minute float64, text string) {
		from.setLeaderClock(minute)
		from.appendKeyedRecords(text)
	}
	appendAt(0, "a=0 b=0")
	appendAt(10, "a=1")
	from.compact()
	appendAt(20, "c=0")
	from.mustBackUpIncrementally(p, KeepAll)
	appendAt(40, "b c=1")
	appendAt(50, "c=2")
	from.compactAndExpireTombstones()
	appendAt(60, "d=0")
	from.appendAtOffset("c", 20, "e=0")
	from.setLeaderClock(70)
	from.appendAtOffset("c", 30, "f=0")
	from.commitOffset("g", "c", 0, 25)
	from.mustBackUpIncrementally(p, KeepAll)
	setRestorePointTimes(t, p, 30, 80)

	_, err := newFixture(t).restoreWith(RestoreOptions{Place: p, Until: baseTime.Add(5 * time.Minute)})
	wantError(t, err, ErrCompacted, "affects c", "earliest usable time is 2024-12-24T09:10:01Z")
	for _, tt := range []struct {
		until     time.Duration
		want      string
		committed string
		warnings  int
	}{
		{10*time.Minute + time.Second, "1:b=0 2:a=1", "", 0},
		{45 * time.Minute, "1:b=0 2:a=1 3:c=0", "c/0=4", 1},
		{55 * time.Minute, "2:a=1 6:c=2", "c/0=7", 0},
		{65 * time.Minute, "2:a=1 6:c=2 7:d=0 20:e=0", "c/0=30", 0},
	} {
		to := newFixture(t)
		var notes []string
		_, err := to.restoreWith(RestoreOptions{
			Place: p, Until: baseTime.Add(tt.until), NoRewind: true, Note: func(n string) { notes = append(notes, n) },
		})
		to.must(err)
		if len(notes) != tt.warnings {
			t.Errorf("Restore(until %v) warnings = %q, want %d warnings", tt.until, notes, tt.warnings)
		}
		to.wantKeyedRecords("c", tt.want)
		if tt.committed != "" {
			to.wantCommitted("g", tt.committed)
		}
	}
}

func TestNoSettingsRestoreKeepsCompactedData(t *testing.T) {
	t.Parallel()
	r := &restoreRun{options: RestoreOptions{NoSettings: true}}
	for policy, want := range map[string]int64{"compact": 0, "compact,delete": 5, "": 5} {
		got := r.retentionToRestore(&Topic{RetentionBytes: 5, Settings: map[string]string{"cleanup.policy": policy}})
		if got.Bytes != want {
			t.Errorf("retentionToRestore(cleanup.policy %q) = %+v, want Bytes %d", policy, got, want)
		}
	}
}

// A topic with the policy compact may have compaction off, and must be restored that way.
func TestUncompactedTopicStaysUncompacted(t *testing.T) {
	t.Parallel()
	from := newFixture(t)
	to := newFixture(t)
	dir := newBackupDir(t)
	from.createTopicWithConfigs("c", map[string]string{"cleanup.policy": "compact"})
	from.must(from.client.SetCompaction(from.ctx(), "c", false))
	from.appendBatches("c", 0, 10)
	from.mustBackUp(dir)

	to.mustRestore(dir)
	to.wantSameRecords("c", 0, from, "c")
	to.wantCompactionEnabled("c", false)
}

func TestManifestRejectsBadCompactionFields(t *testing.T) {
	t.Parallel()
	if err := manifestWithRecopiedPartition().validate(); err != nil {
		t.Fatal(err)
	}

	for name, change := range map[string]func(p, inPoint *Partition){
		"gaps differ from segments": func(p, _ *Partition) { p.Gaps++ },
		"segment without records":   func(p, _ *Partition) { p.Gaps, p.Segments[0].Gaps = 40, 40 },
		"horizon past the end":      func(_, inPoint *Partition) { inPoint.Horizon = inPoint.End + 1 },
		"negative gaps":             func(_, inPoint *Partition) { inPoint.Gaps = -1 },
		"unknown generation":        func(_, inPoint *Partition) { inPoint.Generation = 1 },
		"generations out of order":  func(p, _ *Partition) { p.EarlierGenerations[0].Generation = 2 },
		"nested generations": func(p, _ *Partition) {
			p.EarlierGenerations[0].EarlierGenerations = []Partition{{}}
		},
		"file outside the backup": func(p, _ *Partition) { p.EarlierGenerations[0].Segments[0].File = "../x" },
	} {
		m := manifestWithRecopiedPartition()
		change(&m.Topics[0].Partitions[0], &m.Points[0].Topics[0].Partitions[0])
		if err := m.validate(); err == nil {
			t.Errorf("%s: Manifest.validate() succeeded, want an error", name)
		}
	}
}
