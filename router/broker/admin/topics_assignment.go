package admin

import (
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Assignments lists the nodes of each new partition. If it is empty, the cluster chooses the nodes.
type Assignments = []*multiraftv1.ReplicaAssignment

// checkAssignmentsSize bounds the size of the assignments, before a request is forwarded.
func checkAssignmentsSize(all Assignments) error {
	isTooLong := func(a *multiraftv1.ReplicaAssignment) bool { return len(a.GetNodes()) > metadata.ReplicasMax }
	if len(all) > metadata.PartitionsMax || slices.ContainsFunc(all, isTooLong) {
		return reason.InvalidField(metadata.AssignmentsField,
			"a replica assignment can list at most %d partitions with %d nodes each",
			metadata.PartitionsMax, metadata.ReplicasMax)
	}
	return nil
}

func toMetadataAssignments(all Assignments) (converted []*metav1.ReplicaAssignment) {
	for _, a := range all {
		converted = append(converted, &metav1.ReplicaAssignment{Nodes: a.GetNodes()})
	}
	return converted
}

// ValidateAssignments checks, from local state, that the assigned partitions can be created and
// can elect leaders. The arguments are those of [metadata.ValidateAssignments].
func (d *Local) ValidateAssignments(t *metav1.Topic, partitionCount uint32, all Assignments) error {
	meta := d.deps.Backend.Table().Meta
	if err := meta.ValidateAssignments(t, partitionCount, toMetadataAssignments(all)); err != nil {
		return err
	}

	isUp := func(node uint64) bool { return d.deps.Alive(raftcore.NodeID(node)) }
	for i, a := range all {
		down := slices.DeleteFunc(slices.Clone(a.GetNodes()), isUp)
		if 2*len(down) >= len(a.GetNodes()) {
			return reason.InvalidField(metadata.AssignmentsField,
				"cannot assign partition %d to nodes %v: electing a leader needs a majority, but nodes %v are down",
				len(t.GetPartitions())+i, a.GetNodes(), down)
		}
	}

	return nil
}
