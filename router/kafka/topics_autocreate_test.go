package kafka_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func autoCreateRequest(name string) *kmsg.MetadataRequest {
	return &kmsg.MetadataRequest{
		Version:                12,
		AllowAutoTopicCreation: true,
		Topics:                 []kmsg.MetadataRequestTopic{{Topic: &name}},
	}
}

// autoCreateTopicOnNode asks a node to auto-create a topic, and returns the topic's error code.
func (c *cluster) autoCreateTopicOnNode(id raftcore.NodeID, name string) int16 {
	c.t.Helper()
	return sendRawRequestToNode[*kmsg.MetadataResponse](c, id, autoCreateRequest(name)).Topics[0].ErrorCode
}

func (c *cluster) wantAutoCreateResult(id raftcore.NodeID, name string, want *kerr.Error) {
	c.t.Helper()
	if got := kerr.TypedErrorForCode(c.autoCreateTopicOnNode(id, name)); got != want {
		c.t.Errorf("auto-creation of %s on node %d: %v, want %v", name, id, got, want)
	}
}

func wantAutoCreateBlockedFor(c *cluster, want ...string) {
	c.t.Helper()
	list, err := c.goClient.ListAutoCreateBlocks(c.ctx)
	must(c.t, err)
	var got []string
	for _, b := range list.GetBlocks() {
		got = append(got, b.GetName())
	}

	if !slices.Equal(got, want) {
		c.t.Errorf("ListAutoCreateBlocks() = %q, want %q", got, want)
	}
}

// awaitCurrentMetadata waits until every node has caught up with the metadata leader, and thus
// reports a missing topic as unknown.
func (c *cluster) awaitCurrentMetadata() {
	c.t.Helper()
	req := autoCreateRequest("missing")
	req.AllowAutoTopicCreation = false
	for id := range c.Nodes { // order does not matter
		testkit.Eventually(c.t, "the node's metadata is current", func() bool {
			resp := sendRawRequestToNode[*kmsg.MetadataResponse](c, id, req)
			return resp.Topics[0].ErrorCode == kerr.UnknownTopicOrPartition.Code && len(resp.Brokers) == len(c.Nodes)
		})
	}
}

func topicWithUnknownSetting(name string) kmsg.CreateTopicsRequestTopic {
	return topicToCreate(name, 1, 1, "no.such.setting", "1")
}

func TestAutoCreateErrorsAreRetriable(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.awaitCurrentMetadata()

		// Send all requests before reading any response, so that they race to create the topic.
		var conns []*rawConn
		for i := range 6 {
			conns = append(conns, c.dial(c.Nodes[raftcore.NodeID(i%3+1)].KafkaAddrs()[0]))
		}

		for _, w := range conns {
			w.send(kmsg.NewRequestFormatter().AppendRequest(nil, autoCreateRequest("raced"), 1))
		}

		for _, w := range conns {
			resp := &kmsg.MetadataResponse{Version: 12}
			must(t, resp.ReadFrom(w.readResponse()[5:]))
			if code := resp.Topics[0].ErrorCode; code != 0 && code != kerr.LeaderNotAvailable.Code {
				t.Errorf("concurrent auto-creation = %v, want success or LEADER_NOT_AVAILABLE", kerr.ErrorForCode(code))
			}
		}

		c.wantAutoCreateResult(1, "not a name", kerr.InvalidTopicException)
		c.wantAutoCreateResult(1, "a.b", nil)
		c.wantAutoCreateResult(1, "a_b", nil) // Kafka would reject this name as a collision with a.b

		// Drain one of the three nodes. The other two are too few for the default replication factor,
		// so auto-creation must fail with a retriable error.
		_, err := c.goClient.DrainNode(c.ctx, 3, false)
		must(t, err)
		c.wantAutoCreateResult(1, "later", kerr.LeaderNotAvailable)
	})
}

