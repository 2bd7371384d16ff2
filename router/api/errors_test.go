package api

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/flow"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func wantReason(t *testing.T, err error, want reason.Reason) {
	t.Helper()
	if err == nil {
		t.Fatalf("call succeeded, want error %s", want.Name())
	}
	if got := rpcErrorFromStatus(err); got.reason != want || got.code != statusByReason[want].code {
		t.Fatalf("call failed with reason %q, code %v (%q), want %s, code %v",
			got.reason.Name(), got.code, got.message, want.Name(), statusByReason[want].code)
	}
}

// parseErrorDocRows parses the tables in docs/errors.md. It maps each row's first cell, without
// backquotes, to the remaining cells.
func parseErrorDocRows(t *testing.T) map[string][]string {
	t.Helper()
	page, err := os.ReadFile("../../docs/errors.md")
	must(t, err)
	rows := map[string][]string{}

	for line := range strings.Lines(string(page)) {
		cells := strings.Split(strings.Trim(strings.TrimSpace(line), "|"), "|")
		if name := strings.TrimSpace(cells[0]); strings.HasPrefix(name, "`") && len(cells) > 1 {
			rows[strings.Trim(name, "`")] = cells[1:]
		}
	}

	return rows
}

// codeHasName reports whether name, such as OUT_OF_RANGE, is the name of code c.
func codeHasName(c codes.Code, name string) bool {
	return strings.EqualFold(strings.ReplaceAll(strings.Trim(strings.TrimSpace(name), "`"), "_", ""), c.String())
}

func TestErrorDocsMatchCodesAndRetries(t *testing.T) {
	rows := parseErrorDocRows(t)
	for r := reason.Unspecified + 1; r < reason.Count; r++ {
		row, ok := rows[r.Name()]
		if !ok {
			t.Errorf("docs/errors.md has no row for %s", r.Name())
			continue
		}

		if !codeHasName(statusByReason[r].code, row[0]) ||
			(strings.TrimSpace(row[1]) == "yes") != (statusByReason[r].retry > 0) {
			t.Errorf("docs/errors.md lists %s with code %q and retry %q, want it to match code %v and retry delay %v",
				r.Name(), row[0], row[1], statusByReason[r].code, statusByReason[r].retry)
		}
	}

	for name := range rows {
		if !strings.Contains(name, ".") && reason.FromName(name) == reason.Unspecified {
			t.Errorf("docs/errors.md lists the unknown error reason %s, want only defined reasons", name)
		}
	}
}

// errorCase is a test case: a call of one RPC that must fail with a given error reason.
type errorCase struct {
	rpcName    string
	wantReason reason.Reason
	call       func() error
}

// rpcErrorFixture is a single node with a list of cases that make its RPCs fail.
type rpcErrorFixture struct {
	*testNode
	ctx            context.Context
	topicID        uint64
	closedServices *Services
	cases          []errorCase
}

func newErrorFixture(t *testing.T) *rpcErrorFixture {
	n := newSingleNode(t)
	r := &rpcErrorFixture{testNode: n, ctx: testkit.Context(t)}
	r.topicID = n.createTopic(r.ctx, "t", 1, 1)
	n.appendValues(r.ctx, r.topicID, 0, "v")
	r.closedServices = NewServices(*n.services.cfg)
	r.closedServices.Close()
	return r
}

func (r *rpcErrorFixture) addCase(rpc string, want reason.Reason, call func() error) {
	r.cases = append(r.cases, errorCase{rpc, want, call})
}

