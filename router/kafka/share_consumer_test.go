package kafka_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// Each step gets its own queue with the offsets 0 to 9.
func TestShareConsumerRequests(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		c := startCluster(t, 1)
		c.awaitCoordinators()

		for _, step := range []struct {
			name string
			run  func(t *testing.T, c *cluster, queue string)
		}{
			{"Heartbeats", testShareHeartbeats},
			{"Acknowledgements", testShareAcknowledgements},
			{"SessionErrors", testShareSessionErrors},
			{"SessionEnd", testShareSessionEnd},
			{"Waits", testShareWaits},
			{"FranzGo", testShareFranzGo},
			{"Buffered", testShareBufferedRecords}, // last, because it outlasts the cluster's context
		} {
			c.createFilledQueue(step.name, 10)
			testkit.Step(t, step.name, func(t *testing.T) { step.run(t, c, step.name) })
		}
	})
}

func testShareHeartbeats(t *testing.T, c *cluster, topic string) {
	conn := c.dialGroupConn(t)
	group := "new"
	expect := func(want, member string, epoch int32, topics ...string) {
		t.Helper()
		resp := groupRoundTrip[*kmsg.ShareGroupHeartbeatResponse](conn, &kmsg.ShareGroupHeartbeatRequest{
			Version: 1, GroupID: group, MemberID: member, MemberEpoch: epoch, SubscribedTopicNames: topics,
		})

		got := fmt.Sprint("epoch ", resp.MemberEpoch)
		if resp.ErrorCode != 0 {
			got = kerr.TypedErrorForCode(resp.ErrorCode).Message
		} else if resp.Assignment != nil {
			for _, assigned := range resp.Assignment.TopicPartitions {
				got += fmt.Sprint(" ", assigned.Partitions)
			}
		}
		if got != want {
			t.Errorf("heartbeat(%q, epoch %d, %q) = %s, want %s", member, epoch, topics, got, want)
		}
	}

	expect("epoch 1 [0]", "a", 0, topic, "later")
	expect("epoch 2 [0]", "b", 0, topic)
	expect("epoch 1", "a", 1)

	c.createTopic("later", 2)
	expect("epoch 3 [0] [0 1]", "a", 1)
	expect("epoch 3 [0] [0 1]", "a", 1) // as after a lost response
	described, err := c.goClient.Queues().Describe(c.ctx, group)
	if topics := described.GetQueue().GetTopics(); len(topics) != 2 {
		t.Errorf("topics of the new group = %v, %v, want 2", topics, err)
	}

	expect("UNKNOWN_MEMBER_ID", "moved", 40)
	expect("epoch 41 [0]", "moved", 40, topic)
	expect("FENCED_MEMBER_EPOCH", "moved", 42)
	expect("FENCED_MEMBER_EPOCH", "moved", math.MaxInt32, topic)
	expect("epoch -1", "a", -1)
	expect("UNKNOWN_MEMBER_ID", "a", 3)

	expect("INVALID_REQUEST", "a", 0)
	expect("INVALID_REQUEST", "a", -2, topic)
	expect("INVALID_REQUEST", " ", 0, topic)

	group = "consumers"
	commit := kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1}
	must(t, conn.commitOffsets(commit, offsetsToCommit(topic, [16]byte{}, 0))[0])
	expect("INCONSISTENT_GROUP_PROTOCOL", "a", 0, topic)
}

func testShareAcknowledgements(t *testing.T, c *cluster, queue string) {
	a := c.dialShareConsumer(t, queue, "a")
	b := c.dialShareConsumer(t, queue, "b")
	a.expect(a.fetchRequest(4), "[0-3#1 sent=4]")
	b.expect(b.fetchRequest(100), "[4-9#1 sent=6]")

	a.expect(a.acknowledgeRequest(ackBatch(0, 4, ackAccept)), "[INVALID_RECORD_STATE]")
	a.expect(a.acknowledgeRequest(ackBatch(0, math.MaxInt64-1, ackAccept)), "[INVALID_RECORD_STATE]")
	a.expect(a.fetchRequest(0, ackBatch(0, 0, ackRenew)), "[ack:INVALID_REQUEST]")
	a.expect(a.acknowledgeRequest(ackBatch(0, 3, ackGap, ackAccept, ackRelease, ackReject)), "[]")
	a.expect(a.acknowledgeRequest(ackBatch(0, 0, ackAccept)), "[INVALID_RECORD_STATE]")

	b.expect(b.fetchRequest(100, ackBatch(4, 9, ackAccept)), "[2-2#2 sent=1]")
	b.expect(b.fetchRequest(100, ackBatch(2, 2, ackAccept)), "[]")
}

