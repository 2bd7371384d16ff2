package grpcapi

import (
	"context"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

var testSource = &multiraftv1.MirrorSource{ClusterId: "old", TopicId: make([]byte, 16)}

func copyOffsetRequest(topic uint64, partition uint32, offset int64) *multiraftv1.CopyOffsetsRequest {
	o := &multiraftv1.OffsetToCommit{TopicId: topic, Partition: partition, Offset: offset}
	return &multiraftv1.CopyOffsetsRequest{Group: "g", Offsets: []*multiraftv1.OffsetToCommit{o}}
}

// mirrorWrites returns a valid request for each RPC of MirrorService that makes a proposal.
func mirrorWrites(topic uint64) []proto.Message {
	return []proto.Message{
		&multiraftv1.StartMirrorRequest{TopicId: topic, Source: testSource},
		&multiraftv1.PromoteMirrorsRequest{Cuts: []*multiraftv1.MirrorCut{{TopicId: topic, Offsets: []int64{1}}}},
		&multiraftv1.RecordMirrorFaultRequest{TopicId: topic, Fault: &multiraftv1.MirrorFault{ToOffset: 1}},
		&multiraftv1.AdvanceLogStartRequest{TopicId: topic, Offset: 1},
		copyOffsetRequest(topic, 0, 1),
	}
}

// mirrorCall returns the name of the RPC that takes req, and a function that calls it.
func (r *rpcErrorFixture) mirrorCall(conn grpc.ClientConnInterface, req proto.Message) (string, func() error) {
	name := strings.TrimSuffix(string(proto.MessageName(req).Name()), "Request")
	return "MirrorService." + name, func() error {
		return conn.Invoke(r.ctx, "/multiraft.v1.MirrorService/"+name, req, &emptypb.Empty{})
	}
}

// newFollowingFixture returns a node whose topic has one record and follows a source.
func newFollowingFixture(t *testing.T) *rpcErrorFixture {
	r := newErrorFixture(t)
	awaitCoordinators(t, r.testNode)

	_, err := r.services.StartMirror(r.ctx, &multiraftv1.StartMirrorRequest{TopicId: r.topicID, Source: testSource})
	must(t, err)
	testkit.Eventually(t, "the topic follows", func() bool {
		return len(r.services.broker.Mirrors.LocalStatus().GetTopics()) == 1
	})
	return r
}

// addMirrorCases uses separate nodes, because the other cases need a writable topic.
func (r *rpcErrorFixture) addMirrorCases() {
	m := newFollowingFixture(r.t)
	add := func(conn grpc.ClientConnInterface, want reason.Reason, requests ...proto.Message) {
		for _, req := range requests {
			rpc, call := m.mirrorCall(conn, req)
			m.addCase(rpc, want, call)
		}
	}

	list, report := &multiraftv1.ListMirrorsRequest{}, &multiraftv1.ReportMirrorsRequest{}
	stopped := newFollowingFixture(r.t)
	stopped.services.Close()
	add(stopped.clientConn, reason.Stopping, append(mirrorWrites(stopped.topicID), list, report)...)

	add(m.clientConn, reason.UnknownTopic, mirrorWrites(99)...)
	add(m.clientConn, reason.UnknownPartition, copyOffsetRequest(m.topicID, 1, 0),
		&multiraftv1.AdvanceLogStartRequest{TopicId: m.topicID, Partition: 1})
	add(m.clientConn, reason.OffsetOutOfRange, &multiraftv1.AdvanceLogStartRequest{TopicId: m.topicID, Offset: 2})

	ordinary := m.createTopic(m.ctx, "ordinary", 1, 1)
	add(m.clientConn, reason.InvalidArgument, mirrorWrites(ordinary)[1:]...)
	add(m.clientConn, reason.InvalidArgument, &multiraftv1.StartMirrorRequest{TopicId: ordinary},
		&multiraftv1.PromoteMirrorsRequest{}, &multiraftv1.AdvanceLogStartRequest{TopicId: m.topicID, Offset: -1},
		&multiraftv1.ReportMirrorsRequest{Groups: []*multiraftv1.MirrorGroupReport{{Error: strings.Repeat("x", 1025)}}})

	for _, req := range mirrorWrites(m.topicID) {
		m.addReplicaErrorCases(m.mirrorCall(m.clientConn, req))
	}

	rpc, call := m.mirrorCall(m.clientConn, list)
	m.addReplicaErrorCases(rpc, call, reason.OutcomeUnknown)
	m.addRoutingErrorCases(m.mirrorCall(m.clientConn, report))
	m.addCase("AdminService.DeleteRecords", reason.TopicReadOnly, m.deleteRecords(m.topicID, 0, 0))
	m.addCase("LogService.AppendOnce", reason.TopicReadOnly, func() error {
		return m.appendViaBothRPCs(newAppendItem(0, m.topicID, 0, encodeBatch(m.t, recordbatch.None, "v")))
	})
	r.cases = append(r.cases, m.cases...)
}

// addRoutingErrorCases replaces addReplicaErrorCases for an RPC that the metadata leader serves
// without sending a message to its replica.
func (r *rpcErrorFixture) addRoutingErrorCases(rpc string, call func() error) {
	failed := new(actors.PublishedStatus)
	failed.Fail(raftcore.MetadataGroup, 1, r.id, "planted")

	for want, replicas := range map[reason.Reason][]*dispatch.ReplicaHandle{
		reason.NotLeader:     nil,
		reason.NoLeader:      {{Group: raftcore.MetadataGroup, Status: new(actors.PublishedStatus)}},
		reason.ReplicaFailed: {{Group: raftcore.MetadataGroup, Status: failed}},
	} {
		r.addCase(rpc, want, func() error {
			r.interceptingCore.frozenTable.Store(dispatch.NewTable(r.core.Table().Meta, replicas...))
			defer r.interceptingCore.frozenTable.Store(nil)
			return call()
		})
	}
}

// A write that is with a replica when the node stops has an unknown outcome.
func TestOutcomeOfMirrorWrites(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		r := newFollowingFixture(t)
		calls := map[string]func(context.Context) error{}
		for _, req := range mirrorWrites(r.topicID) {
			rpc, call := r.mirrorCall(r.clientConn, req)
			calls[rpc] = func(context.Context) error { return call() }
		}

		r.interceptingCore.setInterceptFunc(func(it dispatch.Routed) bool {
			switch it.Msg.(type) {
			case *actors.Propose, *actors.ConsumerGroupRequest:
				return true
			}
			return false
		})
		wantUnknownOutcomes(r.ctx, t, calls, r.services.Close)
	})
}
