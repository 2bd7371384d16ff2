package backup

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestRestorePreservesRecordsAndOffsets(t *testing.T) {
	from := newFixtureWithRecords(t)
	to := newFixture(t)
	dir := newBackupDir(t)
	age := 168 * time.Hour
	size := int64(10 << 30)
	_, _, err := from.client.AlterTopic(from.ctx(), "a", client.RetentionChange{Age: &age, Bytes: &size})
	from.must(err)
	from.mustBackUp(dir)

	restored := to.mustRestore(dir)
	if len(restored) != 2 || restored[0].Records != 353 || restored[0].WereThere != 0 || restored[1].Records != 15 {
		t.Errorf("Restore() = %+v, want 2 topics with 353 and 15 new records", restored)
	}

	for p := range 3 {
		to.wantSameRecords("a", p, from, "a")
	}

	to.wantSameRecords("b", 0, from, "b")
	topics, err := to.client.ListTopics(to.ctx())
	to.must(err)
	keep := topics[0].GetRetention()
	if topics[0].GetPartitions() != 3 || keep.GetRetentionMs() != age.Milliseconds() ||
		keep.GetRetentionBytes() != size {
		t.Errorf("restored topic = %v, want 3 partitions and retention of %v and %d bytes", topics[0], age, size)
	}
	if n := to.cluster.Batches("a", 0); n != 1 {
		t.Errorf("Restore() stored %d batches in a/0, want the small batches merged into 1", n)
	}
}

func TestRestoreExactlyOnceUnderFaults(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		from := newFixture(t)
		to := newFixture(t)
		from.cluster.CreateTopic("a", 2)

		// Write 20 batches that are too large for the restore to merge, so that it sends at least 20
		// append requests. SetFault below makes every second request fail.
		for p := range 2 {
			from.appendBatches("a", p, 1000, 1, 1000, 2, 1000, 3, 1000, 4, 1000, 5)
		}

		dir := newBackupDir(t)
		from.mustBackUp(dir)
		calls, failed := 0, 0
		to.cluster.SetFault(func(c clienttest.Call) clienttest.Fault {
			kinds := []clienttest.Fault{
				clienttest.NotLeader, clienttest.UnknownStored, clienttest.UnknownLost, clienttest.BreakAfter,
				clienttest.BreakBefore, clienttest.Overloaded,
			}
			calls++
			if calls%2 == 0 && failed < 40 {
				failed++
				return kinds[failed%len(kinds)]
			}
			return clienttest.None
		})

		to.mustRestore(dir)
		if failed < 10 {
			t.Fatalf("%d faults were injected during Restore, want at least 10", failed)
		}

		to.wantSameRecords("a", 0, from, "a")
		to.wantSameRecords("a", 1, from, "a")
	})
}

func TestRestoreResumesAfterFailure(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		from := newFixture(t)
		to := newFixture(t)
		from.cluster.CreateTopic("a", 2)
		from.appendBatches("a", 0, 3000, 1, 3000, 2, 2000, 1, 1, 1)
		from.appendBatches("a", 1, 7, 2500, 2500, 2500)
		from.cluster.Truncate("a", 1) // the partition now starts at offset 7
		from.commitOffset("g", "a", 1, 4000)
		from.cluster.CreateTopic("b", 1)
		from.appendBatches("b", 0, 10)

		dir := newBackupDir(t)
		from.mustBackUp(dir)
		stored := 0
		to.cluster.SetFault(func(c clienttest.Call) clienttest.Fault {
			if c.Read {
				return clienttest.None
			}
			stored++
			if stored > 3 {
				return clienttest.TooLarge
			}
			return clienttest.None
		})

		restored, err := Restore(to.ctx(), to.client, RestoreOptions{Dir: dir, Timeout: 10 * time.Second})
		if err == nil || len(restored) != 2 ||
			!strings.Contains(err.Error(), "cannot restore topic a: cannot append to partition ") ||
			!strings.Contains(err.Error(), "at offset ") {
			t.Fatalf("Restore() with rejected appends = %+v, %v, want 2 topics and an append error naming topic a, "+
				"the partition and the offset", restored, err)
		}

		if n := len(to.storedRecords("a", 0)) + len(to.storedRecords("a", 1)); n == 0 || n >= 15506 {
			t.Fatalf("failed restore stored %d records, want some but not all of 15506", n)
		}
		if _, err := to.client.DescribeConsumerGroup(to.ctx(), "g"); !errors.Is(err, client.UnknownConsumerGroup) {
			t.Errorf("DescribeConsumerGroup() after a partial restore = %v, want UnknownConsumerGroup", err)
		}

		to.cluster.SetFault(nil)
		again := to.mustRestore(dir)
		to.wantCommitted("g", "a/1=4000")
		if again[0].WereThere == 0 || again[0].Records == 0 || again[0].WereThere+again[0].Records != 15506 {
			t.Errorf("resumed Restore() = %+v, want nonzero Records and WereThere totaling 15506 for topic a", again)
		}

		for p := range 2 {
			to.wantSameRecords("a", p, from, "a")
		}

		to.wantSameRecords("b", 0, from, "b")
		if once := to.mustRestore(dir); once[0].Records != 0 || once[0].WereThere != 15506 || once[1].WereThere != 10 {
			t.Errorf("Restore() after a complete restore = %+v, want no new records, and WereThere 15506 and 10", once)
		}
	})
}