// withReplicaError returns a function that runs call while every replica responds with err. This
// affects proposals, end offset queries, leadership transfers and coordinator requests.
func (r *rpcErrorFixture) withReplicaError(err error, call func() error) func() error {
	return func() error {
		r.interceptingCore.setInterceptFunc(func(it dispatch.Routed) bool {
			switch m := it.Msg.(type) {
			case *actors.Propose:
				m.Reply.OnProposalResult(actors.ProposeResult{Err: err})
			case *actors.ReadEndOffset:
				m.Reply.OnEndOffset(0, 0, 0, err)
			case *actors.TransferLeadership:
				m.Reply.OnTransferResult(0, err)
			case *actors.ConsumerGroupRequest:
				m.Request.Refuse(err)
			case *actors.TransactionRequest, *actors.TransactionalOffsetCommit:
				actors.FailRequest(m, err)
			default:
				return false
			}
			return true
		})
		defer r.interceptingCore.setInterceptFunc(nil)
		return call()
	}
}

// addReplicaErrorCases adds one case for each error that an RPC returns when its replica cannot
// serve the request, such as NOT_LEADER. It skips the reasons in except.
func (r *rpcErrorFixture) addReplicaErrorCases(rpc string, call func() error, except ...reason.Reason) {
	for want, err := range map[reason.Reason]error{
		reason.NotLeader:      &actors.NotLeaderError{Leader: 9},
		reason.NoLeader:       &actors.NotLeaderError{},
		reason.ReplicaFailed:  actors.ErrStopped,
		reason.OutcomeUnknown: actors.ErrOutcomeUnknown,
		reason.Overloaded:     actors.ErrOverloaded,
	} {
		if !slices.Contains(except, want) {
			r.addCase(rpc, want, r.withReplicaError(err, call))
		}
	}
}

func (r *rpcErrorFixture) addAppendCases() {
	call := func(it *multiraftv1.AppendItem) func() error {
		return func() error { return r.appendViaBothRPCs(it) }
	}
	good := newAppendItem(0, r.topicID, 0, encodeBatch(r.t, recordbatch.None, "v"))
	r.addReplicaErrorCases("LogService.AppendOnce", call(good))
	r.addCase("LogService.AppendOnce", reason.DiskFull, r.withFullDisk(call(good)))

	from := func(epoch int16, seq int32) *multiraftv1.AppendItem {
		return newAppendItem(0, r.topicID, 0,
			encodeBatch(r.t, recordbatch.Producer{ID: 7, Epoch: epoch, Sequence: seq}, "v"))
	}
	corrupt := bytes.Clone(good.GetBatch())
	corrupt[len(corrupt)-1] ^= 1

	big := encodeBatch(r.t, recordbatch.None, strings.Repeat("x", testRecordBytesMax+1))
	long := encodeBatch(r.t, recordbatch.None, slices.Repeat([]string{strings.Repeat("x", testRecordBytesMax)}, 5)...)
	r.addCase("LogService.Append", reason.InvalidArgument, func() error {
		rpc, err := r.logClient.Append(r.ctx)
		if err := errors.Join(err, rpc.Send(&multiraftv1.AppendRequest{
			Items: make([]*multiraftv1.AppendItem, pendingItemsPerStreamMax+1),
		})); err != nil {
			return err
		}
		_, err = rpc.Recv()
		return err
	})

	r.addCase("LogService.Append", reason.Overloaded, func() error {
		o := r.services.broker.ResponseBuffer
		full := o.NewReservation(r.ctx, "127.0.0.1", false)
		must(r.t, full.Take(r.ctx, hostBufferBytesMax))
		var waiting sync.WaitGroup
		defer waiting.Wait()
		defer full.Close()

		for range flow.BufferWaitersMax {
			waiting.Go(func() { _ = o.NewReservation(r.ctx, "127.0.0.1", false).AwaitSpace(r.ctx, 1) })
		}

		testkit.Eventually(r.t, "the limit of waiting calls is reached", func() bool {
			return o.Usage().WaitingCallCount == flow.BufferWaitersMax
		})
		rpc, err := r.logClient.Append(r.ctx)
		if err == nil {
			_, err = rpc.Recv()
		}
		return err
	})

	r.addCase("LogService.AppendOnce", reason.UnknownProducer, call(from(1, 3)))
	r.addCase("LogService.AppendOnce", reason.SequenceGap, func() error {
		return errors.Join(r.appendOnce(from(1, 0)), r.appendViaBothRPCs(from(1, 5)))
	})
	r.addCase("LogService.AppendOnce", reason.ProducerFenced, call(from(0, 0)))
	r.addCase("LogService.AppendOnce", reason.RecordTooLarge, call(newAppendItem(0, r.topicID, 0, big)))
	r.addCase("LogService.AppendOnce", reason.BatchTooLarge, call(newAppendItem(0, r.topicID, 0, long)))
	r.addCase("LogService.AppendOnce", reason.BatchTooLarge, r.withReplicaError(actors.ErrPayloadTooLarge, call(good)))
	r.addCase("LogService.AppendOnce", reason.InvalidBatch, call(newAppendItem(0, r.topicID, 0, good.GetBatch()[:50])))
	r.addCase("LogService.AppendOnce", reason.UpgradeIncomplete,
		call(newAppendItem(0, r.topicID, 0, compressedBatch(r.t, recordbatch.Zstd))))
	r.addCase("LogService.AppendOnce", reason.CorruptBatch, call(newAppendItem(0, r.topicID, 0, corrupt)))
	r.addCase("LogService.AppendOnce", reason.UnknownTopic, call(newAppendItem(0, 99, 0, good.GetBatch())))
	r.addCase("LogService.AppendOnce", reason.UnknownPartition, call(newAppendItem(0, r.topicID, 1, good.GetBatch())))
	r.addCase("LogService.AppendOnce", reason.InvalidArgument, call(&multiraftv1.AppendItem{TopicId: r.topicID}))
	r.addCase("LogService.AppendOnce", reason.InvalidArgument, call(&multiraftv1.AppendItem{TopicId: r.topicID,
		Content: &multiraftv1.AppendItem_Records{Records: &multiraftv1.RecordList{}}}))
}