func testShareSessionErrors(t *testing.T, c *cluster, queue string) {
	s := c.dialShareConsumer(t, queue, "a")
	s.expect(s.fetchRequest(1, ackBatch(0, 0, ackAccept)), "INVALID_REQUEST")
	s.expect(s.fetchRequest(1), "SHARE_SESSION_NOT_FOUND")
	s.epoch = 0
	s.expect(s.acknowledgeRequest(), "INVALID_SHARE_SESSION_EPOCH")

	s.epoch = 0
	open := s.fetchRequest(1)
	open.Topics[0].Partitions = []kmsg.ShareFetchRequestTopicPartition{{Partition: -1}, {}, {}}
	open.Topics = append(open.Topics, kmsg.ShareFetchRequestTopic{Partitions: open.Topics[0].Partitions[1:]})
	s.expect(open, "[UNKNOWN_TOPIC_ID][UNKNOWN_TOPIC_OR_PARTITION][0-0#1 sent=1]")

	forget := s.fetchRequest(1)
	forget.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{
		{TopicID: s.topic, Partitions: []int32{-1, 0}},
	}
	s.expect(forget, "[UNKNOWN_TOPIC_ID]")
	s.expect(forget, "INVALID_SHARE_SESSION_EPOCH")

	s.member = strings.Repeat("m", 1025)
	s.expect(s.fetchRequest(1), "INVALID_REQUEST")
	s.expect(&kmsg.ShareFetchRequest{Version: 1}, "INVALID_REQUEST")
}

// A clean close costs the first record an attempt, and a broken connection all records. A last
// attempt comes alone.
func testShareSessionEnd(t *testing.T, c *cluster, queue string) {
	s := c.dialShareConsumer(t, queue, "closes")
	s.expect(s.fetchRequest(10), "[0-9#1 sent=10]")
	s.epoch = -1
	s.expect(s.acknowledgeRequest(ackBatch(0, 1, ackAccept)), "[]")

	for attempt := 1; attempt < 4; attempt++ {
		s = c.dialShareConsumer(t, queue, fmt.Sprint("crashes", attempt))
		s.expect(s.fetchRequest(10), fmt.Sprintf("[2-2#%d 3-9#%d sent=8]", attempt+1, attempt))
		must(t, s.Close())
	}

	s = c.dialShareConsumer(t, queue, "last")
	s.expect(s.fetchRequest(10), "[2-2#5 sent=1]")
}

// Java's consumer fetches without acknowledgements while it renews a lock on another node.
func testShareBufferedRecords(t *testing.T, c *cluster, queue string) {
	const lock = 30 * time.Second
	s := c.dialShareConsumer(t, queue, "a")
	s.roundTrip(1, &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: "apache-kafka-java"})
	must(t, s.SetDeadline(time.Now().Add(20*lock)))
	pollFor := func(locks int) {
		for range 2 * locks {
			s.expect(s.fetchRequest(10), "")
			testkit.AdvanceClock(t, lock/2)
		}
	}

	s.expect(s.fetchRequest(10), "[0-9#1 sent=10]")
	c.produceRecords(queue, 1)
	pollFor(3)
	s.expect(s.fetchRequest(10, ackBatch(0, 4, ackAccept)), "[]")
	pollFor(3)
	s.expect(s.fetchRequest(10, ackBatch(5, 9, ackAccept)), "[10-10#1 sent=1]")

	// After ten locks, the record goes back to the queue without losing its attempt.
	pollFor(10)
	s.expect(s.fetchRequest(10), "[10-10#1 sent=1]")

	// The lock of a consumer that has stopped polling expires.
	testkit.AdvanceClock(t, 2*lock)
	s.expectEventually(func() kmsg.Request { return s.fetchRequest(10) }, "[10-10#2 sent=1]")
}

