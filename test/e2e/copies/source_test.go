package copies

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	// shortRetention is longer than the time between a scenario's first record and its copy.
	shortRetention = 4 * time.Minute
	// jobDelay is longer than any scenario.
	jobDelay = 2 * time.Hour
)

// source fills the cluster that is copied. This file has its topics, schemas and records.
type source struct {
	*cluster
	s *scenario

	transactor *client.Transactor
	schemaIDs  map[string][]int // the versions of each topic's schema
	records    int              // the number of records so far, which makes each value unique
	// seconds holds the start of each second in which records were stored.
	seconds []time.Time
}

// startSource returns a cluster that has every kind of state that the scenario plans.
func startSource(c *cluster, s *scenario) *source {
	src := &source{cluster: c, s: s, schemaIDs: map[string][]int{}}
	if s.source.hasDefaults {
		c.setDefaults(map[string]string{
			"num.partitions": "7", "log.retention.ms": "-1", "offsets.retention.minutes": "99999",
		})
	}
	src.createUsers()

	var err error
	src.transactor, err = c.NewTransactor(c.ctx, "writer", client.TransactorConfig{})
	c.must(err)
	c.t.Cleanup(src.transactor.Close)

	for _, topic := range s.source.topics {
		src.createPlannedTopic(topic)
	}

	src.produce()
	for _, topic := range s.source.topics {
		src.removeOldRecords(topic)
	}

	src.createQueue()
	src.consume(firstGroup, secondGroup)
	return src
}

// continueWork adds schema versions and records, and lets the consumers and workers advance.
func (src *source) continueWork() {
	for _, topic := range src.s.source.topics {
		src.registerVersion(topic)
	}
	src.produce()
	src.consume(firstGroup, secondGroup, lateGroup)
}

func (src *source) createPlannedTopic(p topicPlan) {
	topic := client.NewTopic{Name: p.name, Partitions: uint32(p.partitions), Settings: map[string]string{
		"max.message.bytes": fmt.Sprint(100_000 + src.s.rand.IntN(1000)),
	}}
	topic.Retention = pick(src.s, client.Retention{}, client.Retention{Age: 90 * 24 * time.Hour, Bytes: 1 << 30})

	if p.expires {
		topic.Retention.Age = shortRetention
	}
	if p.compacted {
		topic.Settings["cleanup.policy"] = "compact"
		topic.Retention = client.Retention{}
	}
	if p.logAppendTime {
		topic.Settings["message.timestamp.type"] = "LogAppendTime"
	}
	if p.validates {
		topic.Settings["confluent.value.schema.validation"] = "true"
		topic.Settings["schema.validation.payload"] = "true"
	}

	src.createTopic(topic)
	src.registerVersion(p)
	if p.encoding != plainText {
		level := sr.SetCompatibility{Level: pick(src.s, sr.CompatNone, sr.CompatBackwardTransitive)}
		src.must(src.registry.SetCompatibility(src.ctx, level, p.name+"-value")[0].Err)
	}
}

// registerVersion registers the next version of a topic's schema. The versions differ only in their
// descriptions, so encodeValue fits them all.
func (src *source) registerVersion(p topicPlan) {
	description := fmt.Sprintf("version %d of %s", len(src.schemaIDs[p.name])+1, p.name)

	var schema sr.Schema
	switch p.encoding {
	case plainText:
		return
	case avro:
		src.register("money", sr.Schema{
			Schema: `{"type":"record","name":"Money","fields":[{"name":"cents","type":"long"}]}`,
		})
		schema.References = []sr.SchemaReference{{Name: "Money", Subject: "money", Version: 1}}
		schema.Schema = fmt.Sprintf(`{"type":"record","name":"Order","doc":%q,"fields":[`+
			`{"name":"price","type":"Money"},{"name":"quantity","type":"long"}]}`, description)
	case jsonSchema:
		schema.Type = sr.TypeJSON
		schema.Schema = fmt.Sprintf(`{"type":"object","description":%q,"properties":{"cents":{"type":"integer"}}}`,
			description)
	}

	src.schemaIDs[p.name] = append(src.schemaIDs[p.name], src.register(p.name+"-value", schema))
}

func (src *source) encodeValue(p topicPlan) []byte {
	src.records++
	if p.encoding == plainText {
		return fmt.Appendf(nil, "value %d", src.records)
	}

	ids := src.schemaIDs[p.name]
	value := binary.BigEndian.AppendUint32([]byte{0}, uint32(ids[len(ids)-1]))
	if p.encoding == jsonSchema {
		return fmt.Appendf(value, `{"cents":%d}`, src.records)
	}
	return binary.AppendVarint(binary.AppendVarint(value, int64(src.records)), 2)
}