func (r *rpcErrorFixture) appendOnce(it *multiraftv1.AppendItem) error {
	_, err := r.logClient.AppendOnce(r.ctx, &multiraftv1.AppendOnceRequest{Item: it})
	return err
}

// appendViaBothRPCs sends an item with AppendOnce and with Append, and checks that both fail
// with the same error.
func (r *rpcErrorFixture) appendViaBothRPCs(it *multiraftv1.AppendItem) error {
	err := r.appendOnce(it)
	rpc, streamErr := r.logClient.Append(r.ctx)
	must(r.t, streamErr)
	sendItems(r.t, rpc, proto.CloneOf(it))

	got := rpcErrorFromAppendError(recvAppendResults(r.t, rpc)[0].GetError())
	must(r.t, rpc.CloseSend())
	readAllAppendResults(r.t, rpc)
	if one := rpcErrorFromStatus(err); got.reason != one.reason || got.code != one.code || got.message != one.message {
		r.t.Errorf("Append failed with %v and AppendOnce with %v, want the same error", got, one)
	}
	return err
}

func (r *rpcErrorFixture) addReadCases() {
	read := func(req *multiraftv1.ReadRequest) func() error {
		return func() error {
			rpc, err := r.logClient.Read(r.ctx, req)
			if err == nil {
				_, _, err = readAllRecords(r.t, rpc)
			}
			return err
		}
	}

	whole := readRequestFromStart(r.topicID, 0)
	r.addReplicaErrorCases("LogService.Read", read(whole), reason.OutcomeUnknown, reason.Overloaded)
	r.addCase("LogService.Read", reason.NoLeader, r.withReplicaError(actors.ErrReadTimeout, read(whole)))
	r.addCase("LogService.Read", reason.Overloaded, r.withReadLimitReached(read(whole)))
	r.addCase("LogService.Read", reason.UnknownTopic, read(readRequestFromStart(99, 0)))
	r.addCase("LogService.Read", reason.UnknownPartition, read(readRequestFromStart(r.topicID, 1)))
	r.addCase("LogService.Read", reason.OffsetOutOfRange, read(readRequestFromOffset(r.topicID, 1000)))

	three := int64(3)
	follow := readRequestFromOffset(r.topicID, 0)
	follow.Follow = true
	follow.ToOffset = &three

	for _, bad := range []*multiraftv1.ReadRequest{
		{TopicId: r.topicID}, readRequestFromOffset(r.topicID, -1), follow,
		{TopicId: r.topicID, From: &multiraftv1.ReadRequest_Position{}},
	} {
		r.addCase("LogService.Read", reason.InvalidArgument, read(bad))
	}

	describe := func(req *multiraftv1.DescribeRequest) func() error {
		return func() error {
			_, err := r.logClient.Describe(r.ctx, req)
			return err
		}
	}

	byName := func(name string, ps ...uint32) *multiraftv1.DescribeRequest {
		return &multiraftv1.DescribeRequest{
			Topic:        &multiraftv1.DescribeRequest_Name{Name: name},
			Linearizable: true,
			Partitions:   ps,
		}
	}

	for _, err := range []error{actors.ErrReadTimeout, actors.ErrStopped, &actors.NotLeaderError{Leader: 9}} {
		r.addCase("LogService.Describe", reason.NoLeader, r.withReplicaError(err, describe(byName("t"))))
	}

	r.addCase("LogService.Describe", reason.Overloaded, r.withReadLimitReached(describe(byName("t"))))
	r.addCase("LogService.Describe", reason.UnknownTopic, describe(byName("u")))
	r.addCase("LogService.Describe", reason.UnknownTopic, describe(&multiraftv1.DescribeRequest{
		Topic: &multiraftv1.DescribeRequest_TopicId{TopicId: 99},
	}))
	r.addCase("LogService.Describe", reason.UnknownPartition, describe(byName("t", 0, 4)))
	r.addCase("LogService.Describe", reason.InvalidArgument, describe(&multiraftv1.DescribeRequest{}))
}

