package grpcapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// encodeBatch encodes values as one record batch from producer p.
func encodeBatch(t *testing.T, p recordbatch.Producer, values ...string) []byte {
	t.Helper()
	var rs []recordbatch.Record
	for _, v := range values {
		rs = append(rs, recordbatch.Record{Value: []byte(v), TimestampMillis: 1})
	}
	b, err := recordbatch.Encode(nil, p, rs)
	must(t, err)
	return b
}

func newAppendItem(id, topic uint64, partition uint32, b []byte) *multiraftv1.AppendItem {
	return &multiraftv1.AppendItem{
		RequestId: id,
		TopicId:   topic,
		Partition: partition,
		Content:   &multiraftv1.AppendItem_Batch{Batch: b},
	}
}

// lastTestProducerID is a counter for the tests' producer IDs. It starts far above the IDs that
// InitProducer assigns.
var lastTestProducerID atomic.Int64

func init() { lastTestProducerID.Store(1 << 40) }

// appendValues appends values to a partition exactly once. It uses an idempotent producer, so that
// it can retry after a leader election.
func (n *testNode) appendValues(
	ctx context.Context, topic uint64, partition uint32, values ...string,
) *multiraftv1.Receipt {
	n.t.Helper()
	b := encodeBatch(n.t, recordbatch.Producer{ID: lastTestProducerID.Add(1)}, values...)
	var resp *multiraftv1.AppendOnceResponse
	retryWhileRetriable(n.t, func() (err error) {
		resp, err = n.logClient.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{
			Item: newAppendItem(0, topic, partition, b),
		})
		return err
	})
	return resp.GetReceipt()
}

// readAllRecords reads a Read stream to its end. It returns all records, formatted as
// "offset:value". It also returns the stream's first response.
func readAllRecords(t *testing.T, rpc interface {
	Recv() (*multiraftv1.ReadResponse, error)
}) (all []string, first *multiraftv1.ReadResponse, err error) {
	t.Helper()
	for {
		resp, err := rpc.Recv()
		if errors.Is(err, io.EOF) {
			return all, first, nil
		}
		if err != nil {
			return all, first, err
		}
		if first == nil {
			first = resp
		}

		for _, b := range resp.GetBatches() {
			records, err := recordbatch.Decode(b)
			must(t, err)
			for _, r := range records {
				all = append(all, fmt.Sprintf("%d:%s", r.Offset, r.Value))
			}
		}
	}
}

func readRequestFromStart(topic uint64, partition uint32) *multiraftv1.ReadRequest {
	return &multiraftv1.ReadRequest{TopicId: topic, Partition: partition,
		From: &multiraftv1.ReadRequest_Position{Position: multiraftv1.Position_POSITION_START}}
}

func TestAnyNodeServesAnyRequest(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		topic := c.nodes[2].createTopic(ctx, "t", 3, 3)
		offsets := map[uint32]int64{}

		for round := range 3 {
			for id := raftcore.NodeID(1); id <= 3; id++ {
				for p := range uint32(3) {
					r := c.nodes[id].appendValues(ctx, topic, p, fmt.Sprintf("%d/%d", round, id))
					if r.GetFirstOffset() != offsets[p] || r.GetCount() != 1 || r.GetFsyncedReplicas() < 2 ||
						r.GetTerm() == 0 || r.GetIndex() == 0 {
						t.Fatalf("append to partition %d = %v, want 1 record at offset %d, "+
							"at least 2 fsynced replicas, a term and an index", p, r, offsets[p])
					}
					offsets[p]++
				}
			}
		}

		for id := raftcore.NodeID(1); id <= 3; id++ {
			n := c.nodes[id]
			d, err := n.logClient.Describe(ctx, &multiraftv1.DescribeRequest{
				Topic:        &multiraftv1.DescribeRequest_Name{Name: "t"},
				Linearizable: true,
			})
			must(t, err)
			if len(d.GetNodes()) != 3 || len(d.GetPartitions()) != 3 || d.GetRecordBytesMax() != testRecordBytesMax {
				t.Fatalf("Describe() = %v, want 3 nodes, 3 partitions and a record limit of %d bytes",
					d, testRecordBytesMax)
			}

			for p, info := range d.GetPartitions() {
				if info.GetHighWatermark() != 9 || info.GetLogStart() != 0 || info.GetLeader() == 0 ||
					len(info.GetReplicas()) != 3 {
					t.Fatalf("node %d: Describe(partition %d) = %v, want high watermark 9, log start 0, "+
						"a leader and 3 replicas", id, p, info)
				}

				rpc, err := n.logClient.Read(ctx, readRequestFromStart(topic, uint32(p)))
				must(t, err)
				got, first, err := readAllRecords(t, rpc)
				must(t, err)
				if len(got) != 9 || got[0] != "0:0/1" || got[8] != "8:2/3" || first.GetEndOffset() != 9 {
					t.Fatalf("node %d: Read(partition %d) = %v with first response %v, "+
						"want 9 records (0:0/1 to 8:2/3) and end offset 9", id, p, got, first)
				}
			}
		}

		for id := raftcore.NodeID(1); id <= 3; id++ {
			list, err := c.nodes[id].adminClient.ListTopics(ctx, &multiraftv1.ListTopicsRequest{})
			must(t, err)
			if len(list.GetTopics()) != 1 || list.GetTopics()[0].GetReplicas() != 3 {
				t.Fatalf("node %d: ListTopics() = %v, want 1 topic with 3 replicas", id, list)
			}
		}
	})
}

