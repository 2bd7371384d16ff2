package grpcapi

import (
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	reflectionv1 "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// closeCountingService is a service without RPCs that counts the calls to Close.
type closeCountingService int

func (c *closeCountingService) Register(grpc.ServiceRegistrar) {}

func (c *closeCountingService) Close() { *c++ }

// This test runs on real time, because Serve opens a TCP socket itself.
func TestServeListenErrorAndCancel(t *testing.T) {
	lis, err := net.Listen("tcp", testkit.ReserveAddr(t))
	must(t, err)
	ctx, cancel := context.WithCancel(testkit.Context(t))
	svc := new(closeCountingService)
	if err := Serve(ctx, lis.Addr().String(), svc); err == nil ||
		!strings.Contains(err.Error(), "address already in use") {
		t.Fatalf("Serve() on a bound address = %v, want \"address already in use\"", err)
	}

	must(t, lis.Close())
	ended := make(chan error, 1)
	go func() { ended <- Serve(ctx, lis.Addr().String(), svc) }()
	conn, err := grpc.NewClient(lis.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	defer conn.Close()

	_, err = healthv1.NewHealthClient(conn).Check(ctx, &healthv1.HealthCheckRequest{}, grpc.WaitForReady(true))
	must(t, err)
	cancel()
	must(t, <-ended)
	if *svc != 1 {
		t.Fatalf("Serve() closed the service %d times, want 1", *svc)
	}
}

// This test runs on real time, because it checks the failure of a TCP listener.
func TestServerReportsListenerFailure(t *testing.T) {
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	s := NewServer(lis, ServerConfig{})
	s.Start()
	must(t, s.Err())
	must(t, lis.Close())
	<-s.Done()
	if s.Err() == nil {
		t.Fatal("Err() after the listener closed = nil, want an error")
	}

	s.Close()
	s.Close()
}

func TestServerHealthAndReflection(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		ctx := testkit.Context(t)
		for _, name := range []string{"", "multiraft.v1.LogService", "multiraft.v1.AdminService"} {
			resp, err := healthv1.NewHealthClient(n.clientConn).Check(ctx, &healthv1.HealthCheckRequest{Service: name})
			must(t, err)
			if resp.GetStatus() != healthv1.HealthCheckResponse_SERVING {
				t.Errorf("health Check(%q) = %v, want SERVING", name, resp)
			}
		}

		stream, err := reflectionv1.NewServerReflectionClient(n.clientConn).ServerReflectionInfo(ctx)
		must(t, err)
		must(t, stream.Send(&reflectionv1.ServerReflectionRequest{
			MessageRequest: &reflectionv1.ServerReflectionRequest_ListServices{},
		}))

		resp, err := stream.Recv()
		must(t, err)
		if got := len(resp.GetListServicesResponse().GetService()); got < 4 {
			t.Errorf("reflection lists %d services, want at least 4", got)
		}

		must(t, stream.CloseSend())
		watch, err := healthv1.NewHealthClient(n.clientConn).Watch(ctx, &healthv1.HealthCheckRequest{})
		must(t, err)
		first, err := watch.Recv()
		must(t, err)
		go n.server.Close()

		second, err := watch.Recv()
		must(t, err)
		if first.GetStatus() != healthv1.HealthCheckResponse_SERVING ||
			second.GetStatus() != healthv1.HealthCheckResponse_NOT_SERVING {
			t.Errorf("health Watch() across Close() = %v, then %v, want SERVING, then NOT_SERVING", first, second)
		}
	})
}

func TestNodeStatusListsLocalReplicas(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		ctx := testkit.Context(t)
		n.createTopic(ctx, "t", 2, 1)
		all, err := n.adminClient.NodeStatus(ctx, &multiraftv1.NodeStatusRequest{})
		must(t, err)

		one, err := n.adminClient.NodeStatus(ctx, &multiraftv1.NodeStatusRequest{
			GroupIds: slices.Repeat([]uint64{3, 99}, 1000),
		})
		must(t, err)

		if len(all.GetReplicas()) != 3 || all.GetNodeId() != 1 || all.GetStartNumber() != 1 ||
			all.GetMetadataApplied() == 0 {
			t.Errorf(
				"NodeStatus() = %v, want 3 replicas, node ID 1, start number 1 and a nonzero "+
					"applied metadata index", all)
		}

		if len(one.GetReplicas()) != 1 || one.GetReplicas()[0].GetGroupId() != 3 ||
			one.GetReplicas()[0].GetRole() != multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER {
			t.Errorf("NodeStatus(groups 3 and 99, repeated) = %v, want only the leader replica of group 3", one)
		}
	})
}

