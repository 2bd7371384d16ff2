package metadata

import (
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// Topics follow the cluster, but only in the direction that keeps more: a replication factor rises when nodes
// join, and an inherited retention limit rises with its default.

// followCluster updates the topics that a command may have affected.
func (t *machineState) followCluster(c *metav1.Command, o raftcore.Outcome, b *store.Batch) {
	switch c.GetCommand().(type) {
	case *metav1.Command_RegisterNode, *metav1.Command_SetNodeState, *metav1.Command_AlterCluster,
		*metav1.Command_RaiseVersion:
		t.updateFollowingTopics(slices.Collect(t.state.Topics()), b)
	case *metav1.Command_CreateTopic, *metav1.Command_UndeleteTopic:
		if topic, ok := o.Value.(*metav1.Topic); ok {
			t.updateFollowingTopics([]*metav1.Topic{topic}, b)
		}
	}
}

func (t *machineState) updateFollowingTopics(topics []*metav1.Topic, b *store.Batch) {
	nodes := t.state.usableNodeCount()
	addedReplicas := int64(0)

	var changed []*metav1.Topic
	for _, topic := range topics {
		next := withRaisedRetention(topic, t.state.ClusterDefaults())
		if next.GetAwaitsNodes() && nodes >= faultTolerantNodeCount {
			wanted := t.state.wantedReplicationFactor(next.GetName())
			factor := min(nodes, wanted)
			added := int64(len(next.GetPartitions()))*int64(factor) - replicaCountOf(next)

			// Health names a topic that stays behind for lack of memory.
			if factor > next.GetReplicas() && int(factor) >= HighestReplicaCount(next) &&
				t.state.checkReplicaMemory(addedReplicas+added, t.state.Version()) == nil {
				addedReplicas += added
				next = shallowCopyTopic(next)
				next.Replicas, next.ReplicasWish, next.AwaitsNodes = factor, next.GetReplicasWish()+1, factor < wanted
			}
		}

		if next != topic {
			changed = append(changed, next)
		}
	}
	t.replaceTopics(changed, b)
}

// replaceTopics stores new versions of existing topics.
func (t *machineState) replaceTopics(changed []*metav1.Topic, b *store.Batch) {
	for _, topic := range changed {
		t.state = withTopicReplaced(t.state, topic)
		putProtoMessage(b, t.storeKeyForIDs(topicKeySpace, topic.GetTopicId()), topic)
	}
}

// markRegistryTopic lets the schemas of an upgraded cluster gain replicas. The intent behind the factor of any
// other topic is unknown.
func (t *machineState) markRegistryTopic(b *store.Batch) {
	topic, ok := t.state.TopicByName(registryTopicName)
	isPinned := slices.ContainsFunc(topic.GetPartitions(), (*metav1.Partition).GetPinned)
	if !ok || isPinned || topic.GetReplicas() >= faultTolerantNodeCount {
		return
	}

	next := shallowCopyTopic(topic)
	next.AwaitsNodes = true
	t.replaceTopics([]*metav1.Topic{next}, b)
}