// withFullDisk wraps call so that it runs while the disk is nearly full.
func (n *testNode) withFullDisk(call func() error) func() error {
	return func() error {
		n.diskSpace.Set(actors.DiskSpaceLow)
		defer n.diskSpace.Set(actors.DiskSpaceEnough)
		return call()
	}
}

func (n *testNode) withReadLimitReached(call func() error) func() error {
	return func() error {
		n.services.broker.CallTracker.ConcurrentReadsMax = 0
		defer func() { n.services.broker.CallTracker.ConcurrentReadsMax = flow.DefaultConcurrentReadsMax }()
		return call()
	}
}

func (r *rpcErrorFixture) addAdminCases() {
	r.addReplicaErrorCases("LogService.InitProducer", func() error {
		_, err := r.logClient.InitProducer(r.ctx, &multiraftv1.InitProducerRequest{})
		return err
	})

	create := func(name string, partitions, replicas uint32, id string) func() error {
		return func() error {
			_, err := r.adminClient.CreateTopic(r.ctx, &multiraftv1.CreateTopicRequest{
				Name:       name,
				Partitions: partitions,
				Replicas:   replicas,
				RequestId:  []byte(id),
			})
			return err
		}
	}

	const id = "sixteen bytes id"
	r.addReplicaErrorCases("AdminService.CreateTopic", create("u", 1, 1, id))
	r.addCase("AdminService.CreateTopic", reason.TopicExists, create("t", 1, 1, id))
	r.addCase("AdminService.CreateTopic", reason.NotEnoughNodes, create("u", 1, 2, id))
	r.addCase("AdminService.CreateTopic", reason.InvalidArgument, create("../u", 1, 1, id))
	r.addCase("AdminService.CreateTopic", reason.InvalidArgument, create("u", 0, 1, id))
	r.addCase("AdminService.CreateTopic", reason.InvalidArgument, create("u", 1, 1, "short"))
	r.addCase("AdminService.CreateTopic", reason.InvalidArgument,
		r.withRejection(&metadata.LimitError{Resource: "groups", Max: 1}, create("u", 1, 1, id)))
	r.addTopicChangeCases()

	register := func(storeID string, start uint64) func() error {
		return func() error {
			_, err := r.adminClient.RegisterNode(r.ctx, &multiraftv1.RegisterNodeRequest{
				NodeId:      5,
				StoreId:     storeID,
				StartNumber: start,
				ClientAddr:  "a:1",
				PeerAddr:    "a:2",
			})
			return err
		}
	}

	r.addReplicaErrorCases("AdminService.RegisterNode", register("s", 2))
	r.addMetadataErrorCases("AdminService.RegisterNode", register("s", 2), metadata.ErrDataDirOutdated,
		metadata.ErrDataDirCopied, metadata.ErrDataDirChanged, metadata.ErrUnknownNode, metadata.ErrNodeRemoved,
		metadata.ErrBuildTooOld)
	r.addCase("AdminService.RegisterNode", reason.InvalidArgument, register("", 3))
	r.addCase("AdminService.RegisterNode", reason.InvalidArgument,
		register(strings.Repeat("s", metadata.NodeFieldBytesMax+1), 3))
	r.addCase("AdminService.NodeStatus", reason.InvalidArgument, func() error {
		_, err := r.adminClient.NodeStatus(r.ctx, &multiraftv1.NodeStatusRequest{
			GroupIds: make([]uint64, metadata.ClusterPartitionsMax+1),
		})
		return err
	})

	group := func(id uint64) func() error {
		return func() error {
			_, err := r.adminClient.DescribeGroup(r.ctx, &multiraftv1.DescribeGroupRequest{GroupId: id})
			return err
		}
	}

	r.addNodeAdminCases()
	r.addPartitionMoveCases()
	r.addCase("AdminService.DescribeGroup", reason.UnknownGroup, group(99))
	r.addCase("AdminService.DescribeGroup", reason.InvalidArgument, group(0))
}

