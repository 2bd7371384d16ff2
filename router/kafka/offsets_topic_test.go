package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// withOffsetsTopic runs a test on the fake clock, with the offsets topic and a topic "t".
func withOffsetsTopic(t *testing.T, size int, test func(*testing.T, *cluster), options ...nodes.Option) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, size, options...)
		c.createTopic("t", 1)
		c.awaitCoordinators()
		c.switchOffsetsTopic("true")
		test(t, c)
	})
}

// Burrow needs the time of an unchanged commit to distinguish a stalled consumer from a stopped one.
func TestOffsetsTopicPublishesEachSecond(t *testing.T) {
	withOffsetsTopic(t, 1, func(t *testing.T, c *cluster) {
		w := c.watchOffsetsTopic()
		c.commitToTopic("g", "t", 1)
		w.await("g=[]", "g t/0=1")
		if got := w.countNewRecords(); got != 0 {
			t.Errorf("an idle consumer group added %d records, want 0", got)
		}

		c.commitToTopic("g", "t", 1)
		if got := w.countNewRecords(); got != 1 {
			t.Errorf("a commit of the same offset added %d records, want 1", got)
		}

		began := time.Now()
		for offset := range int64(20) {
			c.commitToTopic("g", "t", offset)
		}
		limit := 2 + int(time.Since(began)/time.Second)
		if got := w.countNewRecords(); got > limit {
			t.Errorf("20 commits added %d records, want at most %d", got, limit)
		}
		w.await("g=[]", "g t/0=19")
	})
}

func TestOffsetsTopicFollowsDeletions(t *testing.T) {
	withOffsetsTopic(t, 1, func(t *testing.T, c *cluster) {
		w := c.watchOffsetsTopic()
		c.createTopic("u", 1)
		c.commitToTopic("g", "t", 1)
		c.commitToTopic("g", "u", 2)
		w.await("g=[]", "g t/0=1", "g u/0=2")

		_, err := c.goClient.DeleteTopic(c.ctx, "t")
		must(t, err)
		w.await("g=[]", "g u/0=2")

		c.createTopic("t", 1)
		c.commitToTopic("g", "t", 3)
		_, err = c.goClient.UndeleteTopic(c.ctx, client.Undelete{Name: "t", As: "old"})
		must(t, err)
		w.await("g=[]", "g old/0=1", "g t/0=3", "g u/0=2")

		_, err = kadm.NewClient(c.kafkaClient()).DeleteOffsets(c.ctx, "g", kadm.TopicsSet{"u": {0: {}}})
		must(t, err)
		w.await("g=[]", "g old/0=1", "g t/0=3")

		must(t, c.goClient.DeleteConsumerGroup(c.ctx, "g"))
		w.await()
	})
}

func TestOffsetsTopicListsMembers(t *testing.T) {
	withOffsetsTopic(t, 1, func(t *testing.T, c *cluster) {
		w := c.watchOffsetsTopic()
		classic := c.kafkaClient(kgo.ConsumerGroup("classic"), kgo.ConsumeTopics("t"), kgo.ClientID("a"))

		conn := c.dialGroupConn(t, "assigned")
		join := regexJoinRequest("assigned", "member", "t")
		wantErrorCode(t, "join", groupRoundTrip[*kmsg.ConsumerGroupHeartbeatResponse](conn, join).ErrorCode, nil)
		w.await("classic=[a:[{t [0]}]]", "assigned=[test:[{t [0]}]]")

		classic.Close()
		w.await("classic=[]", "assigned=[test:[{t [0]}]]")
	})
}

func TestOffsetsTopicAwaitsTransactionCommit(t *testing.T) {
	withOffsetsTopic(t, 1, func(t *testing.T, c *cluster) {
		w := c.watchOffsetsTopic()
		p := c.createFetchTestTopic(t, "x", 1).startTxnProducer(1, false)
		p.commitOffset(5)
		p.endTransaction(false)
		p.commitOffset(6)
		if got := w.countNewRecords(); got != 0 {
			t.Fatalf("an aborted and an open transaction published %q, want nothing", w.lines())
		}

		p.endTransaction(true)
		w.await("x=[]", "x x/0=6")
	})
}

func TestOffsetsTopicTurnsOffAndOn(t *testing.T) {
	withOffsetsTopic(t, 1, func(t *testing.T, c *cluster) {
		c.commitToTopic("g", "t", 1)
		c.watchOffsetsTopic().await("g=[]", "g t/0=1")

		c.switchOffsetsTopic("false")
		if _, err := c.goClient.Describe(c.ctx, offsetsTopic, false); !errors.Is(err, client.UnknownTopic) {
			t.Fatalf("Describe(%s) = %v after turning it off, want UnknownTopic", offsetsTopic, err)
		}

		c.commitToTopic("g", "t", 2)
		c.switchOffsetsTopic("true")
		c.watchOffsetsTopic().await("g=[]", "g t/0=2")
	})
}

