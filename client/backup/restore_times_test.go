package backup

import (
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/internal/clusterversion"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// appendSecondsOf returns the append time of each record of partition 0, in Unix seconds.
func (r *fixture) appendSecondsOf(topic string) (all []int32) {
	r.Helper()
	reader, err := r.client.NewReader(r.ctx(), topic, client.ReadConfig{To: client.End(), LogTimes: true})
	r.must(err)
	defer reader.Close()

	for {
		batch, err := reader.NextBatch(r.ctx())
		if errors.Is(err, io.EOF) {
			return all
		}
		r.must(err)

		info, err := recordbatch.ParseStoredHeader(batch)
		r.must(err)
		all = append(all, slices.Repeat([]int32{info.LeaderEpoch}, info.Count)...)
	}
}

func (r *fixture) describeExactly(topic string) *multiraftv1.DescribeResponse {
	r.Helper()
	desc, err := r.client.Describe(r.ctx(), topic, true)
	r.must(err)
	return desc
}

// leaveGap ends partition 0 with n offsets that have no record, as a transaction does.
func (r *fixture) leaveGap(topic string, n int64) {
	r.Helper()
	desc := r.describeExactly(topic)
	end := desc.GetPartitions()[0].GetHighWatermark()
	r.must(r.client.Restores().Skip(r.ctx(), client.TrailingGap{TopicID: desc.GetTopicId(), From: end, To: end + n}))
}

var timesStart = time.Unix(1_700_000_000, 0)

// newFixturesWithTimes returns a source whose topic "t" has small batches from 40 different seconds, and an
// empty target whose clock is later.
func newFixturesWithTimes(t *testing.T) (from, to *fixture) {
	from, to = newFixture(t), newFixture(t)
	from.cluster.CreateTopic("t", 1)
	for i := range 40 {
		from.cluster.SetTime(timesStart.Add(time.Duration(i) * time.Second))
		from.appendBatches("t", 0, 1, 2)
	}

	to.cluster.SetTime(timesStart.Add(time.Hour))
	return from, to
}

// TestRestoreKeepsAppendTimes also loses replies, so that batches beyond the partition's deduplication window
// are resent.
func TestRestoreKeepsAppendTimes(t *testing.T) {
	from, to := newFixturesWithTimes(t)
	dir := newBackupDir(t)
	from.mustBackUp(dir)

	appends := 0
	to.cluster.SetFault(func(c clienttest.Call) clienttest.Fault {
		appends += boolToInt(!c.Read)
		if !c.Read && appends == 10 {
			return clienttest.UnknownStored
		}
		return clienttest.None
	})

	to.mustRestore(dir)
	to.wantSameRecords("t", 0, from, "t")
	if got, want := to.appendSecondsOf("t"), from.appendSecondsOf("t"); !slices.Equal(got, want) {
		t.Errorf("restored append times = %v, want %v", got, want)
	}
	if got := to.describeExactly("t").GetRestoreState(); got != multiraftv1.RestoreState_RESTORE_STATE_FINISHED {
		t.Errorf("restore state = %v, want finished", got)
	}
	if got := to.mustRestore(dir)[0].WithLaterTimes; got != 0 {
		t.Errorf("a repeated restore finds %d records with later times, want 0", got)
	}
}

func TestRestoreTimesNeedVersion12(t *testing.T) {
	from, to := newFixturesWithTimes(t)
	dir := newBackupDir(t)
	from.mustBackUp(dir)
	to.cluster.SetVersion(clusterversion.Oldest)

	_, err := Restore(to.ctx(), to.client, RestoreOptions{Dir: dir})
	wantError(t, err, ErrRefused, "--no-record-times")
	if topics, err := to.client.ListTopics(to.ctx()); err != nil || len(topics) > 0 {
		t.Fatalf("ListTopics() after the refusal = %v, %v, want no topics", topics, err)
	}

	for _, want := range []int64{0, 120} {
		restored, err := Restore(to.ctx(), to.client, RestoreOptions{Dir: dir, NoRecordTimes: true})
		if err != nil || restored[0].WithLaterTimes != want {
			t.Fatalf("Restore(NoRecordTimes) = %+v, %v, want %d records with later times", restored, err, want)
		}
	}
}

func TestRestoreKeepsEndOffset(t *testing.T) {
	from, _ := newFixturesWithTimes(t)
	from.leaveGap("t", 2)
	from.cluster.SetTime(timesStart.Add(time.Minute))
	from.appendBatches("t", 0, 1)
	from.leaveGap("t", 3)

	dir := newBackupDir(t)
	from.mustBackUp(dir)

	for _, c := range []struct {
		until time.Time
		want  int64
	}{{time.Time{}, 126}, {timesStart.Add(50 * time.Second), 122}, {timesStart.Add(2 * time.Minute), 126}} {
		to := newFixture(t)
		for range 2 {
			_, err := Restore(to.ctx(), to.client, RestoreOptions{Dir: dir, Until: c.until})
			to.must(err)
			if got := to.describeExactly("t").GetPartitions()[0].GetHighWatermark(); got != c.want {
				t.Errorf("end offset after a restore until %v = %d, want %d", c.until, got, c.want)
			}
		}
	}
}
