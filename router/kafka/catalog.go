package kafka

import (
	"encoding/binary"
	"fmt"
	"net"
	"strconv"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/topicdefaults"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/settings"
)

// metadataLookup looks up topics, partitions and brokers in the cluster metadata, by the names and
// IDs that Kafka uses.
type metadataLookup struct {
	broker *broker.Direct
	// Index into each node's list of Kafka addresses; selects the one to advertise.
	listenerIndex int
}

func (c *metadataLookup) brokerForNode(n *metav1.Node) (b kmsg.MetadataResponseBroker, ok bool) {
	if c.listenerIndex >= len(n.GetKafkaAddrs()) {
		return b, false
	}

	host, port, err := net.SplitHostPort(n.GetKafkaAddrs()[c.listenerIndex])
	number, badPort := strconv.ParseUint(port, 10, 16)
	if err != nil || badPort != nil { // not expected: nodes register only valid addresses
		return b, false
	}

	b = kmsg.NewMetadataResponseBroker()
	b.NodeID = int32(n.GetNodeId())
	b.Host = host
	b.Port = int32(number)
	if n.GetRack() != "" {
		b.Rack = kmsg.StringPtr(n.GetRack())
	}
	return b, true
}

func (c *metadataLookup) metadataLeader() uint64 {
	h, ok := c.broker.Table().Hosted(raftcore.MetadataGroup)
	if !ok || h.Board.Load() == nil {
		return 0
	}
	return uint64(h.Board.Load().Leader)
}

// topicUUID converts an internal topic ID to a Kafka topic ID, which is a version 8 UUID (RFC
// 9562). The first half comes from the cluster ID, and the second half holds the internal ID. The
// UUID is thus the same on every node, and differs between clusters.
func (c *metadataLookup) topicUUID(id uint64) (u [16]byte) {
	cluster, _ := uuid.Parse(c.broker.Cluster()) // the cluster ID is always a UUID
	copy(u[:8], cluster[:8])
	binary.BigEndian.PutUint64(u[8:], id)
	u[6], u[8] = u[6]&0x0f|0x80, u[8]&0x3f|0x80
	return u
}

// topicIDBitsInUUID is the number of low bits of a topic UUID that hold the internal topic ID.
const topicIDBitsInUUID = 62

// topicIDFromUUID is the inverse of topicUUID and also works for deleted topics. It returns 0 for a
// UUID of another cluster.
func (c *metadataLookup) topicIDFromUUID(id [16]byte) uint64 {
	if number := binary.BigEndian.Uint64(id[8:]) & (1<<topicIDBitsInUUID - 1); c.topicUUID(number) == id {
		return number
	}
	return 0
}

// findPartition returns a partition's metadata, or an error if the topic or the partition does not
// exist.
func (c *metadataLookup) findPartition(topic string, n int32) (*metav1.Partition, error) {
	t, err := c.broker.Topic(topic)
	if err != nil {
		return nil, err
	}

	if n < 0 || int(n) >= len(t.GetPartitions()) {
		return nil, &errorWithKafkaCode{
			kerr.UnknownTopicOrPartition.Code,
			fmt.Sprintf("topic %s has partitions 0 to %d; partition %d does not exist",
				topic, len(t.GetPartitions())-1, n),
		}
	}

	return t.GetPartitions()[n], nil
}

// coordinatorPartitionKey converts a topic name and a partition number to the coordinator's
// partition key. It returns false if the partition does not exist.
func (c *metadataLookup) coordinatorPartitionKey(topic string, number int32) (coordinator.Partition, bool) {
	t, ok := c.broker.Table().Meta.TopicByName(topic)
	if !ok || number < 0 || int(number) >= len(t.GetPartitions()) {
		return coordinator.Partition{}, false
	}
	return coordinator.Partition{TopicID: t.GetTopicId(), PartitionIndex: uint32(number)}, true
}

// findLiveOrDeletedTopic looks up a topic by name for committing or fetching offsets, or returns
// nil. If no live topic has the name, it returns the most recently deleted one, so that consumers
// can resume after an undelete.
func findLiveOrDeletedTopic(meta *metadata.State, name string) *metav1.Topic {
	if t, ok := meta.TopicByName(name); ok {
		return t
	}
	if deleted := meta.DeletedNamed(name); len(deleted) > 0 {
		return deleted[0].GetTopic()
	}
	return nil
}

// topicSettings returns a topic's configs, along with the values needed to validate changes to
// them: the replication factor and a size limit.
func (c *metadataLookup) topicSettings(t *metav1.Topic) settings.TopicProperties {
	return c.broker.TopicProperties(t.GetConfig(), t.GetReplicas())
}

func (c *metadataLookup) defaultReplicationFactor() uint32 {
	return uint32(min(topicdefaults.ReplicationFactor, len(c.broker.Table().Meta.Nodes())))
}