func TestOffsetsTopicRefusesKafkaChanges(t *testing.T) {
	withOffsetsTopic(t, 1, func(t *testing.T, c *cluster) {
		cl := c.kafkaClient()
		admin := kadm.NewClient(cl)
		topics, err := admin.ListTopicsWithInternal(c.ctx, offsetsTopic)
		if got := topics[offsetsTopic]; err != nil || !got.IsInternal || len(got.Partitions) != 16 {
			t.Errorf("Metadata = %+v, %v, want an internal topic with 16 partitions", got, err)
		}

		produceErr := cl.ProduceSync(c.ctx, &kgo.Record{Topic: offsetsTopic, Key: []byte("k")}).FirstErr()
		_, deleteErr := admin.DeleteTopic(c.ctx, offsetsTopic)
		added, err := admin.CreatePartitions(c.ctx, 1, offsetsTopic)
		must(t, err)
		code, _ := c.alterConfigs(cl, kmsg.ConfigResourceTypeTopic, offsetsTopic, "cleanup.policy=delete", false)

		refused := kerr.InvalidTopicException
		wantErrors(t, "produce, delete, add partitions and alter",
			[]error{produceErr, deleteErr, added.Error(), kerr.ErrorForCode(code)}, refused, refused, refused, refused)
	})
}

// Some of the partitions are led by another node than the one that receives the append.
func TestOffsetsTopicRefusesGRPCChanges(t *testing.T) {
	testkit.Integration(t)
	withOffsetsTopic(t, 3, func(t *testing.T, c *cluster) {
		wantRefusal := func(_ any, err error) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), "only the nodes change this internal topic") {
				t.Errorf("the change returned %v, want a refusal", err)
			}
		}

		c.commitToTopic("g", "t", 1)
		c.watchOffsetsTopic().await("g=[]", "g t/0=1")
		d, err := c.goClient.Describe(c.ctx, offsetsTopic, false)
		must(t, err)

		conn, err := dialGRPC(t, c.Nodes[1].ClientAddr(), insecure.NewCredentials())
		must(t, err)
		defer conn.Close()

		logs := multiraftv1.NewLogServiceClient(conn)
		stream, err := logs.Append(c.ctx)
		must(t, err)

		records := &multiraftv1.RecordList{Records: []*multiraftv1.Record{{Key: []byte("k")}}}
		for p := range uint32(16) {
			item := &multiraftv1.AppendItem{
				TopicId: d.GetTopicId(), Partition: p, Content: &multiraftv1.AppendItem_Records{Records: records},
			}
			wantRefusal(logs.AppendOnce(c.ctx, &multiraftv1.AppendOnceRequest{Item: item}))

			must(t, stream.Send(&multiraftv1.AppendRequest{Items: []*multiraftv1.AppendItem{item}}))
			resp, err := stream.Recv()
			must(t, err)
			wantRefusal(nil, errors.New(resp.String()))
		}

		wantRefusal(c.goClient.DeleteTopic(c.ctx, offsetsTopic))
		wantRefusal(c.goClient.AlterReplicas(c.ctx, offsetsTopic, 1))
		_, _, err = c.goClient.AddPartitions(c.ctx, offsetsTopic, 17)
		wantRefusal(nil, err)
	})
}

func TestOffsetsTopicRefusesHTTPAppend(t *testing.T) {
	withOffsetsTopic(t, 1, func(t *testing.T, c *cluster) {
		c.commitToTopic("g", "t", 1)
		c.watchOffsetsTopic().await("g=[]", "g t/0=1")

		url := "http://" + c.Nodes[1].HTTPAddr() + "/v1/topics/" + offsetsTopic + "/records"
		resp, err := newHTTPClient(t).Post(url, "application/json", strings.NewReader(`{"key":"k","value":"v"}`))
		must(t, err)
		defer resp.Body.Close()

		body, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != http.StatusBadRequest || !strings.Contains(string(body), "only the nodes") {
			t.Errorf("POST %s = %d %s, %v, want a refusal", url, resp.StatusCode, body, err)
		}
	}, func(cfg *node.Config) { cfg.HTTPAddr = "127.0.0.1:0" })
}

func TestOffsetsTopicNeedsReadPermission(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthCluster(t)
		g.createTopicAsAdmin("t")
		g.createUser("monitor", allowRule("monitor", acl.Read, acl.Topic, offsetsTopic))
		g.createUser("viewer", allowRule("viewer", acl.Describe, acl.Topic, offsetsTopic))

		root := g.kafkaClient(saslPasswordOption("root", rootPassword))
		g.alterDefaults(root, "offsets.topic.enable=true")
		must(t, kadm.NewClient(root).CommitAllOffsets(g.ctx, "g", kadm.Offsets{"t": {0: {Topic: "t", At: 4}}}))
		g.watchOffsetsTopic(saslLoginAs("monitor")).await("g=[]", "g t/0=4")

		fetches := g.watchOffsetsTopic(saslLoginAs("viewer")).consumer.PollFetches(g.ctx)
		if err := fetches.Err(); !errors.Is(err, kerr.TopicAuthorizationFailed) || fetches.NumRecords() > 0 {
			t.Errorf("a fetch without the read permission = %d records, %v, want a denial", fetches.NumRecords(), err)
		}
	})
}

