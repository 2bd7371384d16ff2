package kafka_test

import (
	"bytes"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// viewCountingKV is a store that counts its read views.
type viewCountingKV struct {
	store.KV
	viewCount atomic.Int64
}

func (k *viewCountingKV) View() (store.View, error) {
	k.viewCount.Add(1)
	return k.KV.View()
}

func TestFetchOnOneNode(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		kv := &viewCountingKV{KV: store.NewMem()}
		c := startCluster(t, 1, func(cfg *node.Config) { cfg.KV = kv })
		for _, test := range []struct {
			name       string
			partitions int
			run        func(*fetchTestTopic)
		}{
			{"Versions", 1, testFetchVersions},
			{"InvalidPartitions", 2, testFetchInvalidPartitions},
			{"ByteLimits", 3, testFetchByteLimits},
			{"MinBytes", 2, testFetchMinBytes},
			{"RecreatedTopic", 1, testFetchRecreatedTopic},
			{"Session", 3, testFetchSession},
			{"SessionRotates", 3, testFetchRotatesPartitions},
			{"SessionWakes", 2, testFetchInSessionIsWoken},
			{"IdlePartitions", 40, func(f *fetchTestTopic) { testFetchIdlePartitions(f, 40, kv) }},
		} {
			testkit.Step(t, test.name, func(t *testing.T) {
				test.run(c.createFetchTestTopic(t, test.name, test.partitions))
			})
		}
	})
}

func TestFetchResponseUsesSpareMemory(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		for _, test := range []struct {
			memoryBytes int64
			want        string
		}{
			{4 << 30, "0:[0,1)+ 1:[0,1)+ 2:[0,1)+ 3:[0,1)+ 4:[0,1)+ 5:[0,1)"},
			{1 << 30, "0:[0,1)+ 1:[0,1)+ 2:[0,1) 3:[0,1) 4:[0,1) 5:[0,1)"},
		} {
			c := startCluster(t, 1, func(cfg *node.Config) {
				cfg.KV = store.NewMem()
				cfg.MemoryBytes = test.memoryBytes
			})
			f := c.createFetchTestTopic(t, "large", 6)
			var positions []kmsg.FetchRequestTopicPartition
			for partition := range 6 {
				f.appendBatch(partition, 3<<20)
				positions = append(positions, partitionAtOffset(int32(partition), 0))
			}

			req := f.request(positions...)
			req.MaxBytes = 50 << 20
			f.fetchAndCheck(req, test.want)
		}
	})
}

// Every Fetch version returns a record that has just been acknowledged, even if the request's
// maximum wait is 0.
func testFetchVersions(f *fetchTestTopic) {
	for version := int16(4); version <= 18; version++ {
		offset := int64(version - 4)
		req := f.request(partitionAtOffset(0, offset))
		req.Version = version
		req.IsolationLevel = int8(version % 2)

		want := fmt.Sprintf("0:[0,%d)+", offset+1)
		if version == 4 { // this version has no log start offset
			want = "0:[-1,1)+"
		}

		f.appendBatch(0, 1)
		topic := f.fetchAndCheck(req, want).Topics[0]
		if (topic.TopicID == f.id) != (version >= 13) || (topic.Topic == f.name) != (version < 13) ||
			(topic.Partitions[0].AbortedTransactions != nil) != (req.IsolationLevel == 1) {
			f.t.Errorf("Fetch v%d = %+v, want the topic name before v13, its ID from v13, "+
				"and an aborted list only for read_committed", version, topic)
		}
	}
}

func testFetchInvalidPartitions(f *fetchTestTopic) {
	f.appendBatch(0, 1)
	// If a partition is named twice, its last entry wins. Unknown partitions come last in the
	// response.
	f.fetchAndCheck(f.request(partitionAtOffset(-1, 0), partitionAtOffset(0, 9), partitionAtOffset(2, 0),
		partitionAtOffset(1, -1), partitionAtOffset(0, 0)),
		"0:[0,1)+ 1:OFFSET_OUT_OF_RANGE -1:UNKNOWN_TOPIC_OR_PARTITION 2:UNKNOWN_TOPIC_OR_PARTITION")

	req := f.request(partitionAtOffset(0, 0))
	req.Topics[0].TopicID = [16]byte{}
	f.fetchAndCheck(req, "0:UNKNOWN_TOPIC_ID")
	f.fetchAndCheck(f.request(), "")

	// A request that includes an unknown partition still waits for records on its valid partition.
	response := f.startRequest(1, withLongWait(f.request(partitionAtOffset(2, 0), partitionAtOffset(1, 0))))
	f.awaitWaitingReaders(1, 1, 1)
	f.appendBatch(1, 1)
	f.checkFetchResponse(response(), "1:[0,1)+ 2:UNKNOWN_TOPIC_OR_PARTITION")
}

