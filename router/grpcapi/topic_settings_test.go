package grpcapi

import (
	"context"
	"testing"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// setTopicSetting changes one setting of a topic, and waits until the node uses it.
func (n *testNode) setTopicSetting(ctx context.Context, topic uint64, name, value string) error {
	_, err := n.adminClient.AlterTopic(ctx, &multiraftv1.AlterTopicRequest{
		Topic:    &multiraftv1.AlterTopicRequest_TopicId{TopicId: topic},
		Settings: []*multiraftv1.TopicSetting{{Name: name, Value: &value}},
	})
	if err == nil {
		testkit.Eventually(n.t, "the node has the setting", func() bool {
			t, _ := n.core.Table().Meta.Topic(topic)
			stored, _ := metadata.LookupSetting(t.GetConfig(), name)
			return stored == value
		})
	}
	return err
}

func (r *rpcErrorFixture) addTimestampCases() {
	r.addCase("LogService.AppendOnce", reason.InvalidTimestamp, func() error {
		must(r.t, r.setTopicSetting(r.ctx, r.topicID, "message.timestamp.before.max.ms", "1000"))
		old, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{TimestampMillis: 1}})
		must(r.t, err)
		return r.appendViaBothRPCs(newAppendItem(0, r.topicID, 0, old))
	})
}

// A reader receives compressed or LogAppendTime batches only if it opts in.
func TestTopicSettingsNeedReaderOptIn(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		ctx := testkit.Context(t)
		topic := n.createTopic(ctx, "t", 1, 1)

		stamped := newAppendItem(0, topic, 0, encodeBatch(t, recordbatch.None, "v"))
		recordbatch.SetLogAppendTime(stamped.GetBatch(), 5)
		_, err := n.logClient.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{Item: stamped})
		wantReason(t, err, reason.InvalidBatch)

		must(t, n.setTopicSetting(ctx, topic, "compression.type", "zstd"))
		must(t, n.setTopicSetting(ctx, topic, "message.timestamp.type", "LogAppendTime"))

		// Append a list of plain records instead of an encoded batch, as the HTTP API does.
		_, err = n.logClient.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{
			Item: &multiraftv1.AppendItem{TopicId: topic, Content: &multiraftv1.AppendItem_Records{
				Records: &multiraftv1.RecordList{
					Records: []*multiraftv1.Record{
						{Value: []byte("a"), TimestampMs: 1},
						{Value: []byte("b"), TimestampMs: 2},
					},
				}}},
		})
		must(t, err)

		for _, x := range []struct {
			takesCompressed, takesLogAppendTime bool
			want                                recordbatch.Codec
		}{
			{false, false, recordbatch.Plain},
			{true, false, recordbatch.Plain},
			{false, true, recordbatch.Plain},
			{true, true, recordbatch.Zstd},
		} {
			b := n.readBatches(&multiraftv1.ReadRequest{
				TopicId:            topic,
				From:               &multiraftv1.ReadRequest_Offset{},
				TakesCompressed:    x.takesCompressed,
				TakesLogAppendTime: x.takesLogAppendTime,
			})[0]

			info, err := recordbatch.Check(b)
			must(t, err)
			if info.LogAppendTime != x.takesLogAppendTime || info.Compression != int(x.want) {
				t.Errorf("Read(%+v) returned batch header %+v, want LogAppendTime %v and codec %v",
					x, info, x.takesLogAppendTime, x.want)
			}

			plain, err := recordbatch.Inflate(b)
			must(t, err)
			records, err := recordbatch.Decode(plain)
			must(t, err)

			at := records[0].TimestampMillis
			if at < n.startTime.Add(-time.Hour).UnixMilli() || records[1].TimestampMillis != at ||
				string(records[1].Value) != "b" {
				t.Errorf("Read(%+v) = %+v, want both records stamped with the append time and the second value \"b\"",
					x, records)
			}
		}
	})
}