func (src *source) newRecord(p topicPlan) client.Record {
	r := client.Record{
		Key:             fmt.Appendf(nil, "key %d", src.s.rand.IntN(5)),
		Value:           src.encodeValue(p),
		TimestampMillis: time.Now().UnixMilli(),
	}
	if p.oldTimestamps {
		r.TimestampMillis -= src.s.rand.Int64N((400 * 24 * time.Hour).Milliseconds())
	}
	if src.s.chance(10) {
		r.Value = nil
	}
	if src.s.chance(15) {
		due := time.Now().Add(jobDelay).UTC().Format(time.RFC3339)
		r.Headers = []client.Header{{Key: "multiraft.delay", Value: []byte(due)}}
	}
	return r
}

// produce writes to every topic in several different seconds. A partition's first batch has at least
// three records, and a transactional topic ends with a marker.
func (src *source) produce() {
	const steps = 3
	for step := range steps {
		src.seconds = append(src.seconds, time.Now().Truncate(time.Second))

		for _, topic := range src.s.source.topics {
			if topic.transactional && step > 0 {
				src.transact(topic)
			} else {
				src.appendBatches(topic)
			}
		}
		testkit.AdvanceClock(src.t, time.Second+time.Duration(src.s.rand.IntN(1000))*time.Millisecond)
	}

	for _, topic := range src.s.source.topics {
		src.awaitPartitions(topic.name, "has no open transaction", func(p *multiraftv1.PartitionInfo) bool {
			return p.LastStableOffset == nil || p.GetLastStableOffset() == p.GetHighWatermark()
		})
	}
}

func (src *source) appendBatches(p topicPlan) {
	producer, err := src.NewProducer(src.ctx, p.name, client.ProducerConfig{Compression: p.compression})
	src.must(err)

	for partition := range p.partitions {
		for range 3 + src.s.rand.IntN(3) {
			_, err := producer.Append(src.ctx, partition, src.newRecord(p))
			src.must(err)
		}
	}
	src.must(producer.Close(src.ctx))
}

var errAbort = errors.New("the scenario aborts this transaction")

func (src *source) transact(p topicPlan) {
	outcome := pick(src.s, nil, nil, errAbort)
	err := src.transactor.Do(src.ctx, func(tx *client.Tx) error {
		for range 1 + src.s.rand.IntN(4) {
			ticket, err := tx.Append(src.ctx, p.name, src.s.rand.IntN(p.partitions), src.newRecord(p))
			if err == nil {
				_, err = ticket.Wait(src.ctx)
			}
			if err != nil {
				return err
			}
		}
		return outcome
	})
	if !errors.Is(err, outcome) {
		src.t.Fatalf("Do(transaction in %s) = %v, want %v", p.name, err, outcome)
	}
}

// removeOldRecords deletes a prefix that ends inside a batch, or compacts the topic once.
func (src *source) removeOldRecords(p topicPlan) {
	if p.prefixDeleted {
		id := src.describe(p.name).GetTopicId()
		src.must(src.DeleteRecords(src.ctx, id, 0, 1+src.s.rand.Int64N(2)))
	}

	if p.compacted {
		const lag = "max.compaction.lag.ms"
		src.configure(p.name, client.TopicChange{Settings: map[string]string{lag: "1000"}})
		src.awaitPartitions(p.name, "is compacted", func(p *multiraftv1.PartitionInfo) bool {
			return p.GetCleanEnd() == p.GetHighWatermark()
		})
		// Without the setting, neither cluster compacts again while the scenario runs.
		src.configure(p.name, client.TopicChange{ResetSettings: []string{lag}})
	}

	if p.tiered {
		src.configure(p.name, client.TopicChange{Settings: map[string]string{
			"remote.storage.enable": "true", "local.retention.ms": "1000", "segment.ms": "2000",
		}})
	}
}

// awaitUploads waits until all records of the tiered topics are in the bucket.
func (src *source) awaitUploads() {
	for _, topic := range src.s.source.topics {
		if topic.tiered {
			src.awaitPartitions(topic.name, "is in the bucket", func(p *multiraftv1.PartitionInfo) bool {
				return p.GetTiering().GetRemoteEnd() == p.GetHighWatermark()
			})
		}
	}
}