// addMetadataErrorCases adds one case for each error with which the metadata state machine can
// reject an RPC.
func (r *rpcErrorFixture) addMetadataErrorCases(rpc string, call func() error, errs ...error) {
	for _, err := range errs {
		r.addCase(rpc, broker.ClassifyError(err, metadata.EmptyState()).Reason,
			r.withRejection(fmt.Errorf("%w: planted", err), call))
	}
}

func (r *rpcErrorFixture) addShutdownCases() {
	s, ctx := r.closedServices, r.ctx
	end := func(_ any, err error) error { return err }
	for rpc, call := range map[string]func() error{
		"LogService.InitProducer": func() error { return end(s.InitProducer(ctx, nil)) },
		"LogService.AppendOnce":   func() error { return end(s.AppendOnce(ctx, nil)) },
		"LogService.Append": func() error {
			return s.Append(&grpc.GenericServerStream[multiraftv1.AppendRequest, multiraftv1.AppendResponse]{})
		},
		"LogService.Read":          func() error { return s.Read(nil, nil) },
		"LogService.Describe":      func() error { return end(s.Describe(ctx, nil)) },
		"AdminService.CreateTopic": func() error { return end(s.CreateTopic(ctx, nil)) },
		"AdminService.AlterTopic": func() error {
			return end(s.AlterTopic(ctx, &multiraftv1.AlterTopicRequest{RetentionMs: proto.Int64(1)}))
		},
		"AdminService.AddPartitions": func() error { return end(s.AddPartitions(ctx, nil)) },
		"AdminService.DeleteTopic":   func() error { return end(s.DeleteTopic(ctx, nil)) },
		"AdminService.ListTopics":    func() error { return end(s.ListTopics(ctx, nil)) },

		"AdminService.UndeleteTopic":     func() error { return end(s.UndeleteTopic(ctx, nil)) },
		"AdminService.ListDeletedTopics": func() error { return end(s.ListDeletedTopics(ctx, nil)) },
		"AdminService.KeepDeletedTopics": func() error { return end(s.KeepDeletedTopics(ctx, nil)) },

		"AdminService.ClusterStatus":   func() error { return end(s.ClusterStatus(ctx, nil)) },
		"AdminService.ClusterHealth":   func() error { return end(s.ClusterHealth(ctx, nil)) },
		"AdminService.DescribeGroup":   func() error { return end(s.DescribeGroup(ctx, nil)) },
		"AdminService.NodeStatus":      func() error { return end(s.NodeStatus(ctx, nil)) },
		"AdminService.RegisterNode":    func() error { return end(s.RegisterNode(ctx, nil)) },
		"AdminService.JoinNode":        func() error { return end(s.JoinNode(ctx, nil)) },
		"AdminService.DrainNode":       func() error { return end(s.DrainNode(ctx, nil)) },
		"AdminService.RemoveNode":      func() error { return end(s.RemoveNode(ctx, nil)) },
		"AdminService.CanStop":         func() error { return end(s.CanStop(ctx, nil)) },
		"AdminService.FinalizeUpgrade": func() error { return end(s.FinalizeUpgrade(ctx, nil)) },
		"AdminService.MovePartition":   func() error { return end(s.MovePartition(ctx, nil)) },
		"AdminService.TransferLeader":  func() error { return end(s.TransferLeader(ctx, nil)) },

		"ConsumerService.ListConsumerGroups":    func() error { return end(s.ListConsumerGroups(ctx, nil)) },
		"ConsumerService.DescribeConsumerGroup": func() error { return end(s.DescribeConsumerGroup(ctx, nil)) },
		"ConsumerService.CommitOffsets":         func() error { return end(s.CommitOffsets(ctx, nil)) },
		"ConsumerService.DeleteConsumerGroup":   func() error { return end(s.DeleteConsumerGroup(ctx, nil)) },
		"ConsumerService.ConsumerHeartbeat":     func() error { return end(s.ConsumerHeartbeat(ctx, nil)) },
		"ConsumerService.MeasureLag":            func() error { return end(s.MeasureLag(ctx, nil)) },

		"AccessService.CreateUser":       func() error { return end(s.CreateUser(ctx, nil)) },
		"AccessService.AlterUser":        func() error { return end(s.AlterUser(ctx, nil)) },
		"AccessService.DeleteUser":       func() error { return end(s.DeleteUser(ctx, nil)) },
		"AccessService.ListUsers":        func() error { return end(s.ListUsers(ctx, nil)) },
		"AccessService.ChangeRules":      func() error { return end(s.ChangeRules(ctx, nil)) },
		"AccessService.ListRules":        func() error { return end(s.ListRules(ctx, nil)) },
		"AccessService.ExplainAccess":    func() error { return end(s.ExplainAccess(ctx, nil)) },
		"AccessService.SetAuthorization": func() error { return end(s.SetAuthorization(ctx, nil)) },
	} {
		r.addCase(rpc, reason.Stopping, call)
	}
}

