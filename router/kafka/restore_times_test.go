package kafka_test

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	timedRecordCount = 20
	timedRetention   = 2 * time.Minute
	// timedEndOffset includes the marker of the last record's transaction.
	timedEndOffset = timedRecordCount + 1
)

// startTimedCluster starts a cluster whose context outlasts the retention periods of the test.
func startTimedCluster(t *testing.T, size int) *cluster {
	c := startCluster(t, size)
	ctx, cancel := context.WithTimeout(t.Context(), 5*timedRetention)
	t.Cleanup(cancel)

	c.ctx = ctx
	return c
}

// backUpTimedTopic backs up the topic "timed", whose records are two seconds apart and end with a transaction.
// The consumer group "done" has read all of them. It returns a time just before each record was stored.
func backUpTimedTopic(c *cluster, dir string) (times []time.Time) {
	topic := client.NewTopic{Name: "timed", Partitions: 1, Replicas: 1}
	topic.Retention.Age = timedRetention
	id, _, err := c.goClient.CreateTopicOf(c.ctx, client.NewRequestID(), topic)
	must(c.t, err)

	transactor, err := c.goClient.NewTransactor(c.ctx, "tx", client.TransactorConfig{})
	must(c.t, err)
	defer transactor.Close()

	for i := range timedRecordCount {
		testkit.AdvanceClock(c.t, 2010*time.Millisecond)
		times = append(times, time.Now())
		if i < timedRecordCount-1 {
			_, err = c.goClient.AppendOnce(c.ctx, "timed", 0, client.Record{})
		} else {
			err = transactor.Do(c.ctx, func(tx *client.Tx) error {
				_, err := tx.Append(c.ctx, "timed", 0, client.Record{})
				return err
			})
		}
		must(c.t, err)
	}

	testkit.Eventually(c.t, "the marker is stored", func() bool {
		return describeTimed(c).GetPartitions()[0].GetHighWatermark() == timedEndOffset
	})
	must(c.t, c.goClient.CommitOffsets(c.ctx, "done", &multiraftv1.OffsetToCommit{TopicId: id, Offset: timedEndOffset}))

	_, err = backup.Backup(c.ctx, c.goClient, backup.Options{Dir: dir})
	must(c.t, err)
	return times
}

func describeTimed(c *cluster) *multiraftv1.DescribeResponse {
	desc, err := c.goClient.Describe(c.ctx, "timed", true)
	must(c.t, err)
	return desc
}

// TestRestoreKeepsTimesAndEnd restores records that have expired since the backup. They must stay for one pause
// of retention, and no longer.
func TestRestoreKeepsTimesAndEnd(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "backup")
		times := backUpTimedTopic(startTimedCluster(t, 1), dir)
		testkit.AdvanceClock(t, 2*timedRetention)

		to := startTimedCluster(t, 3)
		var notes string
		_, err := backup.Restore(to.ctx, to.goClient,
			backup.RestoreOptions{Dir: dir, Replicas: 3, Note: func(n string) { notes += n }})
		must(t, err)
		if !strings.Contains(notes, "--retention: timed") {
			t.Errorf("Restore() notes %q, want the topic with expired records", notes)
		}

		testkit.AdvanceClock(t, timedRetention/2)
		for want, at := range times {
			r, err := to.goClient.NewReader(to.ctx, "timed", client.ReadConfig{From: client.Time(at)})
			must(t, err)

			if got, err := r.Next(to.ctx); err != nil || got.Offset != int64(want) {
				t.Errorf("first record from %v = offset %d, %v, want %d", at, got.Offset, err, want)
			}
			r.Close()
		}

		checkConsumersReachEnd(t, to)

		pauseEnd := time.UnixMilli(describeTimed(to).GetRetentionPausedUntilMs())
		if left := time.Until(pauseEnd); left <= 0 || left > timedRetention/2 {
			t.Fatalf("retention is paused for %v more, want at most %v", left, timedRetention/2)
		}

		testkit.AdvanceClock(t, time.Until(pauseEnd))
		testkit.Eventually(t, "retention deletes the restored records", func() bool {
			return describeTimed(to).GetPartitions()[0].GetLogStart() == timedEndOffset
		})
	})
}

