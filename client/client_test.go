package client

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

var testProducerID = recordbatch.Producer{ID: 1}

func setBaseOffset(b []byte, offset int64) { recordbatch.SetBase(b, offset, 1) }

func TestValidateReportsAllErrors(t *testing.T) {
	cfg := Config{Addrs: []string{"nowhere", "a:1", "b:"}, UnreachableTimeout: -1}
	if err := cfg.Validate(); err == nil || len(err.(interface{ Unwrap() []error }).Unwrap()) != 3 {
		t.Errorf("Config.Validate() with 3 invalid values = %v, want 3 errors", err)
	}
	if _, err := Open(Config{}); err == nil {
		t.Error("Open(Config{}) succeeded, want an error")
	}

	producer := ProducerConfig{BatchBytes: -1, InFlight: 6, DeliveryTimeout: -1}
	if err := producer.Validate(); err == nil || len(err.(interface{ Unwrap() []error }).Unwrap()) != 3 {
		t.Errorf("ProducerConfig.Validate() with 3 invalid fields = %v, want 3 errors", err)
	}
}

func TestCreateTopicRetryIsIdempotent(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 2)
		calls := 0
		cluster.SetFault(func(clienttest.Call) clienttest.Fault {
			calls++
			return clienttest.BreakAfter
		})

		id, ready, err := c.CreateTopic(testContext(t), "t", 3, 2)
		if err != nil || id != 1 || !ready || calls != 1 {
			t.Fatalf("CreateTopic() with a lost response = ID %d, ready %v, %v after %d creations, want ID 1, "+
				"ready after 1 creation", id, ready, err, calls)
		}
		if _, _, err := c.CreateTopic(testContext(t), "t", 3, 2); !errors.Is(err, TopicExists) {
			t.Errorf("CreateTopic(existing topic) = %v, want TopicExists", err)
		}
		if _, _, err := c.CreateTopic(testContext(t), "u", 3, 3); !errors.Is(err, NotEnoughNodes) {
			t.Errorf("CreateTopic(3 replicas) on 2 nodes = %v, want NotEnoughNodes", err)
		}

		topics, err := c.ListTopics(testContext(t))
		if err != nil || len(topics) != 1 || topics[0].GetName() != "t" {
			t.Errorf("ListTopics() = %v, %v, want only topic t", topics, err)
		}
	})
}

func TestAdminCallsWorkWithNodeDown(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 3)
		cluster.StopNode(2)
		st, err := c.ClusterStatus(testContext(t))
		if err != nil || len(st.GetNodes()) != 3 || st.GetNodes()[1].GetAlive() {
			t.Errorf("ClusterStatus() = %v, %v, want 3 nodes with node 2 down", st, err)
		}

		health, err := c.ClusterHealth(testContext(t))
		if err != nil || health.GetHealthy() {
			t.Errorf("ClusterHealth() with a node down = %v, %v, want unhealthy", health, err)
		}
		if g, err := c.DescribeGroup(testContext(t), 1); err != nil || len(g.GetReplicas()) != 3 {
			t.Errorf("DescribeGroup(1) = %v, %v, want 3 replicas", g, err)
		}
		if _, err := c.DescribeGroup(testContext(t), 99); !errors.Is(err, UnknownGroup) {
			t.Errorf("DescribeGroup(99) = %v, want UnknownGroup", err)
		}
	})
}

func TestCallFailsWhenUnreachable(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, _ := startCluster(t, 1)
		cluster.StopNode(1)
		c, err := Open(onTestNetwork(t, Config{Addrs: cluster.Addrs(), UnreachableTimeout: time.Millisecond}))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.ListTopics(testContext(t)); !errors.Is(err, ErrUnreachable) {
			t.Errorf("ListTopics() with the cluster down = %v, want ErrUnreachable", err)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if _, err := c.ListTopics(testContext(t)); !errors.Is(err, ErrClosed) {
			t.Errorf("ListTopics() after Close = %v, want ErrClosed", err)
		}
	})
}

func TestCallHonorsContextDeadline(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		cluster.StopNode(1)
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Millisecond)
		defer cancel()
		if _, err := c.ListTopics(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("ListTopics() with the cluster down = %v, want context.DeadlineExceeded", err)
		}
	})
}

