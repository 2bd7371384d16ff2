package mirror

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const killCount = 20

// codecs is indexed by the number that a batch's attributes hold. Each name is a value of the
// setting compression.type, and also a topic with that setting.
var codecs = []struct {
	name  string
	codec kgo.CompressionCodec
}{
	{"uncompressed", kgo.NoCompression()},
	{"gzip", kgo.GzipCompression()},
	{"snappy", kgo.SnappyCompression()},
	{"lz4", kgo.Lz4Compression()},
	{"zstd", kgo.ZstdCompression()},
}

// TestRecordsSurviveKills checks that both clusters have the same committed records at the same
// offsets, after the copier, the nodes and the broker were killed under load.
func TestRecordsSurviveKills(t *testing.T) {
	t.Parallel()
	t.Run("Kafka4.4", func(t *testing.T) { testRecordsSurviveKills(t, kafka44) })
	t.Run("Kafka3.9", func(t *testing.T) { testRecordsSurviveKills(t, kafka39) })
}

func testRecordsSurviveKills(t *testing.T, release string) {
	t.Parallel()
	password := rand.Text()
	f := newFixture(t, startSecureBroker(t, release, password))
	topics := slices.Concat(writeUnusualBatches(t, f.broker), writeBrokerCompressed(t, f.source))

	f.source.CreateTopic(t, "open", 1, nil)
	f.source.produce(t, "open", keyed("before")...)
	endTransaction := f.source.beginTransaction(t, "open", keyed("inside")...)
	f.source.produce(t, "open", keyed("after")...)

	writers := startMixedLoad(t, f.source)
	f.mrctl(t, "mirror", "check", "--source", sourceFile)
	copyWithKills(t, f)
	writers.stop()

	checkEqual(t, "end offsets during the open transaction", f.target.endOffsets(t, "open"), []int64{1})
	endTransaction(kgo.TryCommit)
	f.source.transact(t, "open", kgo.TryAbort, keyed("aborted")...)

	testkit.Must(t, f.cluster.WaitHealthy(testkit.Context(t)))
	f.promote(t, "--all", "--quiet", "2s")
	for _, topic := range append(topics, "open", "mixed", "append-time") {
		f.checkIdentical(t, topic)
	}

	checkMixedLoad(t, f.source)
	checkPasswordIsHidden(t, f, password)
}

// writeBrokerCompressed lets the broker compress a topic with each codec, because Java frames some
// codecs differently from franz-go.
func writeBrokerCompressed(t *testing.T, source *kafkaClient) (topics []string) {
	for i, c := range codecs {
		source.CreateTopic(t, c.name, 1, harness.Settings{"compression.type": c.name})
		source.produce(t, c.name, variedRecords(i, 1)...)
		source.waitForBatch(t, c.name, 0, "has the topic's codec", func(b *kmsg.RecordBatch) bool {
			return int(b.Attributes) == i
		})
		topics = append(topics, c.name)
	}
	return topics
}

// startMixedLoad writes to the topic "append-time", and with each codec to the topic "mixed". Two
// more producers write overlapping transactions to that topic, and abort every third.
func startMixedLoad(t *testing.T, source *kafkaClient) *load {
	const partitions = 3
	source.CreateTopic(t, "mixed", partitions, nil)
	source.CreateTopic(t, "append-time", partitions, harness.Settings{"message.timestamp.type": "LogAppendTime"})

	l := newLoad(t)
	producers := []*kgo.Client{source.newProducer(t, "append-time")}
	for _, c := range codecs {
		producers = append(producers, source.newProducer(t, "mixed", kgo.ProducerBatchCompression(c.codec)))
	}
	for _, producer := range producers {
		l.repeat(func(ctx context.Context, round int) error {
			return send(ctx, producer, variedRecords(round, partitions)...)
		})
	}

	for _, id := range []string{"first", "second"} {
		producer := source.newProducer(t, "mixed", kgo.TransactionalID(id))
		l.repeat(func(ctx context.Context, round int) error {
			return errors.Join(
				producer.BeginTransaction(),
				send(ctx, producer, variedRecords(round, partitions)...),
				send(ctx, producer, variedRecords(-round, partitions)...),
				producer.EndTransaction(ctx, round%3 != 0),
			)
		})
	}
	return l
}

// checkMixedLoad checks that the source has every kind of record that startMixedLoad should write.
func checkMixedLoad(t *testing.T, source *kafkaClient) {
	mixed, err := source.ReadCommitted(t.Context(), "mixed")
	testkit.Must(t, err)

	for i, c := range codecs {
		hasCodec := func(r *kgo.Record) bool { return int(r.Attrs.CompressionType()) == i }
		if !slices.ContainsFunc(mixed.Records, hasCodec) {
			t.Errorf("the source has no record with codec %s", c.name)
		}
	}

	if !slices.ContainsFunc(mixed.Records, func(r *kgo.Record) bool { return r.Attrs.IsTransactional() }) {
		t.Error("the source has no committed transaction")
	}
	if mixed.MissingOffsetCount == 0 {
		t.Error("the source has no aborted transaction")
	}
	if source.read(t, "append-time")[0].Attrs.TimestampType() != 1 {
		t.Error("the source did not use LogAppendTime")
	}
}

// copyWithKills starts the copier, and kills one process whenever new records have been copied.
func copyWithKills(t *testing.T, f *fixture) {
	killCopier := f.startCopier(t)
	for i := range killCount {
		ends := f.source.endOffsets(t, "mixed")
		for partition := range ends {
			ends[partition]++
		}
		f.target.waitForEnds(t, "mixed", ends)

		switch {
		case i%10 == 5:
			f.broker.jvm.Kill(t)
			f.broker.start(t)
		case i%2 == 0:
			killCopier()
			killCopier = f.startCopier(t)
		default:
			node := 1 + i%harness.NodeCount
			_, err := f.cluster.Kill(node)
			testkit.Must(t, err)
			testkit.Must(t, f.cluster.Start(node))
		}
	}
}

// checkPasswordIsHidden searches the logs and the output of all commands, including a failed login.
func checkPasswordIsHidden(t *testing.T, f *fixture, password string) {
	writeFile(t, f.path("wrong.properties"), strings.ReplaceAll(f.broker.properties, password, password+"-wrong"))
	output, err := f.tryMrctl(t, "mirror", "run", "--source", "wrong.properties")
	if err == nil || !strings.Contains(output, "SASL") {
		t.Errorf("mirror run with a wrong password = %v, want a SASL error:\n%s", err, output)
	}

	f.mrctl(t, "mirror", "status", "-o", "json")
	writeFile(t, f.path("mrctl.log"), f.mrctlOutput.String())
	for _, name := range []string{"mrctl.log", "copier.log", "node1.log", "node2.log", "node3.log"} {
		if strings.Contains(readFile(t, f.path(name)), password) {
			t.Errorf("%s contains the password", name)
		}
	}
}
