package health

import (
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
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

func TestHealthReportsKafkaNeedsUpgrade(t *testing.T) {
	c := ClusterView{
		meta:         metadata.EmptyState(),
		nodes:        []*metav1.Node{{NodeId: 1}, {NodeId: 2}},
		statusByNode: map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{1: {}, 2: {}},
	}

	if notes := c.kafkaUpgradeRequiredNotes(); len(notes) > 0 {
		t.Errorf("kafkaUpgradeRequiredNotes() without Kafka addresses = %v, want none", notes)
	}

	c.statusByNode[2].KafkaAddrs = []string{"kafka-2:9092"}
	if notes := c.kafkaUpgradeRequiredNotes(); len(notes) != 1 || !strings.Contains(notes[0].GetWhy(), "[2]") ||
		!strings.Contains(notes[0].GetTry(), "cluster finalize") {
		t.Errorf("kafkaUpgradeRequiredNotes() = %v, want one note that names node 2 and advises cluster finalize",
			notes)
	}

	c.localClusterVersion = raftcore.Version4
	if notes := c.kafkaUpgradeRequiredNotes(); len(notes) > 0 {
		t.Errorf("kafkaUpgradeRequiredNotes() at cluster version 4 = %v, want none", notes)
	}
}