func TestInvalidRegistrationIsNotProposed(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		h, _ := n.core.Table().Replica(1)
		testkit.Eventually(t, "the controller records the voters and that the group knows of the change", func() bool {
			b := h.Status.Load()
			return b.FollowedTarget != 0 && b.Told && b.Applied == b.Last
		})

		before := h.Status.Load().Last
		_, err := n.adminClient.RegisterNode(testkit.Context(t), &multiraftv1.RegisterNodeRequest{
			NodeId:      5,
			StoreId:     "s",
			StartNumber: 1,
			ClientAddr:  "a:1",
			PeerAddr:    "a:2",
			Rack:        strings.Repeat("r", 5<<20),
		})

		wantReason(t, err, reason.InvalidArgument)
		if after := h.Status.Load().Last; after != before {
			t.Errorf("last metadata log index after an invalid RegisterNode() = %d, want %d (unchanged)", after, before)
		}
	})
}

func TestErrorTruncatesLongTopicName(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		_, err := n.logClient.Describe(testkit.Context(t), &multiraftv1.DescribeRequest{
			Topic: &multiraftv1.DescribeRequest_Name{Name: strings.Repeat("n", 1<<20)},
		})
		wantReason(t, err, reason.UnknownTopic)
		if got := len(rpcErrorFromStatus(err).message); got > 200 {
			t.Errorf("Describe(1 MiB topic name) returned an error of %d bytes, want at most 200", got)
		}
	})
}

func TestCreateTopicWaitsForLeaders(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		first := c.nodes[1].createTopic(ctx, "t", 2, 3)

		// createTopic sends the same request ID again, so this call must return the existing topic.
		again := c.nodes[3].createTopic(ctx, "t", 2, 3)
		if again != first {
			t.Fatalf("CreateTopic() with a repeated request ID = topic %d, want the existing topic %d", again, first)
		}

		// This request is never sent. The test uses it to build a topic that has no replicas, and whose
		// partitions therefore never get leaders.
		req := &multiraftv1.CreateTopicRequest{
			Name:       "alone",
			Partitions: 2,
			Replicas:   3,
			RequestId:  []byte("0123456789abcdef"),
		}

		var leader *testNode
		testkit.Eventually(t, "the metadata leader is known", func() bool {
			for _, n := range c.nodes {
				if h, _ := n.core.Table().Replica(1); h.Status.Load().Leader == n.id {
					leader = n
				}
			}
			return leader != nil
		})

		short, cancel := context.WithCancel(ctx)
		topic, ok := leader.core.Table().Meta.TopicByName("t")
		if !ok {
			t.Fatal("TopicByName(\"t\") on the metadata leader found nothing, want the created topic")
		}

		// Wait until this node's replicas know their leaders. CreateTopic does not guarantee that,
		// because it may have learned the leaders from another node.
		testkit.Eventually(t, "its own replicas know their leaders", func() bool {
			for _, p := range topic.GetPartitions() {
				h, ok := leader.core.Table().Replica(raftcore.GroupID(p.GetGroupId()))
				if !ok || h.Status.Load() == nil || h.Status.Load().Leader == 0 {
					return false
				}
			}
			return true
		})

		cancel()
		if !leader.services.broker.TopicAdmin.AwaitLeaders(short, topic) {
			t.Error("AwaitLeaders(canceled context, topic with leaders) = false, want true")
		}

		uncreated := topicWithoutHostedReplicas(req)
		if leader.services.broker.TopicAdmin.AwaitLeaders(short, uncreated) {
			t.Error("AwaitLeaders(topic without leaders) = true, want false")
		}
	})
}

func TestEveryCounterHasANameAndHelp(t *testing.T) {
	seen := map[string]bool{}
	c := new(dispatch.Counters)
	c.Forwarded.Add(3)
	forwarded := uint64(0)
	c.Each(func(name, label, value, help string, v uint64) {
		key := name + label + value
		if seen[key] || help == "" || !strings.HasSuffix(name, "_total") {
			t.Errorf(
				"Each() reported counter %s{%s=%s} with help %q, want a unique series, "+
					"a _total suffix and help text", name, label, value, help)
		}

		seen[key] = true
		if name == "router_forwarded_total" {
			forwarded = v
		}
	})

	if forwarded != 3 || len(seen) < 10 {
		t.Errorf("Each() reported %d counters and router_forwarded_total %d, want at least 10 counters and the value 3",
			len(seen), forwarded)
	}
}

