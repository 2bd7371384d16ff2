package grpcapi

import (
	"errors"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/emptypb"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// addWrongClusterCases adds a case for every RPC in which the call names another cluster.
func (r *rpcErrorFixture) addWrongClusterCases() {
	ctx := metadata.AppendToOutgoingContext(r.ctx, clusterIDMetadataKey, "another")
	for _, d := range serviceDescs {
		service := strings.TrimPrefix(d.ServiceName, "multiraft.v1.")
		for _, m := range d.Methods {
			r.addCase(service+"."+m.MethodName, reason.WrongCluster, func() error {
				return r.clientConn.Invoke(ctx, "/"+d.ServiceName+"/"+m.MethodName, &emptypb.Empty{}, &emptypb.Empty{})
			})
		}

		for _, m := range d.Streams {
			r.addCase(service+"."+m.StreamName, reason.WrongCluster, func() error {
				rpc, err := r.clientConn.NewStream(ctx, &m, "/"+d.ServiceName+"/"+m.StreamName)
				if err != nil {
					return err
				}
				return errors.Join(rpc.CloseSend(), rpc.RecvMsg(&emptypb.Empty{}))
			})
		}
	}
}

func TestWrongClusterErrorNamesBothIDs(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		_, err := newSingleNode(t).adminClient.ListTopics(metadata.AppendToOutgoingContext(testkit.Context(t),
			clusterIDMetadataKey, "another"), &multiraftv1.ListTopicsRequest{})
		wantReason(t, err, reason.WrongCluster)
		f := rpcErrorFromStatus(err)
		if !strings.Contains(f.message, `"test"`) || !strings.Contains(f.message, `"another"`) ||
			f.metadata["cluster_id"] != "test" {
			t.Errorf("WRONG_CLUSTER error = %q with metadata %v, want both cluster IDs in the message and "+
				"cluster_id \"test\"", f.message, f.metadata)
		}
	})
}

func TestResponseCarriesClusterID(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		for name, ctx := range map[string]func(*testing.T) metadata.MD{
			"of a client that names none": func(*testing.T) metadata.MD { return nil },
			"of a client that names this one": func(*testing.T) metadata.MD {
				return metadata.Pairs(clusterIDMetadataKey, "test")
			},
		} {
			var answered metadata.MD
			_, err := n.adminClient.ListTopics(metadata.NewOutgoingContext(testkit.Context(t), ctx(t)),
				&multiraftv1.ListTopicsRequest{}, grpc.Header(&answered))
			must(t, err)
			if got := answered.Get(clusterIDMetadataKey); len(got) != 1 || got[0] != "test" {
				t.Errorf("cluster ID header in the response to a call %s = %v, want [test]", name, got)
			}
		}
	})
}

func TestForwardRejectedByOtherCluster(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		topic := c.nodes[1].createTopic(ctx, "orders", 1, 3)
		leader, other := c.leaderAndFollower()
		foreign := newSingleNode(t)
		if id := foreign.createTopic(ctx, "users", 1, 1); id != topic {
			t.Fatalf("setup: topic IDs in the two clusters = %d and %d, want them equal", topic, id)
		}

		leader.server.Close()
		lis, err := testkit.NetworkOf(t).Listen(leader.addr)
		must(t, err)
		services := NewServices(ServicesConfig{Core: foreign.core, Cluster: "another", Counters: &dispatch.Counters{},
			Dial: testkit.NetworkOf(t).Dial, RecordBytesMax: testRecordBytesMax, BatchBytesMax: testBatchBytesMax})
		server := NewServer(lis, ServerConfig{}, services)
		server.Start()
		defer server.Close()

		item := func() *multiraftv1.AppendItem {
			return newAppendItem(1, topic, 0, encodeBatch(t, recordbatch.None, "v"))
		}
		testkit.Eventually(t, "a forwarded call meets the other cluster", func() bool {
			_, err := other.logClient.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{Item: item()})
			f := rpcErrorFromStatus(err)
			return f.reason == reason.NoLeader && strings.Contains(f.message, "now belongs to a different cluster")
		})

		rpc, err := other.logClient.Append(ctx)
		must(t, err)
		sendItems(t, rpc, item())
		must(t, rpc.CloseSend())
		if rs := readAllAppendResults(t, rpc); len(rs) != 1 || rs[0].GetError().GetReason() != "NO_LEADER" {
			t.Errorf("Append forwarded to another cluster = %v, want one NO_LEADER result", rs)
		}
		if high := firstPartitionReplica(foreign).Status.Load().HighWatermark; high != 0 {
			t.Errorf("the other cluster stored %d forwarded records, want 0", high)
		}
	})
}

func TestNodeThatMissedRecoveryRejectsCalls(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		_, err := n.adminClient.ListTopics(metadata.AppendToOutgoingContext(testkit.Context(t),
			recoveryNumberMetadataKey, "7"), &multiraftv1.ListTopicsRequest{})
		wantReason(t, err, reason.WrongCluster)

		recovered := clusterIdentity{clusterID: "test", recoveryNumber: 7}
		for met, refused := range map[string]bool{"": false, "6": false, "7": false, "8": true, "no number": false} {
			err := recovered.checkRequestedCluster(metadata.Pairs(recoveryNumberMetadataKey, met))
			if (err != nil) != refused {
				t.Errorf("checkRequestedCluster(recovery number %q) on a node at recovery 7 = %v, want error: %v",
					met, err, refused)
			}
		}
	})
}