func TestNodeWithoutReplicaForwards(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		topic := c.nodes[1].createTopic(ctx, "t", 3, 1) // one partition on each node
		for id := raftcore.NodeID(1); id <= 3; id++ {
			n := c.nodes[id]
			testkit.Eventually(t, "the topic is known", func() bool {
				_, ok := n.core.Table().Meta.Topic(topic)
				return ok
			})
			for p := range uint32(3) {
				n.appendValues(ctx, topic, p, fmt.Sprint(id))
			}

			d, err := n.logClient.Describe(ctx, &multiraftv1.DescribeRequest{
				Topic:      &multiraftv1.DescribeRequest_TopicId{TopicId: topic},
				Partitions: []uint32{2, 0, 2},
			})
			must(t, err)

			if len(d.GetPartitions()) != 2 || d.GetPartitions()[0].GetLeader() == 0 ||
				d.GetPartitions()[1].GetPartition() != 2 {
				t.Fatalf("node %d: Describe(partitions 2, 0, 2) = %v, want partition 0 with a leader, then partition 2",
					id, d)
			}

			for p := range uint32(3) {
				rpc, err := n.logClient.Read(ctx, readRequestFromStart(topic, p))
				must(t, err)
				got, _, err := readAllRecords(t, rpc)
				must(t, err)
				if len(got) != int(id) {
					t.Fatalf("node %d: Read(partition %d) = %v, want %d records", id, p, got, id)
				}
			}
		}
	})
}

func TestAppendStreamReachesAllLeaders(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		topic := c.nodes[1].createTopic(ctx, "t", 6, 3)
		const partitions, each = 6, 50
		var waiting []*multiraftv1.AppendItem

		for i := range each {
			for p := range uint32(partitions) {
				by := recordbatch.Producer{ID: int64(p) + 1, Sequence: int32(i)}
				waiting = append(waiting, newAppendItem(uint64(len(waiting)), topic, p, encodeBatch(t, by, "v")))
			}
		}

		// Leaders can change on a busy machine. Items that fail for that reason are resent in order on
		// a new stream.
		for len(waiting) > 0 && !t.Failed() {
			rpc, err := c.nodes[1].logClient.Append(ctx)
			must(t, err)
			must(t, rpc.Send(&multiraftv1.AppendRequest{Items: waiting}))
			must(t, rpc.CloseSend())

			ended := readAllAppendResults(t, rpc)
			if len(ended) != len(waiting) {
				t.Fatalf("Append returned %d results, want %d (one per item)", len(ended), len(waiting))
			}

			failed := map[uint64]bool{}
			for _, r := range ended {
				p := uint32(r.GetRequestId() % partitions)
				offset := int64(r.GetRequestId() / partitions)
				if got := r.GetReceipt(); got != nil && (got.GetPartition() != p || got.GetFirstOffset() != offset) {
					t.Fatalf("Append receipt for item %d = %v, want offset %d of partition %d",
						r.GetRequestId(), got, offset, p)
				}
				if r.GetReceipt() == nil && !leaderChangeReasons[r.GetError().GetReason()] {
					t.Fatalf("Append of item %d failed with %v, want success or a leader change error",
						r.GetRequestId(), r.GetError())
				}
				failed[r.GetRequestId()] = r.GetReceipt() == nil
			}

			waiting = slices.DeleteFunc(waiting, func(it *multiraftv1.AppendItem) bool {
				return !failed[it.GetRequestId()]
			})
		}

		if c.nodes[1].routerCounters.Forwarded.Load() == 0 {
			t.Error("node 1 forwarded no appends, want some forwarded to leaders on other nodes")
		}
	})
}