func TestConnectionLimitExemptions(t *testing.T) {
	passedOn := metadata.Pairs(hopCountKey, "1")
	for _, c := range []struct {
		method string
		header metadata.MD
		ofNode bool
		want   bool
	}{
		{multiraftv1.AdminService_ClusterHealth_FullMethodName, nil, false, true},
		{healthv1.Health_Check_FullMethodName, nil, false, true},
		{multiraftv1.LogService_Describe_FullMethodName, nil, false, false},
		{multiraftv1.LogService_Describe_FullMethodName, nil, true, false},
		{multiraftv1.LogService_Describe_FullMethodName, passedOn, false, false},
		{multiraftv1.LogService_Describe_FullMethodName, passedOn, true, true},
	} {
		got := allowedAboveConnLimit(&tap.Info{FullMethodName: c.method, Header: c.header}, c.ofNode)
		if got != c.want {
			t.Errorf("allowedAboveConnLimit(%+v) = %v, want %v", c, got, c.want)
		}
	}

	pause := time.Duration(0)
	for _, d := range status.Convert(tooManyConnectionsError(7)).Details() {
		if r, ok := d.(*errdetails.RetryInfo); ok {
			pause = r.GetRetryDelay().AsDuration()
		}
	}

	if pause != connectionRetryDelay {
		t.Errorf("retry delay of tooManyConnectionsError() = %v, want %v", pause, connectionRetryDelay)
	}
}

func TestLimitDocsMatchConstants(t *testing.T) {
	page, err := os.ReadFile("../../docs/limits.md")
	must(t, err)
	mib := func(n int) string { return fmt.Sprintf("%d MiB", n>>20) }
	if extraAdminConnsMax != 64 || extraNodeConnsMax != 64 {
		t.Errorf("extraAdminConnsMax = %d and extraNodeConnsMax = %d, want 64 each as in docs/limits.md",
			extraAdminConnsMax, extraNodeConnsMax)
	}

	for what, want := range map[string]string{
		"Connections": "`--client-connections-max`",
		"New connections per host": fmt.Sprintf("%d per second, burst up to the connection limit",
			newConnsPerSecondMax),
		"Canceled calls per host": fmt.Sprintf("%d per second, burst of %d",
			streamResetsPerSecond, streamResetsMax),
		"Protocol violations per host": fmt.Sprintf("%d per second, burst of %d",
			protocolViolationsPerSecond, protocolViolationsMax),
		"TLS and HTTP/2 handshake time":   formatSeconds(handshakeTimeout),
		"Concurrent calls per connection": fmt.Sprint(streamsPerConnMax),
		"Concurrent calls per node": fmt.Sprintf("%d, then %d per connection",
			streamsPerNodeMax, guaranteedStreamsPerConn),
		"Header size per call": fmt.Sprintf("%d KiB, or %d KiB with `--oauth-keys`",
			headerBytesMax>>10, headerBytesWithTokensMax>>10),
		"Message size":                       mib(requestBytesMax),
		"Minimum ping interval":              formatSeconds(pingIntervalMin),
		"Idle time without a call":           fmt.Sprintf("%.0f min", idleConnectionTimeout.Minutes()),
		"Time that a write can stay blocked": formatSeconds(writeTimeout),

		"Partially received messages, across all connections": mib(partialRequestBytesMax),
		"Decompressed size of all compressed messages in flight": mib(decompressedBytesMax) +
			", half of that per host",
		"Concurrent `Read` and `Describe` calls": fmt.Sprint(flow.DefaultConcurrentReadsMax),
		"Response buffer (responses that clients have not read yet)": mib(flow.ResponseBufferBytesMax) + ", " +
			mib(hostBufferBytesMax) + " per host",
		"Calls waiting for response buffer space":  fmt.Sprint(flow.BufferWaitersMax),
		"Unacknowledged items per `Append` stream": fmt.Sprint(pendingItemsPerStreamMax),
	} {
		if !strings.Contains(string(page), "\n| "+what+" | "+want+" | ") {
			t.Errorf("docs/limits.md does not list %q for %q", want, what)
		}
	}
}

func formatSeconds(d time.Duration) string { return fmt.Sprintf("%.0f s", d.Seconds()) }

func TestDocsGRPCListsMessageSizes(t *testing.T) {
	page, err := os.ReadFile("../../docs/grpc.md")
	must(t, err)
	for _, want := range []string{
		fmt.Sprintf("A request can be up to %d MiB and a response up to %d MiB",
			requestBytesMax>>20, messageBytesMax>>20),
		fmt.Sprintf("A node sends %d MiB of batches at a time", broker.ReadBytesDefault>>20),
		fmt.Sprintf("MaxCallRecvMsgSize(%d << 20)", messageBytesMax>>20),
		// This text is in the Python example of docs/grpc.md.
		fmt.Sprintf(`("grpc.max_receive_message_length", %d << 20)`, messageBytesMax>>20),
		fmt.Sprintf("-max-msg-sz %d`", messageBytesMax),
	} {
		if !strings.Contains(string(page), want) {
			t.Errorf("docs/grpc.md does not contain %q", want)
		}
	}
}