func TestRestoreReportsCancelCause(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		from := newFixtureWithRecords(t)
		to := newFixture(t)
		dir := newBackupDir(t)
		from.mustBackUp(dir, "b")

		r, restored := to.createRestoredTopic(dir, "b")
		ctx, cancel := context.WithCancelCause(to.ctx())
		why := errors.New("interrupt signal received")
		to.cluster.SetFault(func(c clienttest.Call) clienttest.Fault {
			if c.Read {
				return clienttest.None
			}
			cancel(why)
			return clienttest.SwallowedReply
		})
		wantError(t, r.appendMissingRecords(ctx, restored, nil), why)
	})
}

func TestRestoreListsTopicItMayHaveCreated(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		from := newFixtureWithRecords(t)
		to := newFixture(t)
		dir := newBackupDir(t)
		from.mustBackUp(dir)

		ctx, cancel := context.WithCancel(to.ctx())
		to.cluster.SetFault(func(clienttest.Call) clienttest.Fault {
			cancel()
			return clienttest.BreakAfter
		})

		restored, err := Restore(ctx, to.client, RestoreOptions{Dir: dir})
		wantError(t, err, context.Canceled)
		topics, err := to.client.ListTopics(to.ctx())
		to.must(err)
		if len(topics) != 1 || len(restored) != 1 || restored[0].As != topics[0].GetName() || restored[0].ID != 0 {
			t.Errorf("canceled Restore() = %+v and the cluster has %v, want the one created topic reported with ID 0",
				restored, topics)
		}
	})
}

func TestRestoreResumesMidBatch(t *testing.T) {
	from := newFixture(t)
	from.cluster.CreateTopic("a", 1)
	from.appendBatches("a", 0, 5, 5, 5, 5)
	dir := newBackupDir(t)
	from.mustBackUp(dir)

	want := from.storedRecords("a", 0)
	for name, tt := range map[string]struct {
		batches []int // record counts of the batches that an earlier restore appended
		retired int   // how many of those batches retention has deleted
	}{
		"nothing":            {nil, 0},
		"part.of.a.batch":    {[]int{7}, 0},
		"start.retired":      {[]int{3, 5, 7}, 1},
		"all.of.it.retired":  {[]int{3, 5, 7}, 3},
		"the.end.is.retired": {[]int{20}, 1},
	} {
		to := newFixture(t)
		r, restored := to.createRestoredTopic(dir, name)
		n := 0
		for _, size := range tt.batches {
			to.appendRecords(name, want[n:n+size])
			n += size
		}

		for range tt.retired {
			to.cluster.Truncate(name, 0)
		}

		to.must(r.appendMissingRecords(to.ctx(), restored, nil))
		if restored[0].Records != int64(20-n) || restored[0].WereThere != int64(n) {
			t.Errorf("%s: appendMissingRecords() reported %+v, want Records %d, WereThere %d",
				name, restored[0], 20-n, n)
		}

		for _, got := range to.storedRecords(name, 0) {
			if !sameRecord(&got, &want[got.Offset]) {
				t.Errorf("%s: restored record = %+v, want %+v", name, got, want[got.Offset])
			}
		}

		desc, err := to.client.Describe(to.ctx(), name, true)
		if err != nil || desc.GetPartitions()[0].GetHighWatermark() != 20 {
			t.Errorf("Describe(%q) = %v, %v, want high watermark 20", name, desc, err)
		}
	}
}

