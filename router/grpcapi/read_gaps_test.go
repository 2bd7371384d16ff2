package grpcapi

import (
	"context"
	"slices"
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/outgoing"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// newItemAtOffset returns an append item that must be stored at offset base. Each character of
// values is the value of one record, except that "." skips an offset.
func newItemAtOffset(
	t *testing.T, topic uint64, p recordbatch.Producer, base int64, values string,
) *multiraftv1.AppendItem {
	t.Helper()
	b, err := recordbatch.Filter(encodeBatch(t, p, strings.Split(values, "")...), func(r recordbatch.KeyedRecord) bool {
		return values[r.Offset] != '.'
	})
	must(t, err)
	recordbatch.SetBase(b, base, 0)

	item := newAppendItem(0, topic, 0, b)
	item.KeepOffsets = true
	return item
}

func (n *testNode) appendItem(ctx context.Context, item *multiraftv1.AppendItem) (*multiraftv1.Receipt, error) {
	resp, err := n.logClient.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{Item: item})
	return resp.GetReceipt(), err
}

// readRecords returns the records of a read as "offset:value", separated by spaces.
func (n *testNode) readRecords(ctx context.Context, req *multiraftv1.ReadRequest) (string, error) {
	rpc, err := n.logClient.Read(ctx, req)
	if err != nil {
		return "", err
	}
	records, _, err := readAllRecords(n.t, rpc)
	return strings.Join(records, " "), err
}

func (r *rpcErrorFixture) addOffsetGapCases() {
	r.addCase("LogService.AppendOnce", reason.OffsetInUse, func() error {
		item := newItemAtOffset(r.t, r.topicID, recordbatch.None, 0, "a")
		// An earlier test case restricted the timestamps that the topic accepts. KeepTimestamps
		// bypasses that restriction.
		item.KeepTimestamps = true
		return r.appendViaBothRPCs(item)
	})

	r.addCase("LogService.Read", reason.OffsetGap, func() error {
		// This case stores a record, so it needs its own node. The test later checks that no error
		// case has stored anything on the shared node.
		n := newSingleNode(r.t)
		topic := n.createTopic(r.ctx, "t", 1, 1)
		_, err := n.appendItem(r.ctx, newItemAtOffset(r.t, topic, recordbatch.None, 1, "a"))
		must(r.t, err)
		_, err = n.readRecords(r.ctx, readRequestFromStart(topic, 0))
		return err
	})
}

// A gap is a range of offsets without records. A client that has not set takes_gaps receives the
// records up to the first gap, and then an error.
func TestReadGapRequiresOptIn(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		ctx := testkit.Context(t)
		topic := n.createTopic(ctx, "t", 1, 1)

		for _, b := range []struct {
			base   int64
			values string
		}{{0, "ab"}, {2, "c"}, {5, "d"}, {6, ".e.f"}, {10, "gh"}} {
			_, err := n.appendItem(ctx, newItemAtOffset(t, topic, recordbatch.None, b.base, b.values))
			must(t, err)
		}

		for _, x := range []struct {
			from, to              int64
			withGaps, withoutGaps string
			failsWithoutGaps      bool
		}{
			{0, 12, "0:a 1:b 2:c 5:d 7:e 9:f 10:g 11:h", "0:a 1:b 2:c", true},
			{0, 3, "0:a 1:b 2:c", "0:a 1:b 2:c", false},
			{0, 4, "0:a 1:b 2:c", "0:a 1:b 2:c", true},
			{3, 5, "", "", true},
			{4, 6, "5:d", "", true},
			{5, 10, "5:d 7:e 9:f", "5:d", true},
			{9, 10, "7:e 9:f", "", true},
			{10, 12, "10:g 11:h", "10:g 11:h", false},
		} {
			for _, maxBytes := range []uint32{0, 1} {
				req := readRequestFromOffset(topic, x.from)
				req.ToOffset = &x.to
				req.MaxBytes = maxBytes
				got, err := n.readRecords(ctx, req)
				if got != x.withoutGaps || (err != nil) != x.failsWithoutGaps ||
					err != nil && rpcErrorFromStatus(err).reason != reason.OffsetGap {
					t.Errorf("Read(%v) = %q, %v, want %q (OFFSET_GAP error: %v)",
						req, got, err, x.withoutGaps, x.failsWithoutGaps)
				}

				req.TakesGaps = true
				if got, err := n.readRecords(ctx, req); got != x.withGaps || err != nil {
					t.Errorf("Read(%v) = %q, %v, want %q", req, got, err, x.withGaps)
				}
			}
		}
	})
}

