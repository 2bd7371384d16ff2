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

// catalog looks up topics, partitions and brokers in the cluster metadata, by the names and IDs
// that Kafka uses.
type catalog struct {
	broker *broker.Direct
	door   int // index of the listener among each node's Kafka addresses
}

func (c *catalog) brokerOf(n *metav1.Node) (b kmsg.MetadataResponseBroker, ok bool) {
	if c.door >= len(n.GetKafkaAddrs()) {
		return b, false
	}
	host, port, err := net.SplitHostPort(n.GetKafkaAddrs()[c.door])
	number, badPort := strconv.ParseUint(port, 10, 16)
	if err != nil || badPort != nil { // no node of ours registers such a one
		return b, false
	}
	b = kmsg.NewMetadataResponseBroker()
	b.NodeID, b.Host, b.Port = int32(n.GetNodeId()), host, int32(number)
	if n.GetRack() != "" {
		b.Rack = kmsg.StringPtr(n.GetRack())
	}
	return b, true
}

func (c *catalog) metadataLeader() uint64 {
	h, ok := c.broker.Table().Hosted(raftcore.MetadataGroup)
	if !ok || h.Board.Load() == nil {
		return 0
	}
	return uint64(h.Board.Load().Leader)
}

// topicID is a UUID that has the topic's own id in its last half (RFC 9562, version 8), and something of the cluster's in the first:
// it is the same one on every node, and no topic of another cluster has it.
func (c *catalog) topicID(id uint64) (u [16]byte) {
	cluster, _ := uuid.Parse(c.broker.Cluster()) // it is one
	copy(u[:8], cluster[:8])
	binary.BigEndian.PutUint64(u[8:], id)
	u[6], u[8] = u[6]&0x0f|0x80, u[8]&0x3f|0x80
	return u
}

// topicIDBits are those of the last half that are the topic's id.
const topicIDBits = 62

// topicNumber is the way back from topicID, for topics that are deleted too; 0 for an id that is not of this cluster.
func (c *catalog) topicNumber(id [16]byte) uint64 {
	if number := binary.BigEndian.Uint64(id[8:]) & (1<<topicIDBits - 1); c.topicID(number) == id {
		return number
	}
	return 0
}

// partitionOf finds a partition, or says why there is none.
func (c *catalog) partitionOf(topic string, n int32) (*metav1.Partition, error) {
	t, err := c.broker.Topic(topic)
	if err != nil {
		return nil, err
	}
	if n < 0 || int(n) >= len(t.GetPartitions()) {
		return nil, &problem{kerr.UnknownTopicOrPartition.Code, fmt.Sprintf("topic %s has partitions 0 to %d; partition %d does not exist", topic, len(t.GetPartitions())-1, n)}
	}
	return t.GetPartitions()[n], nil
}

// partitionID finds a partition by the name of its topic.
func (c *catalog) partitionID(topic string, number int32) (coordinator.Partition, bool) {
	t, ok := c.broker.Table().Meta.TopicByName(topic)
	if !ok || number < 0 || int(number) >= len(t.GetPartitions()) {
		return coordinator.Partition{}, false
	}
	return coordinator.Partition{Topic: t.GetTopicId(), Number: uint32(number)}, true
}

// readTopic returns the topic that committed offsets under a name belong to, or nil. If no topic has
// the name, that is the latest deleted one: after an undelete, consumers continue in it.
func readTopic(meta *metadata.State, name string) *metav1.Topic {
	if t, ok := meta.TopicByName(name); ok {
		return t
	}
	if deleted := meta.DeletedNamed(name); len(deleted) > 0 {
		return deleted[0].GetTopic()
	}
	return nil
}

// readID is partitionID for the topic that readTopic finds.
func (c *catalog) readID(topic string, number int32) (coordinator.Partition, bool) {
	t := readTopic(c.broker.Table().Meta, topic)
	if number < 0 || int(number) >= len(t.GetPartitions()) {
		return coordinator.Partition{}, false
	}
	return coordinator.Partition{Topic: t.GetTopicId(), Number: uint32(number)}, true
}

// settingsOf is a topic as its settings are judged.
func (c *catalog) settingsOf(t *metav1.Topic) settings.Topic {
	return settings.Topic{Config: t.GetConfig(), Replicas: int(t.GetReplicas()), BytesMax: c.broker.RecordBytesMax()}
}

func (c *catalog) replicasByDefault() uint32 {
	return uint32(min(topicdefaults.Replicas, len(c.broker.Table().Meta.Nodes())))
}