// None of these fetches may use its whole wait.
func testShareWaits(t *testing.T, c *cluster, queue string) {
	const wait = 10 * time.Second
	s := c.dialShareConsumer(t, queue, "a")
	longFetch := func(acks ...shareBatch) *kmsg.ShareFetchRequest {
		req := s.fetchRequest(10, acks...)
		req.MaxWaitMillis = int32(wait.Milliseconds())
		return req
	}

	start := time.Now()
	s.expect(longFetch(), "[0-9#1 sent=10]")

	renewal := longFetch(ackBatch(0, 9, ackRenew))
	renewal.IsRenewAck = true
	s.expect(renewal, "[]")

	recordLimit := longFetch()
	recordLimit.ShareAcquireMode = 1
	s.expect(recordLimit, "")

	oldVersion := longFetch()
	oldVersion.Version = 1
	s.expect(oldVersion, "")

	// The release takes effect although its response must wait for that of the fetch.
	waiting := longFetch()
	release := s.acknowledgeRequest(ackBatch(3, 3, ackRelease))
	s.startRequest(waiting)
	s.startRequest(release)
	s.expectResponse(waiting, "[3-3#2 sent=1]")
	s.expectResponse(release, "[]")

	if took := time.Since(start); took >= wait {
		t.Errorf("the fetches took %v, want less than %v", took, wait)
	}
}

// franz-go releases its unprocessed records when it closes. Only the first loses an attempt.
func testShareFranzGo(t *testing.T, c *cluster, queue string) {
	cl := c.kafkaClient(kgo.ShareGroup(queue), kgo.ConsumeTopics(queue), kgo.FetchMaxWait(100*time.Millisecond))
	fetches := cl.PollRecords(c.ctx, 3)
	must(t, fetches.Err())

	var values []string
	for _, r := range fetches.Records() {
		values = append(values, string(r.Value))
		r.Ack(kgo.AckAccept)
	}
	if want := []string{"0", "1", "2"}; !slices.Equal(values, want) {
		t.Errorf("PollRecords() = %q, want %q", values, want)
	}
	cl.Close()

	s := c.dialShareConsumer(t, queue, "next")
	s.expect(s.fetchRequest(10), "[3-3#2 4-9#1 sent=7]")
}

// The fetches would fill the response buffer if they reserved memory while they wait.
func TestShareFetchLimitsMemory(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		c.createFilledQueue("idle", 0)
		c.createFilledQueue("large", 0)
		producer := c.kafkaClient(kgo.ProducerBatchCompression(kgo.NoCompression()))
		for range 6 {
			must(t, producer.ProduceSync(c.ctx, &kgo.Record{Topic: "large", Value: make([]byte, 900_000)}).FirstErr())
		}

		start := time.Now()
		for i := range 100 {
			s := c.dialShareConsumer(t, "idle", fmt.Sprint(i))
			req := s.fetchRequest(1)
			req.MaxWaitMillis = 30_000
			s.startRequest(req)
		}

		s := c.dialShareConsumer(t, "large", "a")
		s.expect(s.fetchRequest(10), "[0-3#1 sent=4]")
		small := s.fetchRequest(10)
		small.MaxBytes = 1
		s.expect(small, "[4-4#1 sent=1]")

		if took := time.Since(start); took >= 30*time.Second {
			t.Errorf("the records arrived after %v, want them while the other fetches wait", took)
		}
	})
}