// appendRecords stores records in partition 0 as one batch.
func (r *fixture) appendRecords(topic string, rs []client.Record) {
	r.Helper()
	p, err := r.client.NewProducer(r.ctx(), topic, client.ProducerConfig{})
	r.must(err)
	b, err := recordbatch.Encode(nil, recordbatch.None, rs)
	r.must(err)
	_, err = p.AppendBatch(r.ctx(), 0, b)
	r.must(err)
	r.must(p.Close(r.ctx()))
}

func TestRestoreRefusesUnrelatedExistingTopic(t *testing.T) {
	from := newFixtureWithRecords(t)
	to := newFixture(t)
	dir := newBackupDir(t)
	from.mustBackUp(dir)
	to.cluster.CreateTopic("b", 1)

	_, err := Restore(to.ctx(), to.client, RestoreOptions{Dir: dir})
	wantError(t, err, client.TopicExists, "topic b exists", "--as")
	topics, err := to.client.ListTopics(to.ctx())
	to.must(err)
	if len(topics) != 1 {
		t.Errorf("cluster has %d topics after Restore failed with TopicExists, want only the existing one", len(topics))
	}

	restored, err := Restore(to.ctx(), to.client, RestoreOptions{Dir: dir, Topics: []string{"b"}, As: "b.old"})
	to.must(err)
	if len(restored) != 1 || restored[0].As != "b.old" {
		t.Errorf("Restore(As b.old) = %+v, want only topic b.old", restored)
	}

	to.wantSameRecords("b.old", 0, from, "b")
	if len(to.storedRecords("b", 0)) != 0 {
		t.Error("Restore appended to the unrelated topic b, want it left empty")
	}
}

func TestRestoreRejectsRecordsNotFromBackup(t *testing.T) {
	from := newFixtureWithRecords(t)
	dir := newBackupDir(t)
	from.mustBackUp(dir, "b")
	want := from.storedRecords("b", 0)

	for wantText, held := range map[string][]client.Record{
		"offset 15 is past the end of the backup": append(want[:len(want):len(want)], client.Record{}),
		"offset 0 differs from the backup":        {{Value: []byte("mine")}},
		"offset 3 differs from the backup":        append(want[:3:3], client.Record{}),
		"offset 1 differs from the backup":        append(want[:1:1], want[2:]...),
	} {
		to := newFixture(t)
		r, restored := to.createRestoredTopic(dir, "b")
		to.appendRecords("b", held)
		wantError(t, r.appendMissingRecords(to.ctx(), restored, nil), ErrForeign, wantText)
		if n := len(to.storedRecords("b", 0)); n != len(held) {
			t.Errorf("%s: the rejected restore appended %d records, want 0", wantText, n-len(held))
		}
	}
}

// createRestoredTopic creates the backup's only topic under the given name, as Restore does, but
// appends no records.
func (r *fixture) createRestoredTopic(dir, name string) (*restoreRun, []Restored) {
	r.Helper()
	a, err := openBackup(r.ctx(), Folder(dir), nil)
	r.must(err)
	begun := &restoreRun{openedBackup: a, client: r.client, options: RestoreOptions{As: name}}
	topics, err := a.manifest.selectTopics(nil)
	r.must(err)

	restored, err := begun.createTopics(r.ctx(), &restorePlan{topics: topics})
	r.must(err)
	return begun, restored
}

func TestRestoreDetectsConcurrentProducer(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		from := newFixture(t)
		to := newFixture(t)
		from.cluster.CreateTopic("a", 1)
		from.appendBatches("a", 0, 3000, 3000, 3000, 3000, 3000, 3000)

		dir := newBackupDir(t)
		from.mustBackUp(dir)
		intruder, err := recordbatch.Encode(nil, recordbatch.None, []client.Record{{Value: []byte("intruder")}})
		to.must(err)
		var intrusion sync.WaitGroup
		var there atomic.Bool

		appends := 0
		to.cluster.SetFault(func(c clienttest.Call) clienttest.Fault {
			if c.Read {
				return clienttest.None
			}

			appends++
			if appends == 2 {
				intrusion.Go(func() {
					if err := to.cluster.Append("a", 0, intruder); err != nil {
						t.Error(err)
					}
					there.Store(true)
				})
			}

			if appends >= 2 && !there.Load() {
				return clienttest.NoLeader
			}
			return clienttest.None
		})

		_, err = Restore(to.ctx(), to.client, RestoreOptions{Dir: dir})
		intrusion.Wait()
		wantError(t, err, ErrForeign, "stop other producers")
	})
}