func TestInternalTopicNamesAreReserved(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		for _, name := range []string{
			"__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata",
		} {
			c.wantAutoCreateResult(1, name, kerr.UnknownTopicOrPartition)
			c.wantCreateTopicsResult(1, createTopicsRequest(topicToCreate(name, 1, 1)), kerr.InvalidRequest)
			if c.topicSummary(name) != nil {
				t.Errorf("topic %s was created, want its reserved name rejected", name)
			}
		}

		// A topic with a reserved name can exist: an earlier release may have created it, or a backup
		// may contain it.
		const name = "__consumer_offsets"
		c.createTopic(name, 1)
		c.wantAutoCreateResult(1, name, nil)
		c.wantCreateTopicsResult(1, createTopicsRequest(topicToCreate(name, 1, 1)), kerr.TopicAlreadyExists)
		must(t, c.kafkaClient().ProduceSync(c.ctx, &kgo.Record{Topic: name, Value: []byte("x")}).FirstErr())
	})
}

// syncedLogBuffer collects the log output of several nodes.
type syncedLogBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *syncedLogBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *syncedLogBuffer) count(text string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return strings.Count(b.text.String(), text)
}

func TestRejectedSettingsBlockAutoCreate(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		var log syncedLogBuffer
		c := startCluster(t, 3, func(cfg *node.Config) { cfg.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		c.awaitCurrentMetadata()
		c.wantCreateTopicsResult(1, createTopicsRequest(topicToCreate("exists", 1, 1)), nil)

		validation := createTopicsRequest(topicWithUnknownSetting("validated"))
		validation.ValidateOnly = true
		c.wantCreateTopicsResult(1, validation, kerr.InvalidConfig)
		c.wantCreateTopicsResult(1,
			createTopicsRequest(topicWithUnknownSetting("exists"), topicToCreate("no-partitions", 0, 1)),
			kerr.TopicAlreadyExists, kerr.InvalidPartitions)
		wantAutoCreateBlockedFor(c)

		for _, id := range c.IDs() {
			name := fmt.Sprint("t", id)
			c.wantCreateTopicsResult(id,
				createTopicsRequest(topicToCreate(name, 1, 1, "\xff\n"+strings.Repeat("x", 1000), "1")),
				kerr.InvalidConfig)
			for _, other := range c.IDs() {
				c.wantAutoCreateResult(other, name, kerr.UnknownTopicOrPartition)
			}
		}

		if n := log.count("blocked auto-creation of a topic"); n != 3 {
			t.Errorf("the nodes logged %d blocks, want 3", n)
		}

		health, err := c.goClient.ClusterHealth(c.ctx)
		must(t, err)
		if !slices.ContainsFunc(health.GetNotes(), func(r *multiraftv1.HealthReason) bool {
			return r.GetWhat() == "auto-creation of topic t2 is blocked"
		}) {
			t.Errorf("ClusterHealth() notes = %v, want a note that auto-creation of t2 is blocked", health.GetNotes())
		}

		c.Stop(c.IDs()...)
		c.Start(c.IDs()...)
		c.awaitCurrentMetadata()
		wantAutoCreateBlockedFor(c, "t1", "t2", "t3")
		c.wantCreateTopicsResult(1, createTopicsRequest(topicToCreate("t1", 1, 1)), nil)
		_, err = c.goClient.UnblockAutoCreate(c.ctx, client.Unblock{Name: "t2"})
		must(t, err)
		testkit.Eventually(t, "the unblocked topic is auto-created", func() bool {
			return c.autoCreateTopicOnNode(2, "t2") == 0
		})
		c.wantAutoCreateResult(3, "t3", kerr.UnknownTopicOrPartition)

		// Before a node returns INVALID_CONFIG, it must block auto-creation of the topic in the cluster
		// metadata. Without a quorum it cannot, so the client must get a retriable error instead.
		c.Stop(2, 3)
		got := sendRawRequestToNode[*kmsg.CreateTopicsResponse](c, 1,
			createTopicsRequest(topicWithUnknownSetting("t4"))).Topics[0]
		if !kerr.IsRetriable(kerr.ErrorForCode(got.ErrorCode)) {
			t.Errorf("CreateTopics with an invalid config and no quorum = %v, want a retriable error",
				kerr.ErrorForCode(got.ErrorCode))
		}
	})
}

