package node

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const jobValueBytes = 17 << 20

// largeTopic is the topic "jobs", whose record at offset i has the value largeValue(i).
type largeTopic struct {
	*jobQueue
	end int64
}

func largeValue(offset int64) []byte { return bytes.Repeat([]byte{byte(offset)}, jobValueBytes) }

func (l *largeTopic) alterTopic(name string, settings map[string]string) {
	_, err := l.AlterTopicWith(l.ctx, name, client.TopicChange{Settings: settings})
	must(l, err)
}

// appendBatch appends a small record, whose key is always the same, and a large one.
func (l *largeTopic) appendBatch(codec recordbatch.Codec, key string) {
	l.Helper()
	b, err := recordbatch.Encode(nil, recordbatch.None, []client.Record{
		{Key: []byte("small"), TimestampMillis: 1},
		{Key: []byte(key), Value: largeValue(l.end + 1), TimestampMillis: 1},
	})
	must(l, err)
	b, err = recordbatch.CompressLarge(b, codec)
	must(l, err)

	p, err := l.NewProducer(l.ctx, "jobs", client.ProducerConfig{})
	must(l, err)
	_, err = p.AppendBatch(l.ctx, 0, b)
	must(l, errors.Join(err, p.Close(l.ctx)))
	l.end += 2
}

// readOffsets verifies the large records of a topic, and returns the offsets of all.
func (l *largeTopic) readOffsets(topic string) (offsets []int64) {
	l.Helper()
	r, err := l.NewReader(l.ctx, topic, client.ReadConfig{})
	must(l, err)
	defer func() { must(l, r.Close()) }()

	for {
		record, err := r.Next(l.ctx)
		if errors.Is(err, io.EOF) {
			return offsets
		}

		must(l, err)
		if record.Offset%2 == 1 && !bytes.Equal(record.Value, largeValue(record.Offset)) {
			l.Fatalf("offset %d of %s has a wrong value of %d bytes", record.Offset, topic, len(record.Value))
		}
		offsets = append(offsets, record.Offset)
	}
}

func (l *largeTopic) wantOffsets(topic string, want ...int64) {
	l.Helper()
	if got := l.readOffsets(topic); !slices.Equal(got, want) {
		l.Fatalf("%s has the offsets %v, want %v", topic, got, want)
	}
}

func (l *largeTopic) awaitHealthy() {
	testkit.Eventually(l.T, "the cluster is healthy", func() bool {
		health, err := l.ClusterHealth(l.ctx)
		return err == nil && health.GetHealthy()
	})
}

func TestFeaturesWorkWithLargeRecords(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		cluster, q := startJobCluster(t, 3, withOnDiskStore(t))
		l := &largeTopic{jobQueue: q}
		q.create(1, 3)
		q.createDeadLetterTopic()
		q.configureMissingDeadLetterTopic()
		for _, topic := range []string{"jobs", "dead"} {
			l.alterTopic(topic, map[string]string{"max.message.bytes": "20000000"})
		}

		// Node 3 must get the entries from the leader's disk, because the next append needs it.
		cluster.Stop(3)
		l.appendBatch(recordbatch.Plain, "a")
		l.appendBatch(recordbatch.Zstd, "b")
		cluster.Start(3)
		cluster.Stop(1)
		l.appendBatch(recordbatch.Plain, "a")
		l.wantOffsets("jobs", 0, 1, 2, 3, 4, 5)
		cluster.Start(1)
		l.awaitHealthy()

		for _, job := range q.receive(6) {
			offset, action := job.GetOffset(), acceptJob
			if offset%2 == 1 && !bytes.Equal(job.GetRecord().GetValue(), largeValue(offset)) {
				t.Fatalf("job %d has a wrong value", offset)
			}
			if offset < 2 {
				action = rejectJob
			}
			must(t, q.acknowledge(job, action))
		}
		testkit.Eventually(t, "the dead letters are written", func() bool { return len(l.readOffsets("dead")) == 2 })

		l.alterTopic("jobs", map[string]string{"cleanup.policy": "compact", "max.compaction.lag.ms": "1"})
		testkit.Eventually(t, "the topic is compacted", func() bool {
			return slices.Equal(l.readOffsets("jobs"), []int64{3, 4, 5})
		})

		l.backUpAndRestore()
		l.wantOffsets("again", 3, 4, 5)
	})
}