func testFetchByteLimits(f *fetchTestTopic) {
	for partition, bytes := range []int{1000, 1000, 10} {
		f.appendBatch(partition, bytes)
		f.appendBatch(partition, bytes)
	}

	for _, c := range []struct {
		responseBytes, partitionBytes int32
		want                          string
	}{
		{0, 5000, "0:[0,2)+ 1:[0,2) 2:[0,2)"},
		{5000, 0, "0:[0,2)+ 1:[0,2) 2:[0,2)"},
		{5000, 500, "0:[0,2)+ 1:[0,2) 2:[0,2)++"},
		{2500, 5000, "0:[0,2)++ 1:[0,2) 2:[0,2)++"},
	} {
		req := f.request(partitionAtOffset(0, 0), partitionAtOffset(1, 0), partitionAtOffset(2, 0))
		req.MaxBytes = c.responseBytes
		for i := range req.Topics[0].Partitions {
			req.Topics[0].Partitions[i].PartitionMaxBytes = c.partitionBytes
		}
		f.fetchAndCheck(req, c.want)
	}

	f.appendBatch(0, 2<<20)
	f.appendBatch(1, 2<<20)
	f.fetchAndCheck(f.request(partitionAtOffset(0, 2), partitionAtOffset(1, 2)), "0:[0,3)+ 1:[0,3)+")
}

func testFetchMinBytes(f *fetchTestTopic) {
	req := withLongWait(f.request(partitionAtOffset(0, 0)))
	req.MinBytes = 0
	f.fetchAndCheck(req, "0:[0,0)")

	req = withLongWait(f.request(partitionAtOffset(0, 0), partitionAtOffset(1, 0)))
	req.MinBytes = 2500
	response := f.startRequest(1, req)
	for _, partition := range []int{0, 0, 1} {
		f.awaitWaitingReaders(1, partition, 1)
		f.appendBatch(partition, 1000)
	}

	f.checkFetchResponse(response(), "0:[0,2)++ 1:[0,1)+")

	// The Fetch must respond without waiting for MinBytes. Only two batches fit in the partition
	// limit of 2500 bytes, and they are smaller than the MinBytes of 2500.
	f.appendBatch(0, 1000)
	req = withLongWait(f.request(partitionAtOffset(0, 0)))
	req.MinBytes = 2500
	req.Topics[0].Partitions[0].PartitionMaxBytes = 2500
	f.fetchAndCheck(req, "0:[0,3)++")
}

func testFetchRecreatedTopic(f *fetchTestTopic) {
	response := f.startRequest(1, withLongWait(f.request(partitionAtOffset(0, 0))))
	f.awaitWaitingReaders(1, 0, 1)
	s := f.openSession("0:[0,0)", partitionAtOffset(0, 0))
	_, err := f.goClient.DeleteTopic(f.ctx, f.name)
	must(f.t, err)
	f.checkFetchResponse(response(), "0:UNKNOWN_TOPIC_OR_PARTITION")
	f.fetchAndCheck(withLongWait(s.nextRequest()), "0:UNKNOWN_TOPIC_OR_PARTITION")

	namesake := f.createFetchTestTopic(f.t.(*testing.T), f.name, 1)
	namesake.appendBatch(0, 1)
	if f.fetchAndCheck(s.nextRequest(), "0:INCONSISTENT_TOPIC_ID").Topics[0].Partitions[0].AbortedTransactions != nil {
		f.t.Error("Fetch of a recreated topic returned a list of aborted transactions, want null")
	}

	f.fetchAndCheck(f.request(partitionAtOffset(0, 0)), "0:UNKNOWN_TOPIC_ID")
	req := s.nextRequest()
	req.Topics = namesake.request(partitionAtOffset(0, 0)).Topics
	req.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{TopicID: f.id, Partitions: []int32{0}}}
	f.fetchAndCheck(req, "0:[0,1)+")
}

