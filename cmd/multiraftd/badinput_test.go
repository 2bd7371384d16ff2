package main

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"testing"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// rpcClients holds the generated gRPC stubs for one node. They bypass the client library and its
// validation.
type rpcClients struct {
	log   multiraftv1.LogServiceClient
	admin multiraftv1.AdminServiceClient
}

func dialRPCClients(t *testing.T, addr string) rpcClients {
	t.Helper()
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallSendMsgSize(64<<20)))
	must(t, err)
	t.Cleanup(func() { must(t, conn.Close()) })
	return rpcClients{multiraftv1.NewLogServiceClient(conn), multiraftv1.NewAdminServiceClient(conn)}
}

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

// stateHashByRaftGroup returns, for each Raft group on the node, the hash of the state machine's data.
// The hash of the applied entries would also change when a leader appends an empty entry.
func stateHashByRaftGroup(ctx context.Context, t *testing.T, r rpcClients) map[uint64]uint64 {
	t.Helper()
	st, err := r.admin.NodeStatus(ctx, &multiraftv1.NodeStatusRequest{})
	must(t, err)
	all := map[uint64]uint64{}
	for _, rep := range st.GetReplicas() {
		all[rep.GetGroupId()] = rep.GetMachineHash()
	}
	return all
}

func errorReason(err error) string {
	for _, d := range status.Convert(err).Details() {
		if info, ok := d.(*errdetails.ErrorInfo); ok {
			return info.GetReason()
		}
	}
	return ""
}

// invalidRPCBuilder builds RPC calls that each have one invalid argument.
type invalidRPCBuilder struct {
	ctx     context.Context
	t       *testing.T
	clients rpcClients
}

func (in invalidRPCBuilder) newAppendCall(topic uint64, partition uint32, b []byte) func() error {
	return func() error {
		_, err := in.clients.log.AppendOnce(in.ctx, &multiraftv1.AppendOnceRequest{Item: &multiraftv1.AppendItem{
			TopicId: topic, Partition: partition, Content: &multiraftv1.AppendItem_Batch{Batch: b}}})
		return err
	}
}

func (in invalidRPCBuilder) newCreateTopicCall(
	name string, partitions, replicas uint32, requestID []byte,
) func() error {
	return func() error {
		_, err := in.clients.admin.CreateTopic(in.ctx, &multiraftv1.CreateTopicRequest{
			Name:       name,
			Partitions: partitions,
			Replicas:   replicas,
			RequestId:  requestID,
		})
		return err
	}
}

func (in invalidRPCBuilder) newReadCall(req *multiraftv1.ReadRequest) func() error {
	return func() error {
		stream, err := in.clients.log.Read(in.ctx, req)
		must(in.t, err)
		for err == nil {
			_, err = stream.Recv()
		}
		return err
	}
}

