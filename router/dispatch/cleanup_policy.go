package dispatch

import (
	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/compaction"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// RetentionPolicyOf returns the retention limits that are in effect for t.
func RetentionPolicyOf(t *metav1.Topic) partition.Retention {
	if !metadata.CleanupPolicyOf(t.GetConfig()).Delete {
		// As in Kafka, retention limits are stored but ignored unless the cleanup policy includes
		// "delete".
		return partition.Retention{}
	}
	if metadata.IsFollowing(t) {
		// The copier deletes records when the source does. Kafka keeps records beyond its retention
		// limits, and a consumer group may still need them.
		return partition.Retention{}
	}

	r := partition.Retention{Millis: t.GetConfig().GetRetentionMs(), Bytes: t.GetConfig().GetRetentionBytes()}
	if r.Millis > 0 {
		r.UndeletedMillis = t.GetUndeletedMs()
	}
	return r
}

func compactionPolicyOf(t *metav1.Topic) compaction.Policy {
	p := compaction.PolicyOf(t.GetConfig())
	if p.Enabled {
		p.UndeletedMillis = t.GetUndeletedMs()
	}
	return p
}

func cleanupPoliciesOf(t *metav1.Topic) actors.SetRetention {
	return actors.SetRetention{Retention: RetentionPolicyOf(t), Compaction: compactionPolicyOf(t)}
}

// sendRetentionChanges sends a topic's retention and compaction policies to its local replicas, if
// the policies differ from those in the previous metadata. At startup it sends them for every topic
// that has such a policy, because replicas are spawned before the metadata is loaded.
func (b *replicaReconciler) sendRetentionChanges(ctx actor.Context, previous *metadata.State) {
	for _, t := range b.meta.Topics() {
		was, _ := previous.Topic(t.GetTopicId())
		if was == t || cleanupPoliciesOf(was) == cleanupPoliciesOf(t) {
			continue
		}

		policies := cleanupPoliciesOf(t)
		for _, p := range t.GetPartitions() {
			if h, ok := b.replicasByGroup[raftcore.GroupID(p.GetGroupId())]; ok {
				ctx.Send(h.PID, &policies)
			}
		}
	}
}