func testFetchSession(f *fetchTestTopic) {
	s := f.openSession("0:[0,0) 1:[0,0)", partitionAtOffset(0, 0), partitionAtOffset(1, 0))
	f.fetchAndCheck(s.nextRequest(), "")
	f.appendBatch(1, 1)
	f.fetchAndCheck(s.nextRequest(), "1:[0,1)+")

	// The batch is returned again, because the client has not advanced its offset.
	f.fetchAndCheck(s.nextRequest(), "1:[0,1)+")
	f.fetchAndCheck(s.nextRequest(partitionAtOffset(1, 1), partitionAtOffset(2, 0)), "2:[0,0)")
	f.fetchAndCheck(s.nextRequest(partitionAtOffset(2, 5)), "2:OFFSET_OUT_OF_RANGE")
	f.fetchAndCheck(s.nextRequest(), "2:OFFSET_OUT_OF_RANGE")
	f.fetchAndCheck(s.nextRequest(partitionAtOffset(2, 0)), "2:[0,0)")

	req := s.nextRequest()
	req.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{TopicID: f.id, Partitions: []int32{0}}}
	f.fetchAndCheck(req, "")
	f.awaitWaitingReaders(1, 0, 0)
	f.fetchAndCheck(req, "INVALID_FETCH_SESSION_EPOCH")
	req = s.nextRequest()
	req.Version = 12
	f.fetchAndCheck(req, "FETCH_SESSION_TOPIC_ID_ERROR")
	req.SessionEpoch = -1
	req.Topics = nil
	f.fetchAndCheck(req, "")
	f.awaitWaitingReaders(1, 1, 0)
	f.fetchAndCheck(s.nextRequest(), "FETCH_SESSION_ID_NOT_FOUND")
}

// If a response has space for only one batch, the partitions take turns.
func testFetchRotatesPartitions(f *fetchTestTopic) {
	s := f.openSession("0:[0,0) 1:[0,0) 2:[0,0)",
		partitionAtOffset(0, 0), partitionAtOffset(1, 0), partitionAtOffset(2, 0))
	for partition := range 3 {
		f.appendBatch(partition, 1)
	}

	for _, want := range []string{"0:[0,1)+ 1:[0,1) 2:[0,1)", "1:[0,1)+", "2:[0,1)+", "0:[0,1)+"} {
		req := s.nextRequest()
		req.MaxBytes = 1
		f.fetchAndCheck(req, want)
	}
}

func testFetchInSessionIsWoken(f *fetchTestTopic) {
	f.appendBatch(0, 1)
	s := f.openSession("0:[0,1)", partitionAtOffset(0, 1))

	// An append to partition 0 must wake a Fetch that does not list it. The Fetch adds partition 1
	// to the session, so that the test can detect when the Fetch has started to wait.
	response := f.startRequest(1, withLongWait(s.nextRequest(partitionAtOffset(1, 0))))
	f.awaitWaitingReaders(1, 1, 1)
	f.appendBatch(0, 1)
	f.checkFetchResponse(response(), "0:[0,2)+ 1:[0,0)")
	f.fetchAndCheck(s.nextRequest(partitionAtOffset(0, 2)), "")
	f.deleteRecords(2, f.name, 2)
	f.fetchAndCheck(s.nextRequest(), "0:[2,2)")

	// Deleting records from the start of the log wakes a Fetch that is waiting for more bytes.
	f.appendBatch(0, 1)
	req := withLongWait(f.request(partitionAtOffset(0, 2)))
	req.MinBytes = 1000
	response = f.startRequest(1, req)
	f.awaitWaitingReaders(1, 0, 1)
	f.deleteRecords(2, f.name, 3)
	f.checkFetchResponse(response(), "0:OFFSET_OUT_OF_RANGE")
}

