package rpcs

import (
	"iter"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/audit"
)

func createTopicActions(_ *metadata.State, r *multiraftv1.CreateTopicRequest) iter.Seq[audit.Action] {
	a := audit.NewAction(audit.CreateTopic, audit.TopicTarget(r.GetName())).WithDetail("partitions", r.GetPartitions()).
		WithDetail("replicas", r.GetReplicas()).
		WithFlag("pinned", len(r.GetAssignments()) > 0).WithFlag("validate_only", r.GetValidateOnly())
	if r.GetAutoCreate() {
		a.Operation = audit.AutoCreateTopic
	}
	if ms := r.GetRetention().GetRetentionMs(); ms != 0 {
		a = a.WithDetail("retention_ms", ms)
	}
	if bytes := r.GetRetention().GetRetentionBytes(); bytes != 0 {
		a = a.WithDetail("retention_bytes", bytes)
	}
	if r.Compacting != nil {
		a = a.WithDetail("compacting", r.GetCompacting())
	}
	if r.GetMirror() != nil {
		a = a.WithDetail("source_cluster", r.GetMirror().GetClusterId())
	}
	return singleAction(withSettings(a, r.GetSettings()))
}

func alterTopicAction(meta *metadata.State, r *multiraftv1.AlterTopicRequest) audit.Action {
	a := actionOn(requestedTopicTarget(meta, r))
	if r.Replicas != nil {
		a = a.WithDetail("replicas", r.GetReplicas())
	}
	if r.RetentionMs != nil {
		a = a.WithDetail("retention_ms", r.GetRetentionMs())
	}
	if r.RetentionBytes != nil {
		a = a.WithDetail("retention_bytes", r.GetRetentionBytes())
	}
	if r.Compacting != nil {
		a = a.WithDetail("compacting", r.GetCompacting())
	}
	if r.GetRestoreState() != 0 {
		a = a.WithDetail("restore_state", r.GetRestoreState().String())
	}
	return withSettings(a, r.GetSettings())
}

func withSettings(a audit.Action, settings []*multiraftv1.TopicSetting) audit.Action {
	for _, s := range settings {
		a = a.WithSetting(s.GetName(), s.Value)
	}
	return a
}

func blockAutoCreateActions(_ *metadata.State, r *multiraftv1.BlockAutoCreateRequest) iter.Seq[audit.Action] {
	return func(yield func(audit.Action) bool) {
		for _, b := range r.GetBlocks() {
			if !yield(audit.NewAction(audit.BlockAutoCreate, audit.TopicTarget(b.GetName()))) {
				return
			}
		}
	}
}

func drainNodeActions(_ *metadata.State, r *multiraftv1.DrainNodeRequest) iter.Seq[audit.Action] {
	if r.GetCancel() {
		return singleAction(audit.NewAction(audit.CancelDrain, audit.NodeTarget(r.GetNodeId())))
	}
	return singleAction(audit.NewAction(audit.DrainNode, audit.NodeTarget(r.GetNodeId())))
}

func movePartitionActions(_ *metadata.State, r *multiraftv1.MovePartitionRequest) iter.Seq[audit.Action] {
	target := requestedPartitionTarget(r)
	if r.GetCancel() {
		return singleAction(audit.NewAction(audit.CancelMove, target))
	}

	// Audit only a request that starts a move. A request with a target ID just reads the
	// progress of an earlier move.
	if r.GetTargetId() != 0 {
		return nil
	}

	nodes := r.GetNodes()[:min(len(r.GetNodes()), metadata.ReplicasMax+1)]
	return singleAction(audit.NewAction(audit.MovePartition, target).WithDetail("nodes", audit.JoinWithCommas(nodes)))
}

func dropCorruptPackActions(_ *metadata.State, r *multiraftv1.DropCorruptPackRequest) iter.Seq[audit.Action] {
	if r.GetDryRun() {
		return nil
	}
	return singleAction(audit.NewAction(audit.DropCorruptPack, requestedPartitionTarget(r)).
		WithDetail("first_offset", r.GetFirstOffset()).WithDetail("last_offset", r.GetLastOffset()))
}