func checkConsumersReachEnd(t *testing.T, c *cluster) {
	consumer := c.kafkaClient(kgo.ConsumeTopics("timed"), kgo.KeepControlRecords(),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	defer consumer.Close()

	for next := int64(0); next < timedEndOffset; {
		fetches := consumer.PollFetches(c.ctx)
		must(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { next = r.Offset + 1 })
	}

	group, err := c.goClient.DescribeConsumerGroup(c.ctx, "done")
	must(t, err)
	got := group.GetPositions()
	if len(got) != 1 || got[0].GetCommitted() != timedEndOffset || got[0].GetLag() != 0 {
		t.Errorf("restored committed offsets = %v, want offset %d without lag", got, timedEndOffset)
	}
}

// TestUnfinishedRestoreKeepsExpired checks that an interrupted restore outlasts the pause of a finished one, and
// that a time needs keep_offsets, which has the permission check.
func TestUnfinishedRestoreKeepsExpired(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		c := startTimedCluster(t, 1)
		topic := client.NewTopic{Name: "timed", Partitions: 1, Replicas: 1, Restore: &multiraftv1.TopicRestore{}}
		topic.Retention.Age = timedRetention
		_, _, err := c.goClient.CreateTopicOf(c.ctx, client.NewRequestID(), topic)
		must(t, err)

		batch, err := recordbatch.Encode(nil, recordbatch.None, []client.Record{{}})
		must(t, err)

		for _, keepOffsets := range []bool{false, true} {
			p, err := c.goClient.NewProducer(c.ctx, "timed", client.ProducerConfig{KeepOffsets: keepOffsets})
			must(t, err)

			_, err = p.AppendBatchWithTime(c.ctx, 0, batch, time.Now().Add(-time.Hour))
			must(t, err)

			err = p.Close(c.ctx)
			if keepOffsets && err != nil || !keepOffsets && !errors.Is(err, client.InvalidArgument) {
				t.Errorf("timed append with KeepOffsets %v = %v, want success only with it", keepOffsets, err)
			}
		}

		testkit.AdvanceClock(t, 3*timedRetention)
		if got := describeTimed(c).GetPartitions()[0]; got.GetLogStart() != 0 || got.GetHighWatermark() != 1 {
			t.Errorf("partition of an unfinished restore = %v, want its expired record", got)
		}
	})
}

func TestCreateTopicValidateOnly(t *testing.T) {
	testkit.Integration(t)
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		check := func(replicas uint32, settings map[string]string) (int, error) {
			topic := client.NewTopic{Name: "new", Partitions: 1, Replicas: replicas, Settings: settings}
			return c.goClient.Restores().CheckTopic(c.ctx, topic)
		}

		if limit, err := check(3, nil); err != nil || limit == 0 {
			t.Errorf("CheckTopic(valid topic) = %d, %v, want a limit for batches", limit, err)
		}
		if _, err := check(5, nil); !errors.Is(err, client.NotEnoughNodes) {
			t.Errorf("CheckTopic(5 replicas) = %v, want NotEnoughNodes", err)
		}
		for name, value := range map[string]string{"min.insync.replicas": "3", "remote.storage.enable": "true"} {
			if _, err := check(3, map[string]string{name: value}); !errors.Is(err, client.InvalidArgument) {
				t.Errorf("CheckTopic(%s=%s) = %v, want InvalidArgument", name, value, err)
			}
		}

		if topics, err := c.goClient.ListTopicsFromLeader(c.ctx); err != nil || len(topics) > 0 {
			t.Errorf("ListTopics() = %v, %v, want no topics", topics, err)
		}
	})
}