func TestKeepOffsetsValidatesAppend(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		ctx := testkit.Context(t)
		topic := n.createTopic(ctx, "t", 1, 1)
		wantRejected := func(item *multiraftv1.AppendItem, want reason.Reason) {
			t.Helper()
			_, err := n.appendItem(ctx, item)
			wantReason(t, err, want)
		}

		first := newItemAtOffset(t, topic, recordbatch.Producer{ID: 7}, 10, "a.b")
		wantRejected(newAppendItem(0, topic, 0, first.GetBatch()), reason.InvalidBatch)
		wantRejected(newItemAtOffset(t, topic, recordbatch.None, -1, "a"), reason.InvalidBatch)
		wantRejected(newItemAtOffset(t, topic, recordbatch.None, partition.BaseOffsetMax+1, "a"), reason.InvalidBatch)
		wantRejected(&multiraftv1.AppendItem{TopicId: topic, KeepOffsets: true,
			Content: &multiraftv1.AppendItem_Records{
				Records: &multiraftv1.RecordList{Records: []*multiraftv1.Record{{}}},
			}}, reason.InvalidArgument)

		for _, isRetry := range []bool{false, true} {
			receipt, err := n.appendItem(ctx, first)
			if err != nil || receipt.GetFirstOffset() != 10 || receipt.GetCount() != 2 ||
				receipt.GetDuplicate() != isRetry {
				t.Errorf("append with keep_offsets = %v, %v, want 2 records from offset 10 and duplicate = %v",
					receipt, err, isRetry)
			}
		}

		wantRejected(newItemAtOffset(t, topic, recordbatch.Producer{ID: 7, Sequence: 2}, 12, "c"), reason.OffsetInUse)
		// The append must ignore the header fields of the legacy form of KeepOffsets (base offset and
		// leader epoch), because the request does not set keep_offsets.
		plain := encodeBatch(t, recordbatch.Producer{ID: 7, Sequence: 2}, "c")
		recordbatch.SetBase(plain, 100, 1)

		receipt, err := n.appendItem(ctx, newAppendItem(0, topic, 0, plain))
		if err != nil || receipt.GetFirstOffset() != 13 {
			t.Errorf("append without keep_offsets = %v, %v, want first offset 13", receipt, err)
		}
	})
}

func TestKeepOffsetsRequiresAlterPermission(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := newAuthFixture(t)
		item := newItemAtOffset(t, g.topicID, recordbatch.None, 10, "a")
		g.checkPermissionCase(t, permissionCase{
			"LogService.AppendOnce",
			[]string{"write topic:orders", "alter topic:orders"},
			bindUnaryCall(g.logClient.AppendOnce, &multiraftv1.AppendOnceRequest{Item: item}),
		})
	})
}

// appendKeyedValues appends one record for each "key=value".
func (n *testNode) appendKeyedValues(ctx context.Context, topic uint64, pairs ...string) {
	n.t.Helper()
	var records []recordbatch.Record
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		records = append(records, recordbatch.Record{Key: []byte(key), Value: []byte(value)})
	}

	b, err := recordbatch.Encode(nil, recordbatch.Producer{ID: lastTestProducerID.Add(1)}, records)
	must(n.t, err)
	retryWhileRetriable(n.t, func() error {
		_, err := n.appendItem(ctx, newAppendItem(0, topic, 0, b))
		return err
	})
}

// compactImmediately makes a topic compact each record as soon as possible.
func (n *testNode) compactImmediately(ctx context.Context, topic uint64) {
	n.t.Helper()
	retryWhileRetriable(n.t, func() error { return n.setTopicSetting(ctx, topic, "cleanup.policy", "compact") })
	retryWhileRetriable(n.t, func() error { return n.setTopicSetting(ctx, topic, "max.compaction.lag.ms", "1") })
}

func (n *testNode) awaitCompactedUpTo(want raftcore.Offset) {
	n.t.Helper()
	testkit.Eventually(n.t, "the partition is compacted", func() bool {
		return firstPartitionReplica(n).Status.Load().CleanEnd == want
	})
}

