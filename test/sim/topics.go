package main

import (
	"encoding/binary"
	"math/rand/v2"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// topicAdmin creates, alters and deletes topics, and checks the nodes' metadata against the
// responses.
type topicAdmin struct {
	sim           *simulation
	trackedTopics []*trackedTopic
}

// trackedTopic tracks one topic through its lifetime, starting with the CreateTopic request, which
// is retried until it succeeds.
type trackedTopic struct {
	sim                 *simulation
	createRequestNumber int
	createCommand       *metav1.CreateTopic
	topicID             uint64
	partitions          []*observedPartition
	onCreated           func() // called once the topic exists; may be nil
	// possiblyActiveRetentions holds the retention settings that may be in effect: the last
	// acknowledged setting, and any that were requested after it.
	possiblyActiveRetentions []*retentionSetting

	deletionRequested, deleted bool
	// softDeleted is true while the topic is deleted and the simulator has yet to undelete it.
	softDeleted, everSoftDeleted bool
	undeletedAt                  time.Duration
	// presentInNodeMetadata has an entry for each node process that has seen the topic in its
	// metadata. The entry becomes false when the topic disappears from that metadata.
	presentInNodeMetadata map[nodeProcessKey]bool
}

func (ta *topicAdmin) createTopic(partitions, replicas int) *trackedTopic {
	return ta.createNamedTopic("topic-"+string(rune('a'+len(ta.trackedTopics))), partitions, replicas, nil)
}

func (ta *topicAdmin) createNamedTopic(name string, partitions, replicas int, onCreated func()) *trackedTopic {
	return ta.createTopicWithConfig(name, partitions, replicas, ta.chooseRetention(), onCreated)
}

func (ta *topicAdmin) createTopicWithConfig(
	name string, partitions, replicas int, config *metav1.TopicConfig, onCreated func(),
) *trackedTopic {
	r := ta.trackNewTopic(name, partitions, replicas, config, onCreated)
	r.sendCreate()
	return r
}

// trackNewTopic prepares a CreateTopic request. The caller must call sendCreate.
func (ta *topicAdmin) trackNewTopic(
	name string, partitions, replicas int, config *metav1.TopicConfig, onCreated func(),
) *trackedTopic {
	r := &trackedTopic{
		sim:                   ta.sim,
		createRequestNumber:   len(ta.trackedTopics) + 1,
		onCreated:             onCreated,
		presentInNodeMetadata: map[nodeProcessKey]bool{},
	}

	id := binary.BigEndian.AppendUint64(make([]byte, metadata.RequestIDBytes-8), uint64(r.createRequestNumber))
	r.createCommand = &metav1.CreateTopic{
		Name:         name,
		Partitions:   uint32(partitions),
		Replicas:     uint32(replicas),
		RequestId:    id,
		Config:       config,
		FirstOffsets: ta.sim.firstOffsetPicker.pickOffsets(partitions),
	}

	r.possiblyActiveRetentions = []*retentionSetting{{
		Retention:     retentionOf(r.createCommand.GetConfig()),
		metadataIndex: 1,
	}}
	ta.trackedTopics = append(ta.trackedTopics, r)
	return r
}

func (r *trackedTopic) sendCreate() {
	if r.topicID != 0 {
		return
	}

	r.sim.proposeMetadata(nil, &metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: r.createCommand}},
		func(res actors.ProposeResult) {
			if t, ok := res.Outcome.Value.(*metav1.Topic); ok && res.Err == nil {
				r.sim.eventLoop.scheduleAfter(r.sim.randomDuration(0, clientDelayMax), func() { r.handleCreated(t) })
			}
		})
	r.sim.eventLoop.scheduleAfter(r.sim.randomDuration(100*time.Millisecond, electionTimeout), r.sendCreate)
}