func TestBadInputIsRejectedWithoutEffect(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startCluster(t)
	cl := openClusterClient(t, c)
	mustCreateTopic(t, ctx, cl, "t", 1)

	desc, err := cl.Describe(ctx, "t", true)
	must(t, err)
	id := desc.GetTopicId()
	r := dialRPCClients(t, c.ClientAddr(1))
	stored, err := r.log.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{Item: &multiraftv1.AppendItem{
		TopicId: id,
		Content: &multiraftv1.AppendItem_Batch{Batch: encodeBatch(t, recordbatch.Producer{ID: 77, Epoch: 3}, "first")},
	}})
	must(t, err)
	if rec := stored.GetReceipt(); rec.GetFirstOffset() != 0 || rec.GetFsyncedReplicas() < 2 {
		t.Fatalf("AppendOnce() receipt = %v, want offset 0 and at least 2 fsynced replicas", rec)
	}

	everyNode := []rpcClients{r, dialRPCClients(t, c.ClientAddr(2)), dialRPCClients(t, c.ClientAddr(3))}
	in := invalidRPCBuilder{ctx, t, r}
	flipped := encodeBatch(t, recordbatch.None, "flipped")
	flipped[len(flipped)-1] ^= 1
	request := bytes.Repeat([]byte{9}, 16)
	before := awaitAllEntriesApplied(ctx, t, r)
	if before[uint64(raftcore.MetadataGroup)] == 0 {
		t.Fatalf("state hashes = %v, want one for the metadata Raft group", before)
	}

	for _, tc := range []struct {
		name   string
		call   func() error
		code   codes.Code
		reason string
	}{
		{"an unknown topic",
			in.newAppendCall(99, 0, encodeBatch(t, recordbatch.None, "x")), codes.NotFound, "UNKNOWN_TOPIC"},
		{"a partition out of range",
			in.newAppendCall(id, 1, encodeBatch(t, recordbatch.None, "x")), codes.NotFound, "UNKNOWN_PARTITION"},
		{"no content", in.newAppendCall(id, 0, nil), codes.InvalidArgument, ""},
		{"a batch that is none", in.newAppendCall(id, 0, []byte("hello")), codes.InvalidArgument, "INVALID_BATCH"},
		{"a flipped bit", in.newAppendCall(id, 0, flipped), codes.DataLoss, "CORRUPT_BATCH"},
		{"a record over the limit",
			in.newAppendCall(id, 0, encodeBatch(t, recordbatch.None, string(make([]byte, 4<<20+1)))),
			codes.InvalidArgument, "RECORD_TOO_LARGE"},
		{"an unknown producer", in.newAppendCall(id, 0, encodeBatch(t, recordbatch.Producer{ID: 78, Sequence: 5}, "x")),
			codes.FailedPrecondition, "UNKNOWN_PRODUCER"},
		{"a sequence gap",
			in.newAppendCall(id, 0, encodeBatch(t, recordbatch.Producer{ID: 77, Epoch: 3, Sequence: 5}, "x")),
			codes.FailedPrecondition, "SEQUENCE_GAP"},
		{"a fenced epoch",
			in.newAppendCall(id, 0, encodeBatch(t, recordbatch.Producer{ID: 77, Epoch: 2, Sequence: 1}, "x")),
			codes.FailedPrecondition, "PRODUCER_FENCED"},
		{"no item", func() error {
			_, err := r.log.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{})
			return err
		}, codes.InvalidArgument, "INVALID_ARGUMENT"},
		{"an empty topic name", in.newCreateTopicCall("", 1, 3, request), codes.InvalidArgument, "INVALID_ARGUMENT"},
		{"a topic name with a slash",
			in.newCreateTopicCall("a/b", 1, 3, request), codes.InvalidArgument, "INVALID_ARGUMENT"},
		{"no partitions", in.newCreateTopicCall("n", 0, 3, request), codes.InvalidArgument, "INVALID_ARGUMENT"},
		{"too many partitions",
			in.newCreateTopicCall("n", 1001, 3, request), codes.InvalidArgument, "INVALID_ARGUMENT"},
		{"a short request id", in.newCreateTopicCall("n", 1, 3, []byte{1}), codes.InvalidArgument, "INVALID_ARGUMENT"},
		{"a read without a position",
			in.newReadCall(&multiraftv1.ReadRequest{TopicId: id}), codes.InvalidArgument, "INVALID_ARGUMENT"},
		{"a read past the end",
			in.newReadCall(&multiraftv1.ReadRequest{TopicId: id, From: &multiraftv1.ReadRequest_Offset{Offset: 2}}),
			codes.OutOfRange, "OFFSET_OUT_OF_RANGE"},
		{"a read of an unknown topic",
			in.newReadCall(&multiraftv1.ReadRequest{TopicId: 99, From: &multiraftv1.ReadRequest_Offset{}}),
			codes.NotFound, "UNKNOWN_TOPIC"},
		{"an unknown group", func() error {
			_, err := r.admin.DescribeGroup(ctx, &multiraftv1.DescribeGroupRequest{GroupId: 4711})
			return err
		}, codes.NotFound, "UNKNOWN_GROUP"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			err := tc.call()
			if status.Code(err) != tc.code || tc.reason != "" && errorReason(err) != tc.reason {
				t.Fatalf("the invalid request returned %v (reason %q), want %v %s",
					err, errorReason(err), tc.code, tc.reason)
			}
			if status.Convert(err).Message() == "" {
				t.Fatal("the invalid request returned an error with an empty message, want an explanation")
			}

			// Only the partition's state machine knows a producer's sequence number and epoch.
			if !slices.Contains([]string{"UNKNOWN_PRODUCER", "SEQUENCE_GAP", "PRODUCER_FENCED"}, tc.reason) {
				wantNotProposed(ctx, t, everyNode, tc.call)
			}
		})
	}

	wantNothingStored(ctx, t, r, before, id)
}

