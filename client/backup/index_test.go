package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// rewriteWithIndex applies change to a backup and stores it in indexFormatVersion, whatever its
// size.
func rewriteWithIndex(t *testing.T, p Place, change func(*Manifest)) {
	t.Helper()
	m, err := LoadFrom(t.Context(), p)
	testkit.Must(t, err)
	change(m)
	for i := range m.Points {
		m.Points[i].file = nil
	}

	content, err := (&backupDestination{Place: p}).storeIndex(t.Context(), m)
	testkit.Must(t, err)
	testkit.Must(t, p.Put(t.Context(), manifestName, bytes.NewReader(content)))
}

// spacePointsHourly moves restore point i to i hours after baseTime.
func spacePointsHourly(m *Manifest) {
	for i := range m.Points {
		at := baseTime.Add(time.Duration(i) * time.Hour)
		m.Points[i].Began, m.Points[i].Ended = at, at
	}
}

// newIndexedBackup returns a backup in indexFormatVersion, whose restore point i has i+1 records.
func newIndexedBackup(t *testing.T, points int) (*fixture, *inMemoryBackupLocation) {
	r, p := newFixture(t), newInMemoryBackupLocation()
	r.cluster.CreateTopic("a", 1)
	for i := range points {
		r.setLeaderClock(float64(60*i - 1))
		r.appendBatches("a", 0, 1)
		r.backupWithRestorePoints(p, KeepAll)
	}

	convertToSingleFile(t, p) // removes the files that the rewrite replaces
	rewriteWithIndex(t, p, spacePointsHourly)
	return r, p
}

// setOffsets gives groups consumer groups an offset in each partition of topic "a", which has ID 1.
func (r *fixture) setOffsets(groups, partitions int, metadata string) {
	for g := range groups {
		d := &multiraftv1.DescribeConsumerGroupResponse{Group: fmt.Sprintf("reporting-%036d", g)}
		for p := range partitions {
			d.Positions = append(d.Positions, &multiraftv1.ConsumerPosition{
				Topic: "a", TopicId: 1, Partition: uint32(p), Committed: new(int64(0)), Metadata: metadata,
				CommittedTimeMs: baseTime.UnixMilli() + int64(g*7919+p),
			})
		}
		r.cluster.SetConsumerGroup(d)
	}
}

func (r *fixture) wantOffsets(groups, partitions int, metadata string) {
	r.Helper()
	for g := range groups {
		got := r.committedOffsets(fmt.Sprintf("reporting-%036d", g))
		if len(got) != partitions || slices.ContainsFunc(got, func(s string) bool {
			return !strings.HasSuffix(s, "=0 "+metadata)
		}) {
			r.Fatalf("group %d has the offsets %.40q, want %d with metadata %.40q", g, got, partitions, metadata)
		}
	}
}

func wantSameJSON(t *testing.T, name string, got, want any) {
	t.Helper()
	gotJSON, err := json.Marshal(got)
	testkit.Must(t, err)
	wantJSON, err := json.Marshal(want)
	testkit.Must(t, err)

	if !bytes.Equal(gotJSON, wantJSON) {
		t.Errorf("%s = %.1000s, want %.1000s", name, gotJSON, wantJSON)
	}
}

// The run that continues a single-file backup keeps the earlier restore points, and the exported
// API still returns all of them.
func TestIndexReplacesSingleFile(t *testing.T) {
	r, p := newFixture(t), newInMemoryBackupLocation()
	r.cluster.CreateTopic("a", 100)
	metadata := func(run int) string { return strings.Repeat(fmt.Sprint(run), commitMetadataBytesMax) }

	var res *Result
	for run := range 3 {
		r.setOffsets(6, 100, metadata(run))
		res = r.backupWithRestorePoints(p, 48)
		if res.Manifest.Version != 9 {
			t.Fatalf("run %d wrote format version %d, want 9", run, res.Manifest.Version)
		}
		if run == 0 {
			convertToSingleFile(t, p)
		}
	}

	loaded, err := LoadFrom(t.Context(), p)
	r.must(err)
	wantSameJSON(t, "LoadFrom()", loaded, res.Manifest)
	wantSameJSON(t, "Result.Latest", res.Latest, loaded.Latest())
	for run := range 3 {
		got := loaded.At(&loaded.Points[run]).Topics[0].Partitions[99].Positions
		if len(got) != 6 || got[5].Metadata != metadata(run) {
			t.Errorf("restore point %d has %d offsets in a/99, want the 6 offsets of that run", run, len(got))
		}
	}

	to := newFixture(t)
	to.restoreFrom(p, time.Time{})
	to.wantOffsets(6, 100, metadata(2))
}