// handleCreated handles the response to a CreateTopic request. If the request was retried, it
// checks that all responses describe the same topic.
func (r *trackedTopic) handleCreated(t *metav1.Topic) {
	sim := r.sim
	if r.topicID != 0 {
		if r.topicID != t.GetTopicId() {
			sim.failf("a topic is created twice", "request %d: topics %d and %d",
				r.createRequestNumber, r.topicID, t.GetTopicId())
		}
		return
	}

	r.topicID = t.GetTopicId()
	sim.logf("topic %d is there: %s, %d partitions", r.topicID, t.GetName(), len(t.GetPartitions()))
	for i, p := range t.GetPartitions() {
		g := raftcore.GroupID(p.GetGroupId())
		if sim.recordChecker.partitionByGroup[g] != nil {
			sim.failf("a group id is used twice", "group %d", g)
			return
		}

		l := &observedPartition{
			group:                   g,
			topicID:                 r.topicID,
			partitionIndex:          uint32(i),
			lowestReplicationFactor: int(r.createCommand.GetReplicas()),
			valueByOffset:           map[raftcore.Offset]uint64{},
			firstOffset:             r.firstOffset(uint32(i)),
		}

		l.retention.logStart = l.firstOffset
		if l.firstOffset > 0 {
			sim.recordFault(topicStartedAtNonzeroOffset, "group %d begins at offset %d", g, l.firstOffset)
		}

		sim.recordChecker.partitionByGroup[g] = l
		r.partitions = append(r.partitions, l)
	}

	if r.onCreated != nil {
		r.onCreated()
	}
}

// checkTopicsInMetadata compares a node's metadata with the responses that clients have received. A
// created topic must stay present, and a deleted topic must stay deleted.
func (ta *topicAdmin) checkTopicsInMetadata(n *node) {
	meta := n.routerCore.Table().Meta
	if n.lastCheckedMetadata == any(meta) {
		return
	}

	n.lastCheckedMetadata = meta
	seen := map[string]uint64{}
	for t := range meta.Topics() {
		if other, twice := seen[string(t.GetRequestId())]; twice {
			ta.sim.failf("a topic is created twice", "node %d: topics %d and %d from one request",
				n.id, other, t.GetTopicId())
		}
		seen[string(t.GetRequestId())] = t.GetTopicId()
	}

	for _, r := range ta.trackedTopics {
		r.checkPresenceInMetadata(n, seen[string(r.createCommand.GetRequestId())] != 0)
		if id, ok := seen[string(r.createCommand.GetRequestId())]; ok && r.topicID != 0 && id != r.topicID {
			ta.sim.failf("a topic changes", "node %d: request %d has topic %d, but its client received %d",
				n.id, r.createRequestNumber, id, r.topicID)
		}
	}
}

// firstOffsetPicker chooses nonzero starting offsets for new partitions, as a restore from backup
// does. Other checks verify that the metadata and every replica start at the chosen offset.
type firstOffsetPicker struct {
	rnd *rand.Rand // nil if disabled
}

// newFirstOffsetPicker returns a picker that makes new partitions start at nonzero offsets. The
// picker is disabled for a quarter of the seeds.
func newFirstOffsetPicker(seed uint64) firstOffsetPicker {
	if rnd := rand.New(rand.NewPCG(seed, 14)); rnd.IntN(4) > 0 {
		return firstOffsetPicker{rnd}
	}
	return firstOffsetPicker{}
}

// pickOffsets returns a random starting offset for each partition of a new topic. Some of the
// offsets are 0.
func (b *firstOffsetPicker) pickOffsets(partitions int) (all []int64) {
	if b.rnd == nil {
		return nil
	}
	for range partitions {
		all = append(all, min(b.rnd.Int64N(4), 1)*b.rnd.Int64N(metadata.FirstOffsetMax+1))
	}
	return all
}

// firstOffset returns the first offset of a partition, as specified by the CreateTopic request with
// the given request ID.
func (ta *topicAdmin) firstOffset(requestID []byte, partition uint32) raftcore.Offset {
	for _, r := range ta.trackedTopics {
		if string(r.createCommand.GetRequestId()) == string(requestID) {
			return r.firstOffset(partition)
		}
	}
	return 0
}

func (r *trackedTopic) firstOffset(partition uint32) raftcore.Offset {
	if offsets := r.createCommand.GetFirstOffsets(); int(partition) < len(offsets) {
		return raftcore.Offset(offsets[partition])
	}
	return 0
}