func TestBackupSkipsOffsetsTopic(t *testing.T) {
	withOffsetsTopic(t, 1, func(t *testing.T, c *cluster) {
		result, err := backup.Backup(c.ctx, c.goClient, backup.Options{Dir: t.TempDir()})
		must(t, err)
		if got := result.Manifest.Topics; len(got) != 1 || got[0].Name != "t" {
			t.Errorf("Backup() stored %+v, want only topic t", got)
		}

		_, err = backup.Backup(c.ctx, c.goClient, backup.Options{Dir: t.TempDir(), Topics: []string{offsetsTopic}})
		if err == nil || !strings.Contains(err.Error(), "is internal") {
			t.Errorf("Backup(%s) = %v, want a refusal", offsetsTopic, err)
		}
	})
}

// The cluster has more nodes than replicas, so some leaders read their partition at another node. Each
// node stops before it has published the latest commits and deletions.
func TestOffsetsTopicSurvivesFailovers(t *testing.T) {
	testkit.Integration(t)
	withOffsetsTopic(t, 5, func(t *testing.T, c *cluster) {
		const groups = 40
		for _, id := range c.IDs() {
			var want []string
			for i := range groups {
				group := fmt.Sprint("g", i)
				c.commitToTopic(group, "t", int64(id))
				if i%5 == int(id)%5 {
					must(t, c.goClient.DeleteConsumerGroup(testkit.Context(t), group))
				} else {
					want = append(want, group+"=[]", fmt.Sprintf("%s t/0=%d", group, id))
				}
			}

			seed := kgo.SeedBrokers(c.Configs[id%5+1].KafkaAddrs...)
			c.Stop(id)
			w := c.watchOffsetsTopic(seed)
			w.await(want...)
			w.consumer.Close()
			c.Start(id)
		}
	})
}

func TestOffsetsTopicFollowsClusterSize(t *testing.T) {
	testkit.Integration(t)
	withOffsetsTopic(t, 1, func(t *testing.T, c *cluster) {
		c.AddNode()
		c.AddNode()
		awaitVoterCount(c, 2+16+16, 3)

		_, err := c.goClient.DrainNode(testkit.Context(t), 3, false)
		must(t, err)
		for g := uint64(3); g <= 2+16+16; g++ {
			testkit.Eventually(t, fmt.Sprintf("Raft group %d has left the drained node", g), func() bool {
				d, err := c.goClient.DescribeGroup(testkit.Context(t), g)
				return err == nil && (d.GetTopic() == "t" || len(d.GetReplicas()) == 2)
			})
		}
	})
}

func TestOffsetsTopicCatchesUpAfterFullDisk(t *testing.T) {
	testkit.Integration(t)
	var freeBytes atomic.Uint64
	freeBytes.Store(50 << 30)

	withOffsetsTopic(t, 1, func(t *testing.T, c *cluster) {
		isReported := func() bool {
			h, err := c.goClient.ClusterHealth(testkit.Context(t))
			must(t, err)
			return slices.ContainsFunc(h.GetNotes(), func(n *multiraftv1.HealthReason) bool {
				return strings.Contains(n.GetWhat(), "topic __consumer_offsets is out of date")
			})
		}

		w := c.watchOffsetsTopic()
		freeBytes.Store(200 << 20)
		testkit.Eventually(t, "the node refuses appends", func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := c.goClient.AppendOnce(ctx, "t", 0, client.Record{})
			return errors.Is(err, client.DiskFull)
		})

		c.commitToTopic("g", "t", 1)
		testkit.Eventually(t, "health reports the delay", isReported)
		c.commitToTopic("g", "t", 2)

		freeBytes.Store(50 << 30)
		w.await("g=[]", "g t/0=2")
		testkit.Eventually(t, "the note is gone", func() bool { return !isReported() })
	}, func(cfg *node.Config) {
		cfg.FreeSpace = func(string) (free, total uint64, err error) { return freeBytes.Load(), 100 << 30, nil }
	})
}

func TestListOffsetsVersion0(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		c.createTopic("t", 1)
		c.produceRecords("t", 10)

		for timestamp, want := range map[int64]string{-1: "0 [10]", -2: "0 [0]", -3: "35 []", 1: "35 []"} {
			p := c.listOffset(0, "t", timestamp)
			if got := fmt.Sprint(p.ErrorCode, p.OldStyleOffsets); got != want {
				t.Errorf("ListOffsets v0 for timestamp %d = %s, want %s", timestamp, got, want)
			}
		}
	})
}

func TestMissingOffsetsTopicIsLoggedOnce(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		var log syncedLogBuffer
		c := startCluster(t, 1, func(cfg *node.Config) { cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		for range 2 {
			req := &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(offsetsTopic)}}}
			sendRequestToNode[*kmsg.MetadataResponse](c, c.kafkaClient(), 1, req)
		}

		if got := log.count("mrctl cluster defaults offsets.topic.enable=true"); got != 1 {
			t.Errorf("the log has the command %d times, want once", got)
		}
	})
}
