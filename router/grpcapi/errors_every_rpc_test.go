package grpcapi

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/broker/rpcs"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestErrorReasonsOfEveryRPC(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newErrorFixture(t)
		r.addAppendCases()
		r.addReadCases()
		r.addAdminCases()
		r.addShutdownCases()
		r.addWrongClusterCases()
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
		r.addMirrorCases()
		r.addQueueCases()
		r.addSealingCases()
		r.addErasureCases()
		r.addDefaultsCases()
		r.addTieringCases()
		r.addDeleteRecordsCases()
		r.addDemotionCases()
		r.addClientQuotaCases()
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

		for _, rpc := range rpcs.All {
			checkRowReasons(t, rpc, seen[rpc.String()])
		}

		if got := r.inFlightProposalCount(); got != 0 {
			t.Errorf("in-flight proposals after all calls failed = %d, want 0", got)
		}

		h := r.core.Table()
		if h.Meta.TopicCount() != 1 || firstPartitionReplica(r.testNode).Status.Load().HighWatermark != 2 {
			t.Errorf("after the failed calls the node has %d topics and %d records, want 1 and 2 (unchanged)",
				h.Meta.TopicCount(), firstPartitionReplica(r.testNode).Status.Load().HighWatermark)
		}
	})
}

// checkRowReasons checks that an RPC's row lists exactly the error reasons that the RPC returned in
// the test.
func checkRowReasons(t *testing.T, rpc *rpcs.RPC, seen []string) {
	t.Helper()
	var listed []string
	for _, r := range rpc.Reasons {
		listed = append(listed, r.Name())
	}

	slices.Sort(listed)
	slices.Sort(seen)
	seen = slices.Compact(seen)
	if !slices.Equal(listed, seen) {
		t.Errorf("the row of %s lists reasons %v, want those that the RPC returned: %v", rpc, listed, seen)
	}
}

// addShutdownCases calls every RPC that uses the broker on services that are closed.
func (r *rpcErrorFixture) addShutdownCases() {
	s := r.closedServices
	r.addCase("LogService.Read", reason.Stopping, func() error { return s.Read(nil, nil) })
	r.addCase("LogService.Append", reason.Stopping, func() error {
		return s.Append(&grpc.GenericServerStream[multiraftv1.AppendRequest, multiraftv1.AppendResponse]{})
	})

	// Only AlterTopic rejects an empty request before it notices the shutdown.
	fillRequest := func(req any) error {
		if alter, ok := req.(*multiraftv1.AlterTopicRequest); ok {
			alter.RetentionMs = proto.Int64(1)
		}
		return nil
	}

	for _, d := range serviceDescs {
		for _, m := range d.Methods {
			// MirrorService needs valid requests, which addMirrorCases has.
			if m.MethodName == "GetTrace" || d == &multiraftv1.MirrorService_ServiceDesc {
				continue
			}

			rpc := strings.TrimPrefix(d.ServiceName, "multiraft.v1.") + "." + m.MethodName
			r.addCase(rpc, reason.Stopping, func() error {
				_, err := m.Handler(s, r.ctx, fillRequest, nil)
				return err
			})
		}
	}
}
