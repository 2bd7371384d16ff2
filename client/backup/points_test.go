package backup

import (
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// backupWithRestorePoints runs a backup that keeps n restore points.
func (r *fixture) backupWithRestorePoints(p Place, n int) *Result {
	r.Helper()
	res, err := r.tryBackupWithRestorePoints(p, n)
	r.must(err)
	return res
}

func (r *fixture) tryBackupWithRestorePoints(p Place, n int) (*Result, error) {
	return Backup(r.ctx(), r.client, Options{Place: p, Keep: n, Timeout: 10 * time.Second})
}

func (r *fixture) restoreFrom(p Place, until time.Time) (restored []Restored, notes []string) {
	r.Helper()
	restored, err := Restore(r.ctx(), r.client, RestoreOptions{
		Place:   p,
		Until:   until,
		Timeout: 10 * time.Second,
		Note:    func(n string) { notes = append(notes, n) },
	})

	r.must(err)
	return restored, notes
}

func mustVerifyLocation(t *testing.T, p Place) *Manifest {
	t.Helper()
	m, problems, err := VerifyIn(t.Context(), p, nil)
	if err != nil || len(problems) > 0 {
		t.Fatalf("VerifyIn() = %v, %v, want no problems", problems, err)
	}
	return m
}

func TestRestorePointsShareSegments(t *testing.T) {
	r := newFixtureWithRecords(t)
	p := newInMemoryBackupLocation()
	for i := range 5 {
		r.appendBatches("a", 0, 10)
		before := len(p.cloneFiles())
		res := r.backupWithRestorePoints(p, 3)
		if i > 0 && (res.Added[1].Records != 10 || len(p.cloneFiles()) != before+3) { // a segment, a point and an index
			t.Fatalf("backup %d added %+v and went from %d to %d files, want 10 records and 3 files more",
				i, res.Added, before, len(p.cloneFiles()))
		}
	}

	m := mustVerifyLocation(t, p)
	var ends []int64
	for _, point := range m.Points {
		ends = append(ends, point.Topics[0].Partitions[0].End)
	}

	if fmt.Sprint(ends) != "[343 353 363]" {
		t.Errorf("end offsets of the restore points = %v, want [343 353 363]", ends)
	}

	for i, end := range ends {
		if got := m.At(&m.Points[i]).Topics[0].Partitions[0]; got.End != end || got.Start != 0 {
			t.Errorf("a/0 at restore point %d = %+v, want offsets [0, %d)", i, got, end)
		}
	}
}

func TestUnusedSegmentsDeletedAfterADay(t *testing.T) {
	r := newFixture(t)
	p := newInMemoryBackupLocation()
	r.cluster.CreateTopic("a", 1)
	r.cluster.CreateTopic("b", 1)
	r.appendBatches("a", 0, 5)
	r.appendBatches("b", 0, 5)
	r.backupWithRestorePoints(p, 2)

	first := slices.DeleteFunc(slices.Collect(maps.Keys(p.cloneFiles())), stateNamePattern.MatchString)
	r.appendBatches("a", 0, 5)
	r.cluster.Truncate("a", 0)
	r.cluster.DeleteTopic("b")
	r.backupWithRestorePoints(p, 2)
	r.backupWithRestorePoints(p, 2) // drops the first restore point and marks its segments unused

	mustVerifyLocation(t, p)
	m := convertToSingleFile(t, p) // leaves only the segments in m.Unused
	if len(m.Topics) != 1 || len(m.Unused) != 2 || m.Topics[0].Partitions[0].Start != 5 {
		t.Fatalf("manifest has topics %+v and unused files %+v, want 1 topic from offset 5 and 2 unused files",
			m.Topics, m.Unused)
	}

	for _, name := range first {
		if p.cloneFiles()[name] == nil {
			t.Errorf("backup deleted %s, want it kept for the grace period", name)
		}
	}

	stay, gone := splitExpiredFiles(m.Unused, m.Ended.Add(unusedFileGracePeriod-time.Second))
	if len(stay) != 2 || len(gone) != 0 {
		t.Errorf("splitExpiredFiles() within the grace period = kept %v, expired %v, want both files kept", stay, gone)
	}

	stay, gone = splitExpiredFiles(m.Unused, m.Ended.Add(unusedFileGracePeriod))
	if len(stay) != 0 || len(gone) != 2 {
		t.Errorf("splitExpiredFiles() after the grace period = kept %v, expired %v, want both files expired",
			stay, gone)
	}

	m.Unused[0].Since = m.Unused[0].Since.Add(-unusedFileGracePeriod)
	b, err := m.encode()
	r.must(err)
	p.files[manifestName] = b
	r.backupWithRestorePoints(p, 2)
	mustVerifyLocation(t, p)
	if m := convertToSingleFile(t, p); len(m.Unused) != 1 {
		t.Errorf("unused files after one of two expired = %+v, want 1 file", m.Unused)
	}
	if n := len(p.cloneFiles()); n != 3 { // the manifest, one segment in use and one unused
		t.Errorf("backup has %d files after an unused file expired, want 3", n)
	}
}

func TestRestorePointsAfterDataIsDeleted(t *testing.T) {
	r := newFixture(t)
	p := newInMemoryBackupLocation()
	r.cluster.CreateTopic("a", 1)
	r.cluster.CreateTopic("b", 1)
	r.appendBatches("a", 0, 5)
	r.appendBatches("b", 0, 3)
	r.backupWithRestorePoints(p, KeepAll)
	r.appendBatches("a", 0, 5, 5, 5)

	// Delete the two oldest batches of topic "a". The first is in the backup above, and the second
	// was never backed up.
	r.cluster.Truncate("a", 0)
	r.cluster.Truncate("a", 0)
	r.cluster.DeleteTopic("b")
	r.cluster.CreateTopic("b", 2)
	r.appendBatches("b", 1, 4)
	r.backupWithRestorePoints(p, KeepAll)

	m := mustVerifyLocation(t, p)
	last := m.Latest()
	if len(last.Topics) != 2 || last.Topics[0].Partitions[0].Start != 10 || last.Topics[1].Records() != 4 {
		t.Errorf("topics at the latest restore point = %+v, want a from offset 10 and b with 4 records", last.Topics)
	}

	first := m.At(&m.Points[0])
	if first.Topics[0].Records() != 5 || first.Topics[1].Records() != 3 || len(first.Topics[1].Partitions) != 1 {
		t.Errorf("topics at the first restore point = %+v, want a with 5 records and b with 3 in 1 partition",
			first.Topics)
	}

	to := newFixture(t)
	to.restoreFrom(p, time.Time{})
	to.wantSameRecords("a", 0, r, "a")
	to.wantSameRecords("b", 1, r, "b")
}

func TestRestorePointIncludesNewPartitions(t *testing.T) {
	r := newFixture(t)
	p := newInMemoryBackupLocation()
	r.cluster.CreateTopic("a", 1)
	r.appendBatches("a", 0, 5)
	r.backupWithRestorePoints(p, 5)

	_, _, err := r.client.AddPartitions(r.ctx(), "a", 3)
	r.must(err)
	r.appendBatches("a", 2, 7)
	r.backupWithRestorePoints(p, 5)

	m := mustVerifyLocation(t, p)
	if len(m.At(&m.Points[0]).Topics[0].Partitions) != 1 || m.Latest().Topics[0].Records() != 12 ||
		len(m.Latest().Topics[0].Partitions) != 3 {
		t.Errorf("restore points = %+v, want 1 partition in the first, and 3 with 12 records in the latest", m.Points)
	}
}

func TestRestorePointsAddedToExistingBackup(t *testing.T) {
	r := newFixtureWithRecords(t)
	dir := newBackupDir(t)
	r.mustBackUp(dir)
	r.must(r.client.CommitOffsets(r.ctx(), "g", &multiraftv1.OffsetToCommit{TopicId: 2, Offset: 4}))

	_, err := r.backupIncremental(dir)
	r.must(err)
	r.appendBatches("b", 0, 5)
	r.backupWithRestorePoints(Folder(dir), 4)

	m := mustVerify(t, dir)
	first := m.At(&m.Points[0])
	if len(m.Points) != 2 || first.Topics[1].Records() != 15 || m.Latest().Topics[1].Records() != 20 ||
		fmt.Sprint(first.ConsumerGroups()) != "[g]" {
		t.Errorf("restore points = %+v, want 2 with 15 and 20 records of topic b, and consumer group g in the first",
			m.Points)
	}

	if _, err := r.backupIncremental(dir); err != nil {
		// An incremental backup adds another restore point.
		t.Error(err)
	}
	if m := mustVerify(t, dir); len(m.Points) != 3 {
		t.Errorf("backup has %d restore points after an incremental run, want 3", len(m.Points))
	}

	to := newFixture(t)
	to.mustRestore(dir)
	to.wantSameRecords("a", 0, r, "a")
	to.wantSameRecords("b", 0, r, "b")
}

func TestFailedBackupLeavesLocationIntact(t *testing.T) {
	r := newFixtureWithRecords(t)
	for name, away := range map[string]func(op, name string) bool{
		"a segment": func(op, name string) bool { return op == "put" && strings.HasPrefix(name, "topic-2/") },
		"the index": func(op, name string) bool { return op == "put" && strings.HasPrefix(name, indexPrefix) },
		"the last look": func() func(op, name string) bool {
			looks := 0
			return func(op, name string) bool {
				if op != "get" || name != manifestName {
					return false
				}
				looks++
				return looks == 2
			}
		}(),
	} {
		t.Run(name, func(t *testing.T) {
			p := newInMemoryBackupLocation()
			r.backupWithRestorePoints(p, 3)
			r.appendBatches("a", 0, 1)
			r.appendBatches("b", 0, 1)

			before := p.cloneFiles()
			p.failWhen = away
			_, err := r.tryBackupWithRestorePoints(p, 3)
			if !errors.Is(err, errObjectStoreDown) || !strings.Contains(err.Error(), "s3://memory is unchanged") {
				t.Errorf("Backup() = %v, want errObjectStoreDown containing \"s3://memory is unchanged\"", err)
			}

			p.failWhen = nil
			if !reflect.DeepEqual(before, p.cloneFiles()) {
				t.Errorf("failed backup modified the files (before %v, after %v), want them unchanged",
					slices.Sorted(maps.Keys(before)), slices.Sorted(maps.Keys(p.cloneFiles())))
			}

			r.backupWithRestorePoints(p, 3)
			mustVerifyLocation(t, p)
		})
	}
}

func TestAmbiguousManifestWriteKeepsSegments(t *testing.T) {
	r := newFixtureWithRecords(t)
	p := newInMemoryBackupLocation()
	r.backupWithRestorePoints(p, 3)
	r.appendBatches("a", 0, 1)
	p.failWhen = func(op, name string) bool {
		p.failPutAfterStoring = op == "put" && name == manifestName
		return false
	}

	_, err := r.tryBackupWithRestorePoints(p, 3)
	wantError(t, err, errObjectStoreDown, "the new manifest may not have been stored durably")
	p.failWhen = nil
	p.failPutAfterStoring = false
	if m := mustVerifyLocation(t, p); len(m.Points) != 2 {
		t.Errorf("backup has %d restore points after an ambiguous manifest write, want 2", len(m.Points))
	}
}

// TestBackupRemovesOldUnfinishedBackup uses a backup location that cannot be locked, like an object
// store. The files that a killed first backup left there must be removed once they are a day old.
func TestBackupRemovesOldUnfinishedBackup(t *testing.T) {
	r := newFixtureWithRecords(t)
	p := newInMemoryBackupLocation()
	p.files[unfinishedBackupFileName] = nil
	p.files[segmentName(1, 0, 0, "0123abcd")] = []byte("half a segment")
	p.fileAge = func(string) time.Duration { return unusedFileGracePeriod + time.Minute }
	r.backupWithRestorePoints(p, 3)

	// Expect the manifest, the index, the point, and one segment each for partitions a/0, a/2 and b/0.
	if m := mustVerifyLocation(t, p); len(m.Points) != 1 || len(p.cloneFiles()) != 3+3 {
		t.Errorf(
			"backup over an old unfinished one has files %v and %d restore points, "+
				"want 6 files and 1 restore point", slices.Sorted(maps.Keys(p.cloneFiles())), len(m.Points))
	}

	p = newInMemoryBackupLocation()
	p.files[unfinishedBackupFileName], p.files["letter"] = nil, []byte("dear")
	_, err := r.tryBackupWithRestorePoints(p, 3)
	wantError(t, err, ErrNotEmpty, `"letter"`)
	if len(p.cloneFiles()) != 2 {
		t.Errorf("location has %d files after the rejected backup, want the original 2", len(p.cloneFiles()))
	}
}

func TestBackupDetectsConcurrentChange(t *testing.T) {
	r := newFixtureWithRecords(t)
	p := newInMemoryBackupLocation()
	r.backupWithRestorePoints(p, 3)
	convertToSingleFile(t, p)
	r.appendBatches("a", 0, 1)

	other := false
	p.failWhen = func(op, name string) bool {
		if op == "put" && strings.HasPrefix(name, "topic-1/") && !other {
			other = true
			m, err := decodeManifest(p.files[manifestName])
			if err == nil {
				m.Ended = m.Ended.Add(time.Second)
				p.files[manifestName], err = m.encode()
			}
			r.must(err)
		}
		return false
	}

	_, err := r.tryBackupWithRestorePoints(p, 3)
	wantError(t, err, ErrChanged)
	mustVerifyLocation(t, p)
}

func TestMergeCombinesSmallSegments(t *testing.T) {
	r := newFixture(t)
	p := newInMemoryBackupLocation()
	r.cluster.CreateTopic("a", 1)
	const runs = 3*minSegmentsToMerge + 2
	for range runs {
		r.appendBatches("a", 0, 3)
		r.backupWithRestorePoints(p, 2)
	}

	m := mustVerifyLocation(t, p)
	if n := len(m.Topics[0].Partitions[0].Segments); n >= 2*minSegmentsToMerge || len(m.Unused) < minSegmentsToMerge {
		t.Errorf("%d backups left %d segments and %d unused files, want fewer than %d and at least %d",
			runs, n, len(m.Unused), 2*minSegmentsToMerge, minSegmentsToMerge)
	}

	to := newFixture(t)
	to.restoreFrom(p, time.Time{})
	to.wantSameRecords("a", 0, r, "a")
}

func TestCountSegmentsToMerge(t *testing.T) {
	for sizes, want := range map[string]int{
		strings.Repeat("1 ", minSegmentsToMerge-1):       0,
		strings.Repeat("1 ", minSegmentsToMerge):         minSegmentsToMerge,
		"99 " + strings.Repeat("1 ", minSegmentsToMerge): minSegmentsToMerge,
		"16 " + strings.Repeat("1 ", minSegmentsToMerge): minSegmentsToMerge + 1,
		// A segment is not merged with newer segments whose total size is smaller than its own.
		// Here the newest segment is smaller than the one before it, so nothing is merged.
		strings.Repeat("2 ", minSegmentsToMerge) + "1 ": 0,
		// A merged segment is limited to 256 MiB, so only four 64 MiB segments would fit. Nothing
		// is merged, because a merge needs at least minSegmentsToMerge segments.
		strings.Repeat("67108864 ", minSegmentsToMerge): 0,
	} {
		var segments []Segment
		for i, size := range strings.Fields(sizes) {
			var n int64
			if _, err := fmt.Sscan(size, &n); err != nil {
				t.Fatal(err)
			}
			segments = append(segments, Segment{Start: int64(i), End: int64(i + 1), Bytes: n})
		}

		if got := countSegmentsToMerge(segments); got != want {
			t.Errorf("countSegmentsToMerge(sizes %q) = %d, want %d", sizes, got, want)
		}
	}
}

func TestMergeSkipsCorruptSegment(t *testing.T) {
	r := newFixture(t)
	p := newInMemoryBackupLocation()
	r.cluster.CreateTopic("a", 1)
	for range minSegmentsToMerge {
		r.appendBatches("a", 0, 3)
		r.backupWithRestorePoints(p, 2)
	}

	for name, b := range p.files { // corrupt any one segment; the order does not matter
		if strings.HasPrefix(name, "topic-1/") {
			b[len(b)-1] ^= 1
			break
		}
	}

	res := r.backupWithRestorePoints(p, 2)
	if len(res.Notes) != 1 || !strings.Contains(res.Notes[0], "files of partition a/0: the backup is corrupt") {
		t.Errorf("Backup() notes = %q, want one about the corrupt files of partition a/0", res.Notes)
	}
}

func TestRestorePointsKeepCommittedOffsets(t *testing.T) {
	r := newFixture(t)
	p := newInMemoryBackupLocation()
	r.cluster.CreateTopic("a", 1)
	r.appendBatches("a", 0, 10)
	for _, at := range []int64{3, 8} {
		r.must(r.client.CommitOffsets(r.ctx(), "g", &multiraftv1.OffsetToCommit{TopicId: 1, Offset: at}))
		r.backupWithRestorePoints(p, 5)
	}

	m := mustVerifyLocation(t, p)
	for i, want := range []int64{3, 8} {
		if got := m.At(&m.Points[i]).Topics[0].Partitions[0].Positions; len(got) != 1 || got[0].Offset != want {
			t.Errorf("committed offsets at restore point %d = %+v, want only offset %d", i, got, want)
		}
	}

	to := newFixture(t)
	to.restoreFrom(p, time.Time{})
	g, err := to.client.DescribeConsumerGroup(to.ctx(), "g")
	to.must(err)
	if at := g.GetPositions()[0].GetCommitted(); at != 8 {
		t.Errorf("restored committed offset = %d, want 8", at)
	}
}

func TestRestorePointsRejectOtherCluster(t *testing.T) {
	r := newFixtureWithRecords(t)
	p := newInMemoryBackupLocation()
	r.backupWithRestorePoints(p, 3)
	r.cluster.SetID("another")
	r.openNewClient()
	_, err := r.tryBackupWithRestorePoints(p, 3)
	wantError(t, err, ErrOtherCluster, "s3://memory")
}

func TestBackupRemovesOnlyOldOrphanedFiles(t *testing.T) {
	r := newFixtureWithRecords(t)
	p := newInMemoryBackupLocation()
	r.backupWithRestorePoints(p, 3)
	old := segmentName(1, 0, 400, "0123abcd")
	young := segmentName(1, 0, 400, "4567abcd")
	p.files[old], p.files[young], p.files["letter"] = []byte("x"), []byte("x"), []byte("x")
	p.fileAge = func(name string) time.Duration {
		if name == young {
			return time.Hour
		}
		return 2 * unusedFileGracePeriod
	}

	r.appendBatches("a", 0, 1)
	r.backupWithRestorePoints(p, 3)
	mustVerifyLocation(t, p)
	if now := p.cloneFiles(); now[old] != nil || now[young] == nil || now["letter"] == nil {
		t.Errorf("files after the backup = %v, want %s removed, and %s and \"letter\" kept",
			slices.Sorted(maps.Keys(now)), old, young)
	}
}

func TestBackupFailsIfPartitionLostRecords(t *testing.T) {
	r := newFixture(t)
	p := newInMemoryBackupLocation()
	r.cluster.CreateTopic("a", 1)
	r.appendBatches("a", 0, 5)
	r.backupWithRestorePoints(p, 3)

	m := convertToSingleFile(t, p)
	before := p.cloneFiles()
	all := &m.Topics[0].Partitions[0]
	all.End = 9
	all.Segments = append(all.Segments, Segment{segmentName(1, 0, 5, "0123abcd"), 5, 9, 80, all.Segments[0].SHA256, 0})
	content, err := m.encode()
	r.must(err)
	p.files[manifestName] = content
	_, err = r.tryBackupWithRestorePoints(p, 3)
	wantError(t, err, ErrShorter, "the backup ends at offset 9", "another location")
	if len(p.cloneFiles()) != len(before) {
		t.Errorf("location has %d files after the failed backup, want the original %d",
			len(p.cloneFiles()), len(before))
	}
}