func TestErrorDocsMatchEveryRPC(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newErrorFixture(t)
		r.addTransactionCasesBeforeUpgrade()
		r.addAppendCases()
		r.addReadCases()
		r.addAdminCases()
		r.addShutdownCases()
		r.addWrongClusterCases()
		r.addPreUpgradeTxnAdminCases()
		r.addAccessCasesBeforeUpgrade()
		r.addUpgradeCases()
		r.addConsumerGroupCases()
		r.addUserAndACLCases()
		r.addQuotaCases()
		r.addUndeleteCases()
		r.addAutoCreateBlockCases()
		r.addRebalancingCases()
		r.addTransactionAdminCases()
		r.addTimestampCases()
		r.addOffsetGapCases()
		r.addCorruptPackCases()
		r.addTransactionCases()
		r.addCase("LogService.Append", reason.OutcomeUnknown, r.appendUntilDrainEnds)

		seen := map[string][]string{}
		for _, c := range r.cases {
			testkit.Step(t, c.rpcName+" "+c.wantReason.Name(), func(t *testing.T) {
				err := c.call()
				wantReason(t, err, c.wantReason)
				f := rpcErrorFromStatus(err)
				if c.wantReason == reason.InvalidArgument && f.invalidField == "" &&
					c.rpcName != "LogService.AppendOnce" {
					t.Errorf("INVALID_ARGUMENT error %q names no field, want the invalid field in its details",
						f.message)
				}
			})
			seen[c.rpcName] = append(seen[c.rpcName], c.wantReason.Name())
		}

		rows := parseErrorDocRows(t)
		for _, d := range []grpc.ServiceDesc{
			multiraftv1.LogService_ServiceDesc,
			multiraftv1.AdminService_ServiceDesc,
			multiraftv1.ConsumerService_ServiceDesc,
			multiraftv1.AccessService_ServiceDesc,
			multiraftv1.TransactionService_ServiceDesc,
			multiraftv1.TransactionAdminService_ServiceDesc,
		} {
			service := strings.TrimPrefix(d.ServiceName, "multiraft.v1.")
			var rpcs []string
			for _, m := range d.Methods {
				rpcs = append(rpcs, service+"."+m.MethodName)
			}

			for _, m := range d.Streams {
				rpcs = append(rpcs, service+"."+m.StreamName)
			}

			for _, rpc := range rpcs {
				checkErrorDocRow(t, rpc, rows[rpc], seen[rpc])
			}
		}

		if got := r.inFlightProposalCount(); got != 0 {
			t.Errorf("in-flight proposals after all calls failed = %d, want 0", got)
		}

		h := r.core.Table()
		if len(h.Meta.Topics()) != 1 || firstPartitionReplica(r.testNode).Board.Load().HighWatermark != 2 {
			t.Errorf("after the failed calls the node has %d topics and %d records, want 1 and 2 (unchanged)",
				len(h.Meta.Topics()), firstPartitionReplica(r.testNode).Board.Load().HighWatermark)
		}
	})
}