func TestShareFetchHintsNewLeader(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3, withStableLeaders)
		c.createFilledQueue("q", 4)
		_, err := c.goClient.TransferLeader(c.ctx, "q", 0, 1)
		must(t, err)

		s := c.dialShareConsumer(t, "q", "a")
		fetch := func() kmsg.Request { return s.fetchRequest(4) }
		s.expectEventually(fetch, "[0-3#1 sent=4]")
		s.expect(s.acknowledgeRequest(ackBatch(1, 2, ackAccept)), "[]")

		_, err = c.goClient.TransferLeader(c.ctx, "q", 0, 2)
		must(t, err)
		testkit.Eventually(t, "node 1 knows the leader", func() bool { return s.partitionLeaders("q")[0] == 2 })

		fetched := groupRoundTrip[*kmsg.ShareFetchResponse](s.groupConn, fetch())
		acked := groupRoundTrip[*kmsg.ShareAcknowledgeResponse](s.groupConn,
			s.acknowledgeRequest(ackBatch(0, 0, ackAccept)))
		if len(fetched.NodeEndpoints) != 1 || fetched.Topics[0].Partitions[0].CurrentLeader.LeaderID != 2 ||
			len(acked.NodeEndpoints) != 1 || acked.Topics[0].Partitions[0].CurrentLeader.LeaderID != 2 {
			t.Fatalf("responses of the old leader = %+v and %+v, want hints to node 2", fetched, acked)
		}

		s.rawConn = c.dial(fmt.Sprint(fetched.NodeEndpoints[0].Host, ":", fetched.NodeEndpoints[0].Port))
		s.epoch = 0
		s.expectEventually(fetch, "[0-0#1 3-3#1 sent=2]")
	})
}

func TestShareSessionEnforcesACLsAndQuota(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthCluster(t)
		g.createFilledQueueAsAdmin("q", 2)
		for _, user := range []string{"ada", "bob"} {
			g.createUser(user, allowRule(user, acl.Read, acl.Group, "q"), allowRule(user, acl.Read, acl.Topic, "q"))
		}

		ada := g.kafkaClient(saslLoginAs("ada"))
		bob := g.kafkaClient(saslLoginAs("bob"))
		s := &rawShareConsumer{group: "q", member: "m", topic: g.fetchTopicMetadata(ada, "q").TopicID}
		expect := func(cl *kgo.Client, req kmsg.Request, want string) {
			t.Helper()
			resp := sendRequestToNode[kmsg.Response](g.cluster, cl, 1, req)
			got := summarizeShareResponse(resp)
			if millis, _ := resp.(kmsg.ThrottleResponse).Throttle(); millis > 0 {
				got += "throttled"
			}
			if got != want {
				t.Fatalf("%s = %q, want %q", kmsg.NameForKey(req.Key()), got, want)
			}
		}

		expect(ada, s.fetchRequest(2), "[0-1#1 sent=2]")
		accept := s.acknowledgeRequest(ackBatch(0, 0, ackAccept))
		expect(bob, accept, "SHARE_SESSION_NOT_FOUND")
		expect(ada, accept, "[]")

		// A fetch that is already waiting must not return a record from after the revocation.
		waiting := s.fetchRequest(1)
		waiting.MaxWaitMillis = 10_000
		var fetch sync.WaitGroup
		fetch.Go(func() {
			resp, err := ada.Broker(1).Request(g.ctx, waiting)
			if got := summarizeShareResponse(resp); err != nil || strings.Contains(got, "sent") {
				t.Errorf("the waiting fetch = %q, %v, want no records", got, err)
			}
		})

		testkit.AdvanceClock(t, time.Second)
		g.changeACLs(nil, []*multiraftv1.AccessRule{allowRule("ada", acl.Read, acl.Topic, "q")})
		root := g.kafkaClient(saslPasswordOption("root", rootPassword))
		must(t, root.ProduceSync(g.ctx, &kgo.Record{Topic: "q"}, &kgo.Record{Topic: "q"}).FirstErr())
		fetch.Wait()

		incremental := s.fetchRequest(1)
		incremental.Topics = nil
		expect(ada, incremental, "[TOPIC_AUTHORIZATION_FAILED]")
		expect(ada, s.acknowledgeRequest(ackBatch(1, 1, ackAccept)), "[TOPIC_AUTHORIZATION_FAILED]")

		quota := &multiraftv1.UserQuota{ReadBytes: 1}
		_, err := g.accessClient.AlterUser(g.ctx, &multiraftv1.AlterUserRequest{Name: "bob", Quota: quota})
		must(t, err)

		// The second request needs a new connection, because the node pauses the first one.
		s.epoch = 0
		expect(bob, s.fetchRequest(1), "[2-2#1 sent=1]throttled")
		expect(g.kafkaClient(saslLoginAs("bob")), s.fetchRequest(1, ackBatch(2, 2, ackAccept)), "[]throttled")
	})
}
