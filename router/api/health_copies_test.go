package api

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// alterReplicas is what mrctl topic alter --replicas asks for.
func (n *testNode) alterReplicas(ctx context.Context, topic string, replicas uint32) error {
	_, err := n.admin.AlterTopic(ctx, &multiraftv1.AlterTopicRequest{Topic: &multiraftv1.AlterTopicRequest_Name{Name: topic}, Replicas: &replicas})
	return err
}

// TestFewerCopiesThanMeantAreANoteUntilTheClusterCanBeToldWhatIsMeant: the RPC takes such a move, as earlier builds of mrctl
// send it. Until the upgrade is finalized nobody can say that it is meant, and who upgrades waits for a healthy cluster.
func TestFewerCopiesThanMeantAreANoteUntilTheClusterCanBeToldWhatIsMeant(t *testing.T) {
	t.Parallel()
	c, ctx := newCluster(t, 3), testkit.Context(t)
	n := c.nodes[2]
	n.createTopic(ctx, "t", 1, 3)
	retry(t, func() error {
		_, err := n.admin.MovePartition(ctx, &multiraftv1.MovePartitionRequest{Topic: "t", Nodes: []uint64{1}})
		return err
	})
	const what = "Raft group 2 (topic t, partition 0) has only 1 of 3 replicas"
	var health *multiraftv1.ClusterHealthResponse
	says := func(healthy bool, list func() []*multiraftv1.HealthReason, try string) {
		t.Helper()
		testkit.Eventually(t, "health says "+what, func() (said bool) {
			var err error
			health, err = n.admin.ClusterHealth(ctx, &multiraftv1.ClusterHealthRequest{})
			for _, r := range list() {
				said = said || r.GetWhat() == what && r.GetTry() == try
			}
			return err == nil && said && health.GetHealthy() == healthy
		})
	}
	says(true, func() []*multiraftv1.HealthReason { return health.GetNotes() }, "mrctl partition move t 0 --to 1,2,3")
	err := n.alterReplicas(ctx, "t", 3)
	wantReason(t, err, reason.UpgradeIncomplete)
	if !strings.Contains(err.Error(), "run mrctl cluster finalize") {
		t.Errorf("the refusal does not say what to type: %v", err)
	}
	retry(t, func() error {
		_, err := n.admin.FinalizeUpgrade(ctx, &multiraftv1.FinalizeUpgradeRequest{})
		return err
	})
	says(false, func() []*multiraftv1.HealthReason { return health.GetReasons() }, "restore the missing replicas: mrctl topic alter t --replicas 3. If you want the topic to have fewer replicas, lower its replication factor instead: mrctl topic alter t --replicas 1")
	for _, replicas := range []uint32{1, 3} {
		retry(t, func() error { return n.alterReplicas(ctx, "t", replicas) })
		testkit.Eventually(t, fmt.Sprintf("%d replicas are healthy", replicas), func() bool {
			h, err := n.admin.ClusterHealth(ctx, &multiraftv1.ClusterHealthRequest{})
			d, gone := n.log.Describe(ctx, topicNamedInRequest("t"))
			return err == nil && gone == nil && h.GetHealthy() && len(d.GetPartitions()[0].GetReplicas()) == int(replicas)
		})
	}
}

func TestAnEarlierBuildThatMayLeadIsNotAskedForWhatItWouldPassOver(t *testing.T) {
	t.Parallel()
	n, ctx := single(t), testkit.Context(t)
	n.createTopic(ctx, "t", 1, 1)
	_, err := n.admin.JoinNode(ctx, &multiraftv1.JoinNodeRequest{StoreId: "old", ClientAddr: "a:1", PeerAddr: "a:2", Rules: uint32(raftcore.Version2)})
	must(t, err)
	testkit.Eventually(t, "the old node is known", func() bool { return len(n.core.Table().Meta.Nodes()) == 2 })
	_, err = n.admin.AlterTopic(ctx, &multiraftv1.AlterTopicRequest{Topic: &multiraftv1.AlterTopicRequest_Name{Name: "t"}, Replicas: proto.Uint32(1), RetentionMs: proto.Int64(7)})
	wantReason(t, err, reason.UpgradeIncomplete)
	if !strings.Contains(err.Error(), "nodes [2] run an earlier build") {
		t.Errorf("%v", err)
	}
	if topic, _ := n.core.Table().Meta.TopicByName("t"); topic.GetConfig().GetRetentionMs() != 0 {
		t.Error("half of it was done")
	}
}

// TestTheRemedyForFewCopiesTakesNothingFromOtherPartitions: that fewer are meant can be said of a topic only as a whole.
func TestTheRemedyForFewCopiesTakesNothingFromOtherPartitions(t *testing.T) {
	const more, add = "restore the missing replicas: mrctl topic alter t --replicas 3", "add a node"
	for _, c := range []struct {
		name   string
		voters [][]raftcore.NodeID
		nodes  uint64
		want   string
	}{
		{"another partition has all", [][]raftcore.NodeID{{1}, {1, 2, 3}}, 3, more},
		{"another partition has more", [][]raftcore.NodeID{{1}, {1, 2}}, 3, more + ". If you want the topic to have fewer replicas, lower its replication factor instead: mrctl topic alter t --replicas 2"},
		{"there is no node for them", [][]raftcore.NodeID{{1}, {1}}, 2, add},
	} {
		s := census{raised: raftcore.Version3, meta: metadata.Empty(), answers: map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{}}
		topic := &metav1.Topic{Name: "t", Replicas: 3}
		for n := range c.nodes {
			s.nodes = append(s.nodes, &metav1.Node{NodeId: n + 1})
			s.answers[raftcore.NodeID(n+1)] = &multiraftv1.NodeStatusResponse{}
		}
		for i, voters := range c.voters {
			topic.Partitions = append(topic.Partitions, &metav1.Partition{})
			g := metadata.Group{Topic: topic, Partition: uint32(i), Current: make([]metadata.Member, len(voters))}
			s.groups = append(s.groups, groupState{leader: 1, topic: "t", partition: i, placed: g, voters: voters, members: voters})
		}
		if got := s.fewCopies()[0].GetTry(); got != c.want && !(c.want == add && strings.HasPrefix(got, add)) {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