// checkErrorDocRow checks that an RPC's row in docs/errors.md lists exactly the error reasons that
// the RPC returned in the test.
func checkErrorDocRow(t *testing.T, rpc string, row, seen []string) {
	t.Helper()
	if len(row) == 0 {
		t.Errorf("docs/errors.md has no row for %s", rpc)
		return
	}

	var documented []string
	for i, word := range strings.Split(row[0], "`") {
		if i%2 == 1 {
			documented = append(documented, word)
		}
	}

	slices.Sort(documented)
	slices.Sort(seen)
	seen = slices.Compact(seen)
	if !slices.Equal(documented, seen) {
		t.Errorf("%s: docs/errors.md lists reasons %v, want those that the RPC returned: %v", rpc, documented, seen)
	}
}

func TestUnclassifiedErrorKeepsMessage(t *testing.T) {
	f := rpcErrorFromBroker(broker.ClassifyError(errors.New("odd"), metadata.EmptyState()))
	if f.reason != reason.Unspecified || f.code != codes.Unknown || f.message != "odd" {
		t.Errorf("RPC error for an unclassified error = %+v, want no reason, code Unknown and message \"odd\"", f)
	}
}

// An error from another node must reach the client unchanged, even with a code or a reason that
// this build does not know.
func TestRemoteErrorReachesClientUnchanged(t *testing.T) {
	for _, err := range []error{
		status.Error(codes.Unimplemented, "unknown method"),
		context.DeadlineExceeded,
		tooManyConnectionsError(7),
		rpcErrorFromAppendError(&multiraftv1.AppendError{
			Code:    int32(codes.FailedPrecondition),
			Reason:  "OF_A_LATER_BUILD",
			Message: "no",
		}),
	} {
		want := rpcErrorFromStatus(err).GRPCStatus().Proto()
		for _, passed := range []error{toBrokerError(err), err} {
			got := rpcErrorFromBroker(broker.ClassifyError(passed, metadata.EmptyState())).GRPCStatus().Proto()
			if !proto.Equal(got, want) {
				t.Errorf("status of a relayed remote error = %v, want %v", got, want)
			}
		}
	}
}