// leaderChangeReasons lists the errors that an idempotent producer can get when a leader changes.
// If the change loses one batch, the batches after it fail with SEQUENCE_GAP or UNKNOWN_PRODUCER.
var leaderChangeReasons = map[string]bool{
	"NO_LEADER":        true,
	"NOT_LEADER":       true,
	"OUTCOME_UNKNOWN":  true,
	"SEQUENCE_GAP":     true,
	"UNKNOWN_PRODUCER": true,
}

// readAllAppendResults reads an Append stream to its end and returns all results.
func readAllAppendResults(t *testing.T, rpc interface {
	Recv() (*multiraftv1.AppendResponse, error)
}) (all []*multiraftv1.AppendResult) {
	t.Helper()
	for {
		resp, err := rpc.Recv()
		if errors.Is(err, io.EOF) {
			return all
		}
		must(t, err)
		all = append(all, resp.GetResults()...)
	}
}

func TestHealthReportsDeadNode(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		c.nodes[1].createTopic(ctx, "t", 2, 3)
		testkit.Eventually(t, "the cluster is healthy", func() bool {
			h, err := c.nodes[1].adminClient.ClusterHealth(ctx, &multiraftv1.ClusterHealthRequest{})
			return err == nil && h.GetHealthy() && len(h.GetReasons()) == 0
		})

		st, err := c.nodes[1].adminClient.ClusterStatus(ctx, &multiraftv1.ClusterStatusRequest{})
		must(t, err)
		leaders := uint32(0)
		for _, n := range st.GetNodes() {
			leaders += n.GetLeaders()
			if !n.GetAlive() || n.GetReplicas() != 3 {
				t.Errorf("ClusterStatus() lists node %v, want it alive with 3 replicas", n)
			}
		}

		if st.GetClusterId() != "test" || st.GetGroups() != 3 || leaders != 3 || st.GetMetadataLeader() == 0 ||
			len(st.GetUnderReplicated()) != 0 {
			t.Fatalf("ClusterStatus() = %v, want cluster \"test\", 3 groups, 3 leaders, "+
				"a metadata leader and none under-replicated", st)
		}

		c.killNode(3)
		testkit.Eventually(t, "the others lead everything", func() bool {
			st, err = c.nodes[1].adminClient.ClusterStatus(ctx, &multiraftv1.ClusterStatusRequest{})
			return err == nil && len(st.GetLeaderless()) == 0 && len(st.GetUnderReplicated()) == 3
		})
		if st.GetNodes()[2].GetAlive() || st.GetNodes()[2].GetReplicas() != 3 || st.GetMetadataLeader() == 3 {
			t.Fatalf("ClusterStatus() after killing node 3 = %v, want node 3 dead, "+
				"with 3 replicas and not the metadata leader", st)
		}

		var h *multiraftv1.ClusterHealthResponse
		testkit.Eventually(t, "no node has recent traffic from node 3", func() bool {
			h, err = c.nodes[2].adminClient.ClusterHealth(ctx, &multiraftv1.ClusterHealthRequest{})
			return err == nil && len(h.GetReasons()) == 4 && h.GetReasons()[0].GetWhat() == "node 3 is not alive"
		})
		if h.GetHealthy() {
			t.Fatalf("ClusterHealth() after killing node 3 = %v, want unhealthy", h)
		}

		for _, r := range h.GetReasons() {
			if r.GetWhat() == "" || r.GetWhy() == "" || r.GetTry() == "" {
				t.Errorf("ClusterHealth() reason = %v, want the fields what, why and try all set", r)
			}
		}

		g, err := c.nodes[1].adminClient.DescribeGroup(ctx, &multiraftv1.DescribeGroupRequest{GroupId: 3})
		must(t, err)
		if len(g.GetReplicas()) != 2 || g.GetTopic() != "t" || g.GetPartition() != 1 {
			t.Fatalf("DescribeGroup(3) after killing node 3 = %v, want 2 replicas of topic t, partition 1", g)
		}
	})
}