// A manifest of an earlier release can be as large as manifestBytesMax.
func TestIndexContinuesFullManifest(t *testing.T) {
	r, p := newFixture(t), newInMemoryBackupLocation()
	r.cluster.CreateTopic("a", 1)
	r.setOffsets(100, 1, strings.Repeat("x", commitMetadataBytesMax))
	r.backupWithRestorePoints(p, KeepAll)
	m := convertToSingleFile(t, p)

	points := testkit.QuickOrLong(1<<20, manifestBytesMax) / len(p.files[manifestName])
	m.Points = slices.Repeat(m.Points, points)
	content, err := m.encode()
	r.must(err)
	p.files[manifestName] = content

	// This run has no timeout, because the race detector makes the decoding ten times slower.
	res, err := Backup(t.Context(), r.client, Options{Place: p, Keep: KeepAll})
	r.must(err)
	wantSameJSON(t, "earlier restore points", res.Manifest.Points[:points], m.Points)
	if got := mustVerifyLocation(t, p); len(got.Points) != points+1 || !got.hasIndex() {
		t.Errorf("backup has %d points in format version %d, want %d in 9", len(got.Points), got.Version, points+1)
	}
}

// Each kind of state can exceed manifestBytesMax in a backup without restore points.
func TestIndexHoldsAnyAmountOfState(t *testing.T) {
	for name, grow := range map[string]func(*testing.T, *Manifest){
		"offsets": func(_ *testing.T, m *Manifest) {
			p := &m.Topics[1].Partitions[0]
			metadata := strings.Repeat("x", commitMetadataBytesMax)
			for g := range manifestBytesMax / commitMetadataBytesMax {
				p.Positions = append(p.Positions, Position{Group: fmt.Sprintf("%06d", g), Metadata: metadata})
			}
		},
		"queue ranges": func(t *testing.T, m *Manifest) {
			testkit.SkipUnlessLong(t, "16 million ranges")
			ranges := bytes.Repeat([]byte{1, 1, 0, 0}, manifestBytesMax/4)
			m.Topics[1].Queues = []Queue{{Name: "q", Partitions: []QueuePartition{{End: 1 << 40, Ranges: ranges}}}}
		},
		"partitions, segments and unused files": func(t *testing.T, m *Manifest) {
			testkit.SkipUnlessLong(t, "100,000 partitions")
			addPartitions(m, 100, 5)
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, p := exampleManifest(), newInMemoryBackupLocation()
			grow(t, m)

			b := &backupRun{destination: &backupDestination{Place: p}}
			_, err := b.storeManifest(t.Context(), m)
			testkit.Must(t, err)

			got, err := LoadFrom(t.Context(), p)
			testkit.Must(t, err)
			if !got.hasIndex() || !reflect.DeepEqual(got, m) {
				t.Errorf("LoadFrom() returned format version %d, want 9 and the stored manifest", got.Version)
			}
		})
	}
}

// addPartitions adds topics with partitionsMax partitions. Each partition gets the given number of
// segments, and as many unused files.
func addPartitions(m *Manifest, topics int, segments int64) {
	sum := m.Topics[0].Partitions[0].Segments[0].SHA256
	for id := uint64(100); id < uint64(100+topics); id++ {
		t := Topic{Name: fmt.Sprint(id), ID: id, Replicas: 3}
		for n := range uint32(partitionsMax) {
			p := Partition{Partition: n, End: segments}
			for at := range segments {
				p.Segments = append(p.Segments, Segment{segmentName(id, n, at, ""), at, at + 1, 70, sum, 0})
				m.Unused = append(m.Unused, Unused{segmentName(id, n, at, "0123abcd"), m.Ended})
			}
			t.Partitions = append(t.Partitions, p)
		}
		m.Topics = append(m.Topics, t)
	}
}