// A Fetch must not open a read view of the key-value store for a partition without new records. The
// test covers the first request of a fetch session and the incremental requests after it. The
// node's background work opens a few views too, so the test only requires fewer views than
// partitions.
func testFetchIdlePartitions(f *fetchTestTopic, partitions int, kv *viewCountingKV) {
	req := f.request()
	for p := range int32(partitions) {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, partitionAtOffset(p, 0))
	}

	before := kv.viewCount.Load()
	req.SessionEpoch = 0
	s := &fetchSession{fetchTestTopic: f, sessionID: f.fetchFrom(1, req).SessionID}
	for offset := range int64(3) {
		f.appendBatch(7, 1)
		f.fetchAndCheck(withLongWait(s.nextRequest(partitionAtOffset(7, offset))), fmt.Sprintf("7:[0,%d)+", offset+1))
	}

	if views := kv.viewCount.Load() - before; views >= int64(partitions) {
		f.t.Errorf("4 Fetch requests for %d partitions opened %d read views, want fewer views than partitions",
			partitions, views)
	}
}

func TestFetchAfterLeaderChange(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		f := startCluster(t, 3).createFetchTestTopic(t, "t", 1)
		cl := f.kafkaClient()
		f.appendBatch(0, 1)
		before := f.metadata().Partitions[0]
		f.awaitLeader(cl, before.Leader)

		atEpochs := func(offset int64, current, lastFetched int32) *kmsg.FetchRequest {
			p := partitionAtOffset(0, offset)
			p.CurrentLeaderEpoch = current
			p.LastFetchedEpoch = lastFetched
			return f.request(p)
		}

		response := f.startRequest(before.Leader, withLongWait(atEpochs(1, before.LeaderEpoch, -1)))
		f.awaitWaitingReaders(before.Leader, 0, 1)
		leader := before.Leader%3 + 1
		_, err := f.goClient.TransferLeader(f.ctx, "t", 0, uint64(leader))
		must(t, err)
		f.checkFetchResponse(response(), "0:FENCED_LEADER_EPOCH")
		f.awaitLeader(cl, leader)

		old := before.LeaderEpoch
		epoch := f.metadata().Partitions[0].LeaderEpoch

		for _, c := range []struct {
			node, epoch int32
			want        string
		}{
			{before.Leader, epoch, "0:NOT_LEADER_FOR_PARTITION"},
			{before.Leader, old, "0:FENCED_LEADER_EPOCH"},
			{leader, old, "0:FENCED_LEADER_EPOCH"},
		} {
			resp := f.checkFetchResponse(f.fetchFrom(c.node, atEpochs(1, c.epoch, -1)), c.want)
			hint := resp.Topics[0].Partitions[0].CurrentLeader
			if hint.LeaderID != leader || hint.LeaderEpoch != epoch || len(resp.Brokers) != 1 ||
				resp.Brokers[0].NodeID != leader ||
				net.JoinHostPort(resp.Brokers[0].Host, strconv.Itoa(int(resp.Brokers[0].Port))) !=
					f.Nodes[raftcore.NodeID(leader)].KafkaAddrs()[0] {
				t.Errorf("Fetch(node %d, epoch %d) = leader hint %+v and brokers %+v, "+
					"want node %d in epoch %d with its address", c.node, c.epoch, hint, resp.Brokers, leader, epoch)
			}
		}

		// The Fetch must succeed although no record has been written in the new leader epoch.
		f.checkFetchResponse(f.fetchFrom(leader, atEpochs(1, epoch, epoch)), "0:[0,1)")
		f.appendBatch(0, 1)
		for _, c := range []struct {
			req  *kmsg.FetchRequest
			want string
		}{
			{atEpochs(1, epoch+1, -1), "0:UNKNOWN_LEADER_EPOCH"},
			{atEpochs(1, 0, 0), "0:[0,2)+"},
			{atEpochs(1, epoch, old), "0:[0,2)+"},
			{atEpochs(2, epoch, old), fmt.Sprintf("0:[0,2) epoch %d ends at 1", old)},
			{atEpochs(3, epoch, epoch), fmt.Sprintf("0:[0,2) epoch %d ends at 2", epoch)},
			{atEpochs(1, epoch, epoch+1), "0:OFFSET_OUT_OF_RANGE"},
		} {
			f.checkFetchResponse(f.fetchFrom(leader, c.req), c.want)
		}
	})
}

