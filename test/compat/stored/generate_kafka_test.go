package stored

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func (g *generator) kafkaClient(opts ...kgo.Opt) *kgo.Client {
	opts = append(opts, kgo.SeedBrokers(g.Addrs[1].Kafka), kgo.MetadataMinAge(100*time.Millisecond))
	cl, err := kgo.NewClient(opts...)
	g.must(err)
	g.t.Cleanup(cl.Close)
	return cl
}

func (g *generator) kafkaAdmin() *kadm.Client { return kadm.NewClient(g.kafkaClient()) }

// produce writes records with a header to a topic that has one partition. An empty value is a tombstone.
func (g *generator) produce(cl *kgo.Client, name string, keysAndValues ...string) (written []record) {
	var batch []*kgo.Record
	for pair := range slices.Chunk(keysAndValues, 2) {
		r := &kgo.Record{Topic: name, Key: []byte(pair[0]), Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("v")}}}
		if pair[1] != "" {
			r.Value = []byte(pair[1])
		}
		batch = append(batch, r)
	}
	g.must(cl.ProduceSync(g.ctx, batch...).FirstErr())

	for _, r := range batch {
		written = append(written, record{
			Offset: r.Offset, Key: string(r.Key), Value: string(r.Value), Tombstone: r.Value == nil,
			Headers: "h=v;", TimestampMillis: r.Timestamp.UnixMilli(),
		})
	}
	return written
}

func (t *topic) add(records []record) { t.Partitions[0] = append(t.Partitions[0], records...) }

// writeCompressedBatches uses one idempotent producer per codec, and one producer that is not idempotent.
func (g *generator) writeCompressedBatches() {
	compressed := g.Data.Topics["compressed"]
	value := strings.Repeat("compressible ", 40)
	for _, codec := range []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(),
		kgo.Lz4Compression(), kgo.ZstdCompression(),
	} {
		cl := g.kafkaClient(kgo.ProducerBatchCompression(codec))
		compressed.add(g.produce(cl, "compressed", "a", value, "b", value, "c", ""))

		id, _, err := cl.ProducerID(g.ctx)
		g.must(err)
		g.Data.Sequences[id] = 2
	}

	compressed.add(g.produce(g.kafkaClient(kgo.DisableIdempotentWrite()), "compressed", "d", value))
}

func (g *generator) changeTopicSetting() {
	const setting = "max.message.bytes"
	value := fmt.Sprint(g.round * 100_000)
	altered, err := g.kafkaAdmin().AlterTopicConfigs(g.ctx, []kadm.AlterConfig{{Name: setting, Value: &value}}, "plain")
	g.must(err)
	g.must(altered[0].Err)
	g.Data.Topics["plain"].Settings[setting] = value
}

// createCompactedTopic also runs on releases that accept the cleanup policy, but do not compact.
func (g *generator) createCompactedTopic() {
	settings := map[string]string{
		"cleanup.policy": "compact", "segment.ms": "1",
		"delete.retention.ms": "9000000000000", // Tombstones stay for 285 years.
	}
	if g.has(raftcore.FeatureCompaction) {
		settings["min.cleanable.dirty.ratio"] = "0.0"
	}

	configs := map[string]*string{}
	for name, value := range settings {
		configs[name] = &value
	}

	_, err := g.kafkaAdmin().CreateTopic(g.ctx, 1, nodeCount, configs, "compacted")
	g.must(err)
	g.Data.Topics["compacted"] = &topic{
		Partitions: make([][]record, 1), Settings: settings, Compacting: g.has(raftcore.FeatureCompaction),
	}
}

func (g *generator) writeCompactedTopic() {
	compacted := g.Data.Topics["compacted"]
	once := fmt.Sprint("once", g.round)
	compacted.add(g.produce(g.kafkaClient(), "compacted",
		"changed", "old", once, "kept", "removed", "old", "changed", "new", "removed", ""))
	if !compacted.Compacting {
		return
	}

	latest := map[string]int64{}
	for _, r := range compacted.Partitions[0] {
		latest[r.Key] = r.Offset
	}
	compacted.Partitions[0] = slices.DeleteFunc(compacted.Partitions[0], func(r record) bool {
		return r.Offset != latest[r.Key]
	})

	testkit.Eventually(g.t, "the topic is compacted", func() bool {
		return !strings.Contains(g.mrctl("", "read compacted --from start --to end"), "old")
	})
}

// deleteRecords moves the log start offset into the middle of a batch.
func (g *generator) deleteRecords() {
	g.appendLines("trimmed", 0, 10)
	records := &g.Data.Topics["trimmed"].Partitions[0]
	*records = (*records)[4:]

	var before kadm.Offsets
	before.AddOffset("trimmed", 0, (*records)[0].Offset, -1)
	deleted, err := g.kafkaAdmin().DeleteRecords(g.ctx, before)
	g.must(err)
	g.must(deleted.Error())
}

// commitOffsets commits for the same consumer group in each round, and for a new one.
func (g *generator) commitOffsets() {
	for i, group := range []string{"billing", fmt.Sprint("export", g.round)} {
		g.Data.Offsets[group] = int64(3*g.round + i)
		g.mrctl("", fmt.Sprintf("consumer reset %s --topic plain --partition 0 --to %d", group, g.Data.Offsets[group]))
	}
}

// writeTransactions commits, aborts and commits again.
func (g *generator) writeTransactions() {
	ended := g.Data.Topics["transactions"]
	cl := g.kafkaClient(kgo.TransactionalID("ended"))
	for _, commit := range []kgo.TransactionEndTry{kgo.TryCommit, kgo.TryAbort, kgo.TryCommit} {
		g.must(cl.BeginTransaction())
		records := g.produce(cl, "transactions", "a", fmt.Sprint("commit=", commit), "b", "second")
		g.must(cl.EndTransaction(g.ctx, commit))

		if commit {
			ended.add(records)
		} else {
			ended.Uncommitted = append(ended.Uncommitted, records...)
		}
	}
}

func (g *generator) leaveTransactionOpen() {
	const id = "open"
	open := g.Data.Topics["open"]
	cl := g.kafkaClient(kgo.TransactionalID(id), kgo.TransactionTimeout(15*time.Minute))
	g.must(cl.BeginTransaction())
	open.Uncommitted = append(open.Uncommitted, g.produce(cl, "open", "a", id)...)
	g.Data.OpenTransactions = append(g.Data.OpenTransactions, id)
}

// runJobs finishes all jobs, one of them as a dead record, and then adds a job that waits.
func (g *generator) runJobs() {
	jobs, producer := g.Data.Topics["jobs"], g.kafkaClient()
	jobs.add(g.produce(producer, "jobs", "a", "good", "b", "bad"))

	worker := g.kafkaClient(kgo.ShareGroup(queueName), kgo.ConsumeTopics("jobs"),
		kgo.FetchMaxWait(100*time.Millisecond))
	for range g.Data.Queue.Waiting + 2 {
		fetches := worker.PollRecords(g.ctx, 1)
		g.must(fetches.Err())

		job, status := fetches.Records()[0], kgo.AckAccept
		if string(job.Value) == "bad" {
			status = kgo.AckReject
		}
		job.Ack(status)
	}
	g.must(worker.FlushAcks(g.ctx))
	worker.Close()

	jobs.add(g.produce(producer, "jobs", "c", "waiting"))
	g.Data.Queue.Waiting = 1
	g.Data.Queue.Dead++
}