func TestIndexRunUsesFewPointFiles(t *testing.T) {
	r, p := newIndexedBackup(t, 10)
	var got []string
	p.failWhen = func(op, name string) bool {
		if strings.HasPrefix(name, pointPrefix) {
			got = append(got, op)
		}
		return false
	}

	for keep, want := range map[int]string{KeepAll: "[get put]", 8: "[get get put]"} {
		got = nil
		res, err := Backup(r.ctx(), r.client, Options{Place: p, Keep: keep, NoManifest: true})
		r.must(err)
		if fmt.Sprint(got) != want || res.Manifest != nil || res.Points[len(res.Points)-1].Records != 10 {
			t.Errorf("Backup(Keep: %d) = %+v after %v on point files, want no manifest and %s", keep, res, got, want)
		}
	}

	got = nil
	to := newFixture(t)
	to.restoreFrom(p, baseTime.Add(5*time.Hour+time.Minute))
	if n := len(to.storedRecords("a", 0)); n != 6 || fmt.Sprint(got) != "[get get]" {
		t.Errorf("Restore(until) stored %d records after %v on point files, want 6 and [get get]", n, got)
	}
}

// Pruning reads only the oldest restore point, but must keep what the others need.
func TestIndexPrunesLikeSingleManifest(t *testing.T) {
	r := newFixture(t)
	single, indexed := newInMemoryBackupLocation(), newInMemoryBackupLocation()
	r.cluster.CreateTopic("a", 2)
	describe := func(m *Manifest) (s string) {
		for _, topic := range m.Topics {
			for _, p := range topic.Partitions {
				s += fmt.Sprintf("%s/%d %d-%d in %d; ", topic.Name, p.Partition, p.Start, p.End, len(p.Segments))
			}
		}
		return s
	}

	for run := range 12 {
		r.appendBatches("a", 0, 1)
		r.cluster.DeleteRecords("a", 0, int64(run/2))
		// Each of these topics is in a single restore point.
		r.cluster.CreateTopic(fmt.Sprint("t", run), 1)
		r.appendBatches(fmt.Sprint("t", run), 0, 1)

		want := describe(r.backupWithRestorePoints(single, 5).Manifest)
		r.backupWithRestorePoints(indexed, 5)
		if run == 0 {
			rewriteWithIndex(t, indexed, func(*Manifest) {})
		}
		if got := describe(mustVerifyLocation(t, indexed)); got != want {
			t.Fatalf("after run %d the backup has %s, want %s", run, got, want)
		}
		r.cluster.DeleteTopic(fmt.Sprint("t", run))
	}
}

// Open transactions can make a restore point start below the preceding one.
func TestLowestStartsOfUnreadPoints(t *testing.T) {
	var points []Point
	for _, p := range []Partition{{Start: 5}, {Start: 9}, {Start: 3}, {Start: 4}, {Start: 7, Generation: 1}} {
		points = append(points, Point{Topics: []Topic{{ID: 1, Partitions: []Partition{p}}}})
		d := &backupDestination{Place: newInMemoryBackupLocation()}
		testkit.Must(t, d.storePoint(t.Context(), points, len(points)-1))
	}

	for oldest := range points {
		kept := []Point{points[oldest]}
		for _, p := range points[oldest+1:] {
			kept = append(kept, Point{file: p.file, isUnread: true})
		}
		if got, want := lowestStarts(kept), lowestStarts(points[oldest:]); !maps.Equal(got, want) {
			t.Errorf("lowestStarts(from point %d) = %v, want %v", oldest, got, want)
		}
	}
}

func TestIndexFilesAreDeleted(t *testing.T) {
	r, p := newIndexedBackup(t, 3)
	first := mustVerifyLocation(t, p)
	r.backupWithRestorePoints(p, 3)
	index, point := first.index.File, first.Points[0].file.File

	for _, step := range []struct {
		age                time.Duration
		hasIndex, hasPoint bool
	}{{0, true, true}, {unusedIndexGracePeriod, false, true}, {unusedFileGracePeriod, false, false}} {
		rewriteWithIndex(t, p, func(m *Manifest) {
			for i := range m.Unused {
				m.Unused[i].Since = m.Unused[i].Since.Add(-step.age)
			}
		})

		r.backupWithRestorePoints(p, 3)
		if hasIndex, hasPoint := p.files[index] != nil, p.files[point] != nil; hasIndex != step.hasIndex ||
			hasPoint != step.hasPoint {
			t.Errorf("old index exists = %t, dropped point exists = %t, want %+v", hasIndex, hasPoint, step)
		}
	}

	// rewriteWithIndex has left unlisted files behind, as a killed run does.
	p.fileAge = func(string) time.Duration { return 2 * unusedFileGracePeriod }
	r.backupWithRestorePoints(p, 3)
	want := mustVerifyLocation(t, p).listedFiles()
	want[manifestName] = true
	if got := slices.Sorted(maps.Keys(p.files)); !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
		t.Errorf("backup has the files %q, want only %v", got, want)
	}
}

