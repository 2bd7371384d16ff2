package admin

import (
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/internal/request"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Assignments lists the nodes of each new partition. If it is empty, the cluster chooses the nodes.
type Assignments = []*multiraftv1.ReplicaAssignment

// checkAssignmentsSupported rejects assignments unless cluster version v allows them.
func (s *TopicAdmin) checkAssignmentsSupported(all Assignments, v raftcore.Version) error {
	if len(all) == 0 || v.Has(raftcore.FeatureReplicaAssignment) {
		return nil
	}

	return request.NeedsUpgrade(s.deps.Backend, "a replica assignment", raftcore.FeatureReplicaAssignment)
}

// checkAssignmentsBeforeForwarding bounds the size of the assignments. It also requires every
// node's build to support them, because a metadata leader on an older build would ignore them.
func (s *TopicAdmin) checkAssignmentsBeforeForwarding(all Assignments) error {
	isTooLong := func(a *multiraftv1.ReplicaAssignment) bool { return len(a.GetNodes()) > metadata.ReplicasMax }
	if len(all) > metadata.PartitionsMax || slices.ContainsFunc(all, isTooLong) {
		return reason.InvalidField(metadata.AssignmentsField,
			"a replica assignment can list at most %d partitions with %d nodes each",
			metadata.PartitionsMax, metadata.ReplicasMax)
	}

	known, _ := s.deps.Backend.Table().Meta.KnownByAll()
	return s.checkAssignmentsSupported(all, known)
}

func toMetadataAssignments(all Assignments) (converted []*metav1.ReplicaAssignment) {
	for _, a := range all {
		converted = append(converted, &metav1.ReplicaAssignment{Nodes: a.GetNodes()})
	}
	return converted
}

// ValidateAssignments checks, from local state, that the assigned partitions can be created and
// can elect leaders. The arguments are those of [metadata.ValidateAssignments].
func (d *Direct) ValidateAssignments(t *metav1.Topic, partitionCount uint32, all Assignments) error {
	meta := d.deps.Backend.Table().Meta
	err := d.admin.Topics.checkAssignmentsSupported(all, max(d.deps.Backend.Version(), meta.Version()))
	if err != nil {
		return err
	}

	err = meta.ValidateAssignments(t, partitionCount, toMetadataAssignments(all))
	if err != nil {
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