func (l *largeTopic) backUpAndRestore() (dir string) {
	dir = filepath.Join(l.TempDir(), "backup")
	_, err := backup.Backup(l.ctx, l.Client, backup.Options{Dir: dir, Topics: []string{"jobs"}})
	must(l, err)
	_, err = backup.Restore(l.ctx, l.Client, backup.RestoreOptions{Dir: dir, As: "again"})
	must(l, err)
	return dir
}

func TestRestoreOfLargeRecordsNeedsOnlyMemory(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 1)
		l := &largeTopic{jobQueue: q}
		q.create(1, 1)
		l.alterTopic("jobs", map[string]string{"max.message.bytes": "20000000"})
		l.appendBatch(recordbatch.Zstd, "a")
		l.appendBatch(recordbatch.Plain, "b")
		l.alterTopic("jobs", map[string]string{"max.message.bytes": "1000000"})
		dir := l.backUpAndRestore()
		l.wantOffsets("again", 0, 1, 2, 3)

		_, small := startJobCluster(t, 1, func(cfg *Config) { cfg.MemoryBytes = 256 << 20 })
		_, err := backup.Restore(l.ctx, small.Client, backup.RestoreOptions{Dir: dir})
		if !strings.Contains(fmt.Sprint(err), "--memory") {
			t.Errorf("Restore() onto a small node = %v, want an error that names --memory", err)
		}
		if topics, err := small.ListTopics(l.ctx); err != nil || len(topics) > 0 {
			t.Errorf("ListTopics() after the refusal = %v, %v, want no topics", topics, err)
		}
	})
}

// The nodes of "multiraftd dev" share its --memory, so the advice must be for all three.
func TestMemoryAdviceCoversAllDevNodes(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 3, func(cfg *Config) { cfg.MemoryBytes, cfg.Development = 384<<20, true })
		q.create(1, 3)
		(&largeTopic{jobQueue: q}).alterTopic("jobs", map[string]string{"max.message.bytes": "16777216"})
		testkit.Eventually(t, "health names the memory of the process", func() bool {
			health, err := q.ClusterHealth(q.ctx)
			return err == nil && strings.Contains(health.String(), "restart multiraftd dev with --memory 1536MiB")
		})
	})
}

func TestNodeWithLeastMemoryLimitsBatches(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 3, func(cfg *Config) {
			if cfg.ID == 3 {
				cfg.MemoryBytes = 384 << 20
			}
		})

		l := &largeTopic{jobQueue: q}
		q.create(1, 3)
		l.alterTopic("jobs", map[string]string{"max.message.bytes": "20000000"})
		testkit.Eventually(t, "health names node 3", func() bool {
			health, err := q.ClusterHealth(q.ctx)
			return err == nil && strings.Contains(health.String(), "node 3 has too little memory")
		})

		for _, valueBytes := range []int{13 << 20, jobValueBytes} {
			b, err := recordbatch.Encode(nil, recordbatch.None, []client.Record{{Value: make([]byte, valueBytes)}})
			must(t, err)
			p, err := q.NewProducer(q.ctx, "jobs", client.ProducerConfig{})
			must(t, err)

			_, err = p.AppendBatch(q.ctx, 0, b)
			if err = errors.Join(err, p.Close(q.ctx)); !errors.Is(err, client.BatchTooLarge) ||
				!strings.Contains(fmt.Sprint(err), "--memory") {
				t.Errorf("append of %d bytes = %v, want BatchTooLarge for lack of memory", valueBytes, err)
			}
		}
	})
}