// The location stops working after n operations, so the run cannot clean up, as after a crash.
func TestIndexSurvivesCrashAtEachStep(t *testing.T) {
	r, p := newIndexedBackup(t, 3)
	r.appendBatches("a", 0, 1)
	before := p.cloneFiles()

	for n := 0; ; n++ {
		left := n
		p.files = maps.Clone(before)
		p.failWhen = func(string, string) bool {
			left--
			return left < 0
		}

		_, err := Backup(r.ctx(), r.client, Options{Place: p, Keep: 3, NoManifest: true})
		p.failWhen = nil
		want := int64(3)
		if err == nil {
			want = 4
		}
		if got := mustVerifyLocation(t, p).Latest().Topics[0].Records(); got != want {
			t.Fatalf("Backup() = %v after %d operations and left %d records, want %d", err, n, got, want)
		}

		r.backupWithRestorePoints(p, 3)
		mustVerifyLocation(t, p)
		if left >= 0 {
			return
		}
	}
}

func TestIndexConcurrentRunFails(t *testing.T) {
	r, p := newIndexedBackup(t, 3)
	r.appendBatches("a", 0, 1)

	other := sync.OnceFunc(func() { r.backupWithRestorePoints(p, 3) })
	_, err := r.tryBackupWithRestorePoints(&concurrentBackupLocation{p, other}, 3)
	wantError(t, err, ErrChanged, "that backup is intact")
	mustVerifyLocation(t, p)
}

// lostResponseLocation stores the manifest, lets another run continue it, and then fails.
type lostResponseLocation struct {
	Place
	runOtherBackup func()
}

func (l lostResponseLocation) Put(ctx context.Context, name string, content io.Reader) error {
	if err := l.Place.Put(ctx, name, content); err != nil || name != manifestName {
		return err
	}

	l.runOtherBackup()
	return errObjectStoreDown
}

func TestIndexKeepsFilesOfContinuedRun(t *testing.T) {
	r, p := newIndexedBackup(t, 1)
	_, err := r.tryBackupWithRestorePoints(lostResponseLocation{p, func() { r.backupWithRestorePoints(p, 3) }}, 3)
	wantError(t, err, errObjectStoreDown)
	if got := len(mustVerifyLocation(t, p).Points); got != 3 {
		t.Errorf("backup has %d restore points, want 3", got)
	}
}

// TestManyLargeRestorePoints writes 200 restore points of 100,000 offsets, and restores the oldest
// and the newest.
func TestManyLargeRestorePoints(t *testing.T) {
	testkit.SkipUnlessLong(t, "200 backups of 100,000 offsets")
	const groups, partitions = 1000, 100
	runs := 200
	if testkit.RaceDetectorEnabled {
		runs = 10 // 200 runs take five minutes of CPU time even without the race detector
	}

	r, p := newFixture(t), Folder(newBackupDir(t))
	r.cluster.CreateTopic("a", partitions)
	r.setLeaderClock(0)
	for run := 1; run <= runs; run++ {
		r.setOffsets(groups, partitions, fmt.Sprint(run))
		r.appendBatches("a", 0, 1)
		began := time.Now()
		_, err := Backup(t.Context(), r.client, Options{Place: p, Keep: runs, NoManifest: true})
		r.must(err)
		took := time.Since(began)

		if run == 2 || run%100 == 0 {
			a, err := openBackup(t.Context(), p, nil)
			r.must(err)
			t.Logf("run %d took %v; its point has %d bytes and its index %d", run, took,
				a.manifest.Points[run-1].file.Bytes, a.manifest.index.Bytes)
		}
	}

	reader, err := Open(t.Context(), p)
	r.must(err)
	if len(reader.Points) != runs {
		t.Fatalf("backup has %d restore points, want %d", len(reader.Points), runs)
	}

	for run, until := range map[int]time.Time{1: reader.Points[0].Ended, runs: {}} {
		to := newFixture(t)
		_, err := Restore(t.Context(), to.client, RestoreOptions{Place: p, Until: until})
		r.must(err)
		to.wantOffsets(groups, partitions, fmt.Sprint(run))
	}
}
