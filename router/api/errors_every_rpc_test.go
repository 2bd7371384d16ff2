package api

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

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