// Only the user who created a fetch session can use it. ACL changes also take effect on the
// session's idle partitions.
func TestFetchSessionAuthorization(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthCluster(t)
		g.createTopicAsAdmin("t")
		adaReads := []*multiraftv1.AccessRule{allowRule("ada", acl.Read, acl.Topic, "t")}
		g.createUser("ada", adaReads...)
		g.createUser("bob", allowRule("bob", acl.Read, acl.Topic, "t"))

		ada := g.kafkaClient(saslLoginAs("ada"))
		bob := g.kafkaClient(saslLoginAs("bob"))
		f := &fetchTestTopic{cluster: g.cluster, name: "t"}
		f.id = mustSendRequest[*kmsg.MetadataResponse](g.cluster, ada, &kmsg.MetadataRequest{
			Topics: []kmsg.MetadataRequestTopic{{Topic: &f.name}},
		}).Topics[0].TopicID

		send := func(cl *kgo.Client, req *kmsg.FetchRequest) *kmsg.FetchResponse {
			return sendRequestToNode[*kmsg.FetchResponse](g.cluster, cl, 1, req)
		}
		req := f.request(partitionAtOffset(0, 0))
		testkit.Eventually(t, "the partition has a leader", func() bool {
			return summarizeFetch(send(ada, req)) == "0:[0,0)"
		})
		req.SessionEpoch = 0

		s := &fetchSession{fetchTestTopic: f, sessionID: send(ada, req).SessionID}
		req = s.nextRequest()
		f.checkFetchResponse(send(bob, req), "FETCH_SESSION_ID_NOT_FOUND")
		f.checkFetchResponse(send(ada, req), "")
		g.changeACLs(nil, adaReads)
		testkit.Eventually(t, "the session is denied", func() bool {
			return summarizeFetch(send(ada, s.nextRequest())) == "0:TOPIC_AUTHORIZATION_FAILED"
		})
		g.changeACLs(adaReads, nil)
		testkit.Eventually(t, "the session is allowed again", func() bool {
			return summarizeFetch(send(ada, s.nextRequest())) == "0:[0,0)"
		})
	})
}

// writeBlockingKV is a store that holds back the writes to keys with one prefix until
// writesUnblocked is closed.
type writeBlockingKV struct {
	store.KV
	prefix          atomic.Pointer[[]byte]
	writesUnblocked chan struct{}
}

func (k *writeBlockingKV) Commit(b *store.Batch, sync bool) error {
	prefix := k.prefix.Load()
	if prefix != nil &&
		slices.ContainsFunc(b.Ops(), func(op store.Op) bool { return bytes.HasPrefix(op.Key, *prefix) }) {
		<-k.writesUnblocked
	}
	return k.KV.Commit(b, sync)
}

// A Fetch returns every acknowledged record. If the last record is still being written to the
// key-value store, the Fetch waits for it, even if older records already satisfy MinBytes.
func TestFetchAwaitsAcknowledgedRecords(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		kv := &writeBlockingKV{KV: store.NewMem(), writesUnblocked: make(chan struct{})}
		f := startCluster(t, 1, func(cfg *node.Config) { cfg.KV = kv }).createFetchTestTopic(t, "t", 1)
		release := sync.OnceFunc(func() { close(kv.writesUnblocked) })
		defer release()

		f.appendBatch(0, 1)
		f.fetchAndCheck(f.request(partitionAtOffset(0, 0)), "0:[0,1)+")
		topic, err := f.goClient.Describe(f.ctx, f.name, false)
		must(t, err)
		const firstKeyGeneration = 1
		kv.prefix.Store(new(store.StateMachineKeyPrefix(raftcore.GroupID(topic.GetPartitions()[0].GetGroupId()),
			firstKeyGeneration)))

		// The second record is only in memory, and the first only in the store.
		f.awaitRecordsLeaveMemory(t)
		following := f.startRequest(1, withLongWait(f.request(partitionAtOffset(0, 1))))
		f.awaitWaitingReaders(1, 0, 1)
		f.appendBatch(0, 1)
		f.checkFetchResponse(following(), "0:[0,2)+")
		response := f.startRequest(1, withLongWait(f.request(partitionAtOffset(0, 0))))

		// The single Fetch is counted twice among the partition's waiting readers. It waits once for
		// new records, and once for the blocked write to the key-value store.
		f.awaitWaitingReaders(1, 0, 2)
		release()
		f.checkFetchResponse(response(), "0:[0,2)++")
	})
}