func TestAppendOnceNeverRetriesUnknownOutcome(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 2)
		cluster.CreateTopic("t", 1)
		for i, fault := range []clienttest.Fault{
			clienttest.NotLeader, clienttest.NoLeader, clienttest.Overloaded, clienttest.UnknownStored,
			clienttest.BreakAfter,
		} {
			calls := 0
			cluster.SetFault(func(clienttest.Call) clienttest.Fault {
				calls++
				if calls == 1 {
					return fault
				}
				return clienttest.None
			})

			receipt, err := c.AppendOnce(testContext(t), "t", 0, Record{Value: []byte("x")})
			unknown := fault >= clienttest.UnknownStored
			if errors.Is(err, OutcomeUnknown) != unknown || unknown && calls != 1 {
				t.Errorf("fault %d: AppendOnce() = %v after %d attempts, want OutcomeUnknown = %v and no retry of "+
					"an unknown outcome", fault, err, calls, unknown)
			}

			records, rerr := cluster.Records("t", 0)
			if rerr != nil || len(records) != i+1 || err == nil && receipt.Offset != int64(i) {
				t.Errorf("fault %d: after AppendOnce, Records() = %d records, %v and the receipt is %+v, "+
					"want %d records and offset %d on success", fault, len(records), rerr, receipt, i+1, i)
			}
		}
	})
}

func TestErrorClassification(t *testing.T) {
	plain := errorFromStatus("read", status.Error(codes.Unavailable, "connection refused"))
	if !errors.Is(plain, ErrUnreachable) || !plain.retriable() || !plain.mayHaveBeenStored() {
		t.Errorf("errorFromStatus(Unavailable) = %+v, want ErrUnreachable, retriable and possibly stored", plain)
	}

	refused := &Error{
		Op:       "append",
		Code:     codes.Unavailable,
		Reason:   NotLeader,
		Metadata: map[string]string{"leader_id": "3", "leader_addr": "c:1"},
	}

	node, addr := refused.leaderHint()
	if node != 3 || addr != "c:1" || errors.Is(refused, ErrUnreachable) || refused.mayHaveBeenStored() {
		t.Errorf(
			"NotLeader error has leader hint %d, %q, want 3, \"c:1\", and neither ErrUnreachable "+
				"nor possibly stored", node, addr)
	}

	if !errors.Is(fmt.Errorf("x: %w", refused), NotLeader) || errors.Is(refused, NoLeader) {
		t.Error("errors.Is misclassified a NotLeader error, want it to match NotLeader when wrapped and not NoLeader")
	}

	late := errorFromStatus("read", context.DeadlineExceeded)
	if late.Code != codes.DeadlineExceeded || !late.retriable() {
		t.Errorf("errorFromStatus(context.DeadlineExceeded) = %+v, want a retriable DeadlineExceeded", late)
	}
}

func TestAddressBookTriesFailedNodesLast(t *testing.T) {
	d := newAddressBook([]string{"a:1", "b:1", "c:1"})
	d.setNodeAddr(2, "b:1")
	d.markFailed("b:1", testStartTime, &Error{})
	if addr := d.usableNodeAddr(2, testStartTime); addr != "" {
		t.Errorf("usableNodeAddr(2) after markFailed = %q, want no address", addr)
	}

	for range 3 {
		if order := d.addrsToTry(2, testStartTime); len(order) != 3 || order[2] != "b:1" {
			t.Errorf("addrsToTry(2) = %v, want 3 addresses with the failed b:1 last", order)
		}
	}

	if order := d.addrsToTry(2, testStartTime.Add(time.Minute)); order[0] != "b:1" {
		t.Errorf("addrsToTry(2) a minute after the failure = %v, want b:1 first", order)
	}

	d.markHealthy("b:1")
	if addr := d.usableNodeAddr(2, testStartTime); addr != "b:1" {
		t.Errorf("usableNodeAddr(2) after markHealthy = %q, want b:1", addr)
	}
}

func TestStreamErrorWithRetryAfterIsRetriable(t *testing.T) {
	busy, err := status.New(codes.ResourceExhausted, "busy").WithDetails(
		&errdetails.ErrorInfo{Reason: string(Overloaded), Domain: errorDomain},
		&errdetails.RetryInfo{RetryDelay: durationpb.New(time.Millisecond)})
	if err != nil {
		t.Fatal(err)
	}
	if e := appendStreamError(busy.Err()); !e.retriable() || !e.mayHaveBeenStored() {
		t.Errorf("appendStreamError(Overloaded with RetryInfo) = %+v, retriable %v, possibly stored %v, want both true",
			e, e.retriable(), e.mayHaveBeenStored())
	}
	if e := appendStreamError(status.Error(codes.ResourceExhausted, "a message above the limit")); e.retriable() {
		t.Errorf("appendStreamError(ResourceExhausted without RetryInfo) = %+v, want a non-retriable error", e)
	}
}