func TestAutoCreateBlockListOverflows(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		req := createTopicsRequest()
		for i := range metadata.AutoCreateBlocksMax {
			req.Topics = append(req.Topics, topicWithUnknownSetting(fmt.Sprint("t", i)))
		}

		c.wantCreateTopicsResult(1, req, slices.Repeat([]*kerr.Error{kerr.InvalidConfig}, len(req.Topics))...)
		c.wantCreateTopicsResult(1, createTopicsRequest(topicWithUnknownSetting("unlisted")), kerr.InvalidConfig)
		c.wantAutoCreateResult(1, "t0", kerr.UnknownTopicOrPartition)
		c.wantAutoCreateResult(1, "unlisted", kerr.UnknownTopicOrPartition)

		health, err := c.goClient.ClusterHealth(c.ctx)
		must(t, err)
		if !slices.ContainsFunc(health.GetNotes(), func(r *multiraftv1.HealthReason) bool {
			return r.GetWhat() == "auto-creation of all topics is blocked"
		}) {
			t.Errorf("ClusterHealth() notes = %v, want a note that auto-creation of all topics is blocked",
				health.GetNotes())
		}

		resp, err := c.goClient.UnblockAutoCreate(c.ctx, client.Unblock{All: true})
		must(t, err)
		if resp.GetRemoved() != metadata.AutoCreateBlocksMax || resp.GetOverflowed() {
			t.Errorf("UnblockAutoCreate(all) = %v, want %d removed and no overflow", resp, metadata.AutoCreateBlocksMax)
		}
		c.wantAutoCreateResult(1, "unlisted", nil)
	})
}

// This test checks two permission rules of CreateTopics:
//
//   - A request with invalid settings normally blocks later auto-creation of the topic. It must not
//     do so if the user lacks the Create permission on that topic.
//   - A user who has only the Create permission does not get the new topic's settings in the
//     response.
func TestCreateTopicsChecksPermissions(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthCluster(t)
		g.createUser("ada", allowRule("ada", acl.Create, acl.Topic, "blocked"),
			allowRule("ada", acl.Create, acl.Topic, "created"))

		// Create a dummy topic. The call returns only after this node has applied all earlier metadata
		// changes, including the new user and its ACLs.
		g.createTopicAsAdmin("barrier")
		req := createTopicsRequest(topicWithUnknownSetting("denied"), topicWithUnknownSetting("blocked"),
			topicToCreate("created", 1, 1))
		got := sendRequestToNode[*kmsg.CreateTopicsResponse](g.cluster, g.kafkaClient(saslLoginAs("ada")), 1, req).
			Topics
		if got[0].ErrorCode != kerr.TopicAuthorizationFailed.Code || got[1].ErrorCode != kerr.InvalidConfig.Code {
			t.Errorf("CreateTopics with invalid configs = %+v, want TOPIC_AUTHORIZATION_FAILED and INVALID_CONFIG",
				got[:2])
		}

		created := got[2]
		if created.ErrorCode != 0 || created.ConfigErrorCode != kerr.TopicAuthorizationFailed.Code ||
			len(created.Configs) > 0 {
			t.Errorf("CreateTopics with only the Create permission = %+v, want success, no configs and config error "+
				"TOPIC_AUTHORIZATION_FAILED", created)
		}

		list, err := g.adminClient.ListAutoCreateBlocks(g.ctx, &multiraftv1.ListAutoCreateBlocksRequest{})
		must(t, err)
		if blocks := list.GetBlocks(); len(blocks) != 1 || blocks[0].GetName() != "blocked" {
			t.Errorf("ListAutoCreateBlocks() = %v, want only the topic \"blocked\"", blocks)
		}
	})
}