func TestRestoreDetectsExtraRecordsAtEnd(t *testing.T) {
	from := newFixture(t)
	to := newFixture(t)
	from.cluster.CreateTopic("a", 1)
	from.appendBatches("a", 0, 10)

	dir := newBackupDir(t)
	from.mustBackUp(dir)
	r, restored := to.createRestoredTopic(dir, "a")
	to.must(r.appendMissingRecords(to.ctx(), restored, nil))

	late := newAckTracker(&restored[0], &Progress{})
	late.startPartition(&existingRecordChecker{partition: &restored[0].Topic.Partitions[0], clusterEndOffset: 10})
	to.must(r.checkEndOffsets(to.ctx(), late))
	to.appendBatches("a", 0, 1)
	wantError(t, r.checkEndOffsets(to.ctx(), late), ErrForeign, "ends at offset 11, but the backup ends at 10")
}

func TestRestoreCanRenumber(t *testing.T) {
	from := newFixtureWithRecords(t)
	to := newFixture(t)
	from.cluster.Truncate("a", 0)
	from.cluster.Truncate("a", 0)
	from.cluster.Truncate("a", 2) // leaves partition 2 empty

	dir := newBackupDir(t)
	from.mustBackUp(dir)

	// Restore twice; the second restore must accept the records that the first one appended.
	for range 2 {
		restored, err := Restore(to.ctx(), to.client, RestoreOptions{Dir: dir, Renumber: true})
		to.must(err)
		if r := restored[len(restored)-1]; r.As != "a" && restored[0].As != "a" {
			t.Fatalf("Restore(Renumber) = %+v, want topic a included", restored)
		}

		for _, r := range restored {
			if r.As == "a" && (len(r.Renumbered) != 2 || r.Records+r.WereThere != 311) {
				t.Errorf("Restore(Renumber) = %+v, want 2 renumbered partitions and 311 records in total", r)
			}
		}
	}

	want := from.storedRecords("a", 0)
	got := to.storedRecords("a", 0)
	if len(got) != len(want) {
		t.Fatalf("restored a/0 has %d records, want %d", len(got), len(want))
	}

	for i := range got {
		if got[i].Offset != int64(i) || want[i].Offset != int64(i)+2 || !sameRecord(&got[i], &want[i]) {
			t.Errorf("record %+v was restored as %+v, want the same record moved from offset %d to %d",
				want[i], got[i], i+2, i)
		}
	}
}

func TestRestoreChecksClusterLimitsFirst(t *testing.T) {
	from := newFixtureWithRecords(t)
	to := newFixture(t)
	dir := newBackupDir(t)
	from.mustBackUp(dir, "b")
	to.cluster.SetBatchBytesMax(4)

	_, err := Restore(to.ctx(), to.client, RestoreOptions{Dir: dir})
	if err == nil || !strings.Contains(err.Error(), "--memory") || len(to.cluster.Topics()) != 0 {
		t.Errorf("Restore(oversized batch) = %v, want an error naming --memory and no topic", err)
	}

	to.cluster.SetBatchBytesMax(4 << 20)
	to.mustRestore(dir)
	to.wantSameRecords("b", 0, from, "b")
	_, err = Restore(to.ctx(), to.client, RestoreOptions{Dir: dir, As: "c", Replicas: 9})
	wantError(t, err, client.NotEnoughNodes, "--replicas")
}

func TestRestoreValidatesTopicNames(t *testing.T) {
	from := newFixtureWithRecords(t)
	to := newFixture(t)
	dir := newBackupDir(t)
	from.mustBackUp(dir)

	for wantText, o := range map[string]RestoreOptions{
		"topic c is not in the backup; the backup contains these topics: a, b": {Dir: dir, Topics: []string{"c"}},
		"new name requires exactly one topic":                                  {Dir: dir, As: "x"},
		"is not a valid topic name": {
			Dir:    dir,
			Topics: []string{"a"},
			As:     "../x",
		},
	} {
		if _, err := Restore(to.ctx(), to.client, o); err == nil || !strings.Contains(err.Error(), wantText) {
			t.Errorf("Restore(%+v) = %v, want an error containing %q", o, err, wantText)
		}
	}
}
