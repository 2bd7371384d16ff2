package kafka_test

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/proto/consumerprotocol"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const offsetsTopic = "__consumer_offsets"

func (c *cluster) switchOffsetsTopic(value string) {
	c.t.Helper()
	_, err := c.goClient.AlterClusterDefaults(testkit.Context(c.t), map[string]string{"offsets.topic.enable": value})
	must(c.t, err)
}

// commitToTopic commits an offset for partition 0, from outside the consumer group.
func (c *cluster) commitToTopic(group, topic string, offset int64) {
	c.t.Helper()
	ctx := testkit.Context(c.t)
	d, err := c.goClient.Describe(ctx, topic, false)
	must(c.t, err)

	commit := &multiraftv1.OffsetToCommit{TopicId: d.GetTopicId(), Offset: offset}
	must(c.t, c.goClient.CommitOffsets(ctx, group, commit))
}

// offsetsWatcher is a Kafka consumer of the offsets topic. It keeps each key's last value as text:
// "GROUP TOPIC/PARTITION=OFFSET", or "GROUP=[CLIENT_ID:ASSIGNMENT ...]".
type offsetsWatcher struct {
	*cluster
	consumer    *kgo.Client
	values      map[string]string
	recordCount int
}

func (c *cluster) watchOffsetsTopic(opts ...kgo.Opt) *offsetsWatcher {
	consumer := c.kafkaClient(append(opts, kgo.ConsumeTopics(offsetsTopic), kgo.MetadataMinAge(time.Second))...)
	return &offsetsWatcher{cluster: c, consumer: consumer, values: map[string]string{}}
}

func (w *offsetsWatcher) lines() (lines []string) {
	for key, value := range w.values {
		lines = append(lines, key+"="+value)
	}
	return slices.Sorted(slices.Values(lines))
}

// await reads until the keys that are not deleted are exactly the given ones.
func (w *offsetsWatcher) await(want ...string) {
	w.t.Helper()
	slices.Sort(want)
	for ctx := testkit.Context(w.t); !slices.Equal(w.lines(), want); {
		if ctx.Err() != nil {
			w.t.Fatalf("%s has %q, want %q", offsetsTopic, w.lines(), want)
		}
		w.consumer.PollFetches(ctx).EachRecord(w.apply)
	}
}

// countNewRecords reads for several publishing intervals.
func (w *offsetsWatcher) countNewRecords() int {
	ctx, cancel := context.WithTimeout(w.t.Context(), 3*time.Second)
	defer cancel()

	before := w.recordCount
	for ctx.Err() == nil {
		w.consumer.PollFetches(ctx).EachRecord(w.apply)
	}
	return w.recordCount - before
}

func (w *offsetsWatcher) apply(r *kgo.Record) {
	key, format := w.decodeKey(r.Key)
	if key == "" { // a new leader's tombstone
		return
	}

	w.recordCount++
	if r.Value == nil {
		delete(w.values, key)
	} else {
		w.values[key] = format(r.Value)
	}
}

func (w *offsetsWatcher) decodeKey(key []byte) (text string, formatValue func([]byte) string) {
	if key[1] == 2 {
		var k kmsg.GroupMetadataKey
		must(w.t, k.ReadFrom(key))
		return k.Group, w.formatGroup
	}

	var k kmsg.OffsetCommitKey
	must(w.t, k.ReadFrom(key))
	return fmt.Sprintf("%s %s/%d", k.Group, k.Topic, k.Partition), w.formatOffset
}

func (w *offsetsWatcher) formatOffset(value []byte) string {
	var v kmsg.OffsetCommitValue
	must(w.t, v.ReadFrom(value))
	return fmt.Sprint(v.Offset)
}

func (w *offsetsWatcher) formatGroup(value []byte) string {
	var v kmsg.GroupMetadataValue
	must(w.t, v.ReadFrom(value))

	var members []string
	for _, m := range v.Members {
		assigned, err := consumerprotocol.ParseAssignment(m.Assignment)
		must(w.t, err)
		members = append(members, fmt.Sprintf("%s:%v", m.ClientID, assigned))
	}
	return fmt.Sprint(members)
}