// collectingReadSink collects the responses of a read. It calls afterFirstResponse after the first
// response, which reports the read's end offset.
type collectingReadSink struct {
	broker.ReadSink
	afterFirstResponse func()
	responses          []*multiraftv1.ReadResponse
}

func (*collectingReadSink) Reserve(context.Context, int64) error { return nil }
func (*collectingReadSink) Give(int64)                           {}
func (*collectingReadSink) Flush() error                         { return nil }

func (s *collectingReadSink) Send(resp *multiraftv1.ReadResponse, _ *outgoing.Memory, _ int64) error {
	s.responses = append(s.responses, resp)
	if len(s.responses) == 1 {
		s.afterFirstResponse()
	}
	return nil
}

// A read must not miss a key whose value is overwritten and compacted away while the read runs. The
// read must move its end offset forward to include the new value.
func TestReadEndOffsetMovesAfterCompaction(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		ctx := testkit.Context(t)
		topic := n.createTopic(ctx, "t", 1, 1)
		n.compactImmediately(ctx, topic)
		n.appendKeyedValues(ctx, topic, "a=1", "b=old")

		req := readRequestFromStart(topic, 0)
		req.TakesGaps = true
		sink := &collectingReadSink{afterFirstResponse: func() {
			n.appendKeyedValues(ctx, topic, "b=new")
			n.awaitCompactedUpTo(3)
			// The test ignores this read's records. It reads only to wait until the result of the
			// compaction is readable.
			_, err := n.readRecords(ctx, req)
			must(t, err)
		}}
		must(t, n.services.broker.Reader.Read(ctx, req, sink))

		first := sink.responses[0]
		last := sink.responses[len(sink.responses)-1]
		if first.GetEndOffset() != 2 || last.GetEndOffset() != 3 || last.GetNextOffset() != 3 ||
			last.GetCompaction().GetHorizon() != 3 {
			t.Errorf("Read() during compaction = %v, want end offset 2 first, and end offset, "+
				"next offset and horizon 3 last", sink.responses)
		}

		req.ToOffset = new(int64(2))
		for mayMove, want := range map[bool]string{false: "0:1", true: "0:1 2:new"} { // the order does not matter
			req.EndMayMove = mayMove
			if got, err := n.readRecords(ctx, req); got != want || err != nil {
				t.Errorf("Read(%v) = %q, %v, want %q", req, got, err, want)
			}
		}
	})
}

// The test reads a compacted topic through nodes other than the leader:
//   - A follower whose compaction lags must not serve values that the leader has removed.
//   - A node without a replica must relay offset gaps, and the OFFSET_GAP error, unchanged.
func TestReadCompactedTopicViaNonLeaders(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		topic := c.nodes[1].createTopic(ctx, "t", 1, 2)
		var follower, relay *testNode
		c.nodes[1].compactImmediately(ctx, topic)
		c.nodes[1].appendKeyedValues(ctx, topic, "a=old")

		desc, err := c.nodes[1].logClient.Describe(ctx, &multiraftv1.DescribeRequest{
			Topic:        &multiraftv1.DescribeRequest_TopicId{TopicId: topic},
			Linearizable: true,
		})
		must(t, err)

		for id, n := range c.nodes { // the order does not matter
			switch p := desc.GetPartitions()[0]; {
			case !slices.Contains(p.GetReplicas(), uint64(id)):
				relay = n
			case p.GetLeader() != uint64(id):
				follower = n
			}
		}

		req := readRequestFromOffset(topic, 0)
		req.TakesGaps = true
		req.ToOffset = new(int64(1))
		if got, err := follower.readRecords(ctx, req); got != "0:old" || err != nil {
			t.Fatalf("Read() on a follower before compaction = %q, %v, want \"0:old\"", got, err)
		}

		unfreeze := follower.interceptingCore.freezeStore(t)
		follower.appendKeyedValues(ctx, topic, "a=new")
		follower.awaitCompactedUpTo(2)
		_, err = follower.readRecords(ctx, req)
		unfreeze()
		wantReason(t, err, reason.NoLeader)

		req.EndMayMove = true
		for _, n := range []*testNode{follower, relay} {
			if got, err := n.readRecords(ctx, req); got != "1:new" || err != nil {
				t.Errorf("node %d: Read() after compaction = %q, %v, want \"1:new\"", n.id, got, err)
			}
			_, err = n.readRecords(ctx, readRequestFromStart(topic, 0))
			wantReason(t, err, reason.OffsetGap)
		}
	})
}
