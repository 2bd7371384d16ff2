package admin

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/admin"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/reason"
)

var errTooManyPartitions = handler.NewError(kerr.InvalidPartitions.Code,
	fmt.Sprintf("a topic can have at most %d partitions", metadata.PartitionsMax))

// assignNewTopic validates the replica assignment of a new topic, which may list the partitions in
// any order. It stores the assignment, the partition count and the replication factor in spec.
func (h *TopicHandler) assignNewTopic(want kmsg.CreateTopicsRequestTopic, spec *admin.TopicSpec) error {
	count := len(want.ReplicaAssignment)
	if count > metadata.PartitionsMax {
		return errTooManyPartitions
	}

	spec.Assignments = make(admin.Assignments, count)
	for _, a := range want.ReplicaAssignment {
		if a.Partition < 0 || int(a.Partition) >= count || spec.Assignments[a.Partition] != nil {
			return invalidAssignmentError(fmt.Errorf(
				"unexpected partition %d in the replica assignment: list each partition from 0 to %d once",
				a.Partition, count-1))
		}
		spec.Assignments[a.Partition] = toAssignment(a.Replicas)
	}

	spec.Partitions = uint32(count)
	spec.ReplicationFactor = uint32(len(spec.Assignments[0].GetNodes()))

	return h.validateAssignments(&metav1.Topic{Replicas: spec.ReplicationFactor}, spec.Partitions, spec.Assignments)
}

func (h *TopicHandler) validateAssignments(t *metav1.Topic, partitionCount uint32, all admin.Assignments) error {
	err := h.broker.ValidateAssignments(t, partitionCount, all)
	switch {
	case err == nil:
		return nil
	case h.metadataLookup.MetadataLeader() == 0:
		// This node may be starting or disconnected, so its view of the other nodes is unreliable.
		return mapAdminError(reason.Errorf(reason.NoLeader,
			"cannot validate the replica assignment: the metadata Raft group has no known leader"))
	}

	return invalidAssignmentError(err)
}

func assignmentsOfAddedPartitions(want kmsg.CreatePartitionsRequestTopic) (all admin.Assignments) {
	for _, a := range want.Assignment {
		all = append(all, toAssignment(a.Replicas))
	}
	return all
}

func toAssignment(brokers []int32) *multiraftv1.ReplicaAssignment {
	nodes := make([]uint64, len(brokers))
	for i, id := range brokers {
		nodes[i] = uint64(id)
	}
	return &multiraftv1.ReplicaAssignment{Nodes: nodes}
}

func invalidAssignmentError(err error) error {
	return handler.NewError(kerr.InvalidReplicaAssignment.Code, validationErrorText(err))
}

// isAssignmentRejected reports whether the metadata leader rejected a replica assignment, as it
// does if the topic or a node has changed since this node validated the request.
func isAssignmentRejected(err error) bool {
	failure, ok := errors.AsType[*reason.Error](err)
	return ok && failure.InvalidFieldName == metadata.AssignmentsField
}
