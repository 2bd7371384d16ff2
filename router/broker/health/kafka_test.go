package health

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func statusWithLeaderReplicas(groups ...uint64) *multiraftv1.NodeStatusResponse {
	r := &multiraftv1.NodeStatusResponse{}
	for _, g := range groups {
		r.Replicas = append(r.Replicas, &multiraftv1.ReplicaStatus{
			GroupId: g,
			Role:    multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER,
		})
	}
	return r
}

func TestHealthReportsMissingKafkaAddress(t *testing.T) {
	c := ClusterView{
		statusByNode: map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{
			1: statusWithLeaderReplicas(4, 5),
			2: statusWithLeaderReplicas(uint64(raftcore.MetadataGroup), 6, 7),
			3: statusWithLeaderReplicas(),
		},
	}

	for id := range uint64(3) {
		c.nodes = append(c.nodes, &metav1.Node{NodeId: id + 1})
	}

	if reasons, notes := c.kafkaAddressFindings(); len(reasons)+len(notes) > 0 {
		t.Errorf("kafkaAddressFindings() without Kafka listeners = %v, %v, want none", reasons, notes)
	}

	c.nodes[0].KafkaAddrs = []string{"kafka-1:9092"}
	reasons, notes := c.kafkaAddressFindings()
	if len(reasons) != 1 || !strings.HasPrefix(reasons[0].GetWhat(), "node 2 ") ||
		!strings.Contains(reasons[0].GetWhy(), "leads 2 Raft groups") ||
		!strings.Contains(reasons[0].GetTry(), "kafka-1:9092") {
		t.Errorf("kafkaAddressFindings() problems = %v, want one for node 2, which leads 2 Raft groups, "+
			"with kafka-1:9092 in the advice", reasons)
	}

	if len(notes) != 1 || !strings.HasPrefix(notes[0].GetWhat(), "node 3 ") {
		t.Errorf("kafkaAddressFindings() notes = %v, want one for node 3, which leads no group", notes)
	}
}

func TestHealthReportsMissingSecondListener(t *testing.T) {
	both := []string{"a:9092", "a:9093"}
	c := ClusterView{
		nodes: []*metav1.Node{
			{NodeId: 1, KafkaAddrs: both}, {NodeId: 2, KafkaAddrs: both}, {NodeId: 3, KafkaAddrs: both[:1]},
		},
		statusByNode: map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{3: statusWithLeaderReplicas(4)},
	}

	problems, notes := c.kafkaAddressFindings()
	if len(problems) != 1 || len(notes) > 0 ||
		problems[0].GetWhat() != "node 3 lacks Kafka listener 2" || !strings.Contains(problems[0].GetTry(), "a:9093") {
		t.Errorf("kafkaAddressFindings() = %v, %v, want only a problem for listener 2 of node 3", problems, notes)
	}

	c.nodes[1].KafkaAddrs = both[:1]
	if problems, notes := c.kafkaAddressFindings(); len(problems) > 0 || len(notes) != 2 {
		t.Errorf("kafkaAddressFindings() with an extra listener on node 1 = %v, %v, want only 2 notes", problems, notes)
	}
}

func TestHealthReportsClosedKafkaListener(t *testing.T) {
	c := ClusterView{
		nodes:        []*metav1.Node{{NodeId: 1}, {NodeId: 2}, {NodeId: 3}},
		statusByNode: map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{1: {}, 2: {KafkaClosed: true}},
	}
	reasons := c.closedKafkaListenerProblems()
	if len(reasons) != 1 || !strings.HasPrefix(reasons[0].GetWhat(), "node 2 ") {
		t.Errorf("closedKafkaListenerProblems() = %v, want one problem for node 2", reasons)
	}
}

// A new node without a Kafka listener would lead partitions that Kafka clients cannot reach.
func TestAddNodeAdviceHasKafkaListenerLikeTheCluster(t *testing.T) {
	for want, addrs := range map[string][]string{
		"":                    nil,
		"HOST:PORT":           {"a:9092"},
		"HOST:PORT,HOST:PORT": {"a:9092", "a:9093"},
	} {
		node := &metav1.Node{NodeId: 1, StoreId: "a", StartNumber: 1, KafkaAddrs: addrs}
		payload, err := proto.Marshal(&metav1.Command{
			Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{Node: node}},
		})
		testkit.Must(t, err)

		machine, err := metadata.Open(store.NewMem().SyncedView(), nil)
		testkit.Must(t, err)
		entry := &raftcore.Entry{Version: raftcore.Version10, Payloads: [][]byte{payload}}
		machine.Apply(raftcore.Position{Index: 2, Term: 1}, entry, new(store.Batch))

		advice := NewClusterView(ClusterViewInput{
			Meta:         machine.State(),
			ReplicaNodes: func(raftcore.GroupID) []raftcore.NodeID { return nil },
		}).addNodeAdvice()
		command, _, _ := strings.Cut(advice, " (") // a hint follows the command
		if _, got, _ := strings.Cut(command, " --kafka-addr "); got != want {
			t.Errorf("addNodeAdvice() with Kafka addresses %q = %q, want --kafka-addr %q", addrs, advice, want)
		}
	}
}