// wantNotProposed checks that an invalid request stays out of every Raft log. A leader can append an
// empty entry at any time, so one new entry proves nothing. The function therefore repeats the
// request: if it were proposed, one log would grow by at least the number of repetitions.
func wantNotProposed(ctx context.Context, t *testing.T, nodes []rpcClients, invalidCall func() error) {
	t.Helper()
	const repetitions = 20

	before := lastIndexByRaftGroup(ctx, t, nodes)
	for range repetitions {
		if invalidCall() == nil {
			t.Fatal("a repetition of the invalid request succeeded, want an error")
		}
	}

	after := lastIndexByRaftGroup(ctx, t, nodes)
	for g, index := range before {
		if after[g] >= index+repetitions {
			t.Errorf("%d invalid requests grew the log of Raft group %d from index %d to %d, want them not proposed",
				repetitions, g, index, after[g])
		}
	}
}

// lastIndexByRaftGroup returns the highest log index that any replica of each Raft group has.
func lastIndexByRaftGroup(ctx context.Context, t *testing.T, nodes []rpcClients) map[uint64]uint64 {
	t.Helper()
	last := map[uint64]uint64{}
	for _, n := range nodes {
		st, err := n.admin.NodeStatus(ctx, &multiraftv1.NodeStatusRequest{})
		must(t, err)
		for _, replica := range st.GetReplicas() {
			last[replica.GetGroupId()] = max(last[replica.GetGroupId()], replica.GetLastIndex())
		}
	}
	return last
}

// awaitAllEntriesApplied polls stateHashByRaftGroup until two consecutive results are equal,
// and returns that result. By then the node has applied everything that was acknowledged.
func awaitAllEntriesApplied(ctx context.Context, t *testing.T, r rpcClients) map[uint64]uint64 {
	t.Helper()
	for last := stateHashByRaftGroup(ctx, t, r); ; {
		now := stateHashByRaftGroup(ctx, t, r)
		if maps.Equal(now, last) {
			return now
		}
		last = now
	}
}

// wantNothingStored checks that the invalid requests of the test had no effect. Each Raft group's
// state hash must equal its value in hashesBefore.
//
// For the test topic's partition, the function checks the record count instead. An append with a
// bad producer sequence number is rejected only when it is applied, which can change that hash.
func wantNothingStored(
	ctx context.Context, t *testing.T, r rpcClients, hashesBefore map[uint64]uint64, topicID uint64,
) {
	t.Helper()
	desc, err := r.log.Describe(ctx, &multiraftv1.DescribeRequest{
		Topic:        &multiraftv1.DescribeRequest_TopicId{TopicId: topicID},
		Linearizable: true,
	})
	must(t, err)

	p := desc.GetPartitions()[0]
	if p.GetHighWatermark() != 1 {
		t.Fatalf("high watermark after the invalid requests = %d, want 1", p.GetHighWatermark())
	}

	for g, h := range stateHashByRaftGroup(ctx, t, r) {
		if g != p.GetGroupId() && hashesBefore[g] != h {
			t.Errorf("state hash of Raft group %d after the invalid requests = %x, want unchanged %x",
				g, h, hashesBefore[g])
		}
	}
}
