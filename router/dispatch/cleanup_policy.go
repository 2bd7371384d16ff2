package dispatch

import (
	"math"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/compaction"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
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
	r = r.WithPauseAfter(t.GetUndeletedMs())
	if t.GetRestore().GetFinished() {
		return r.WithPauseAfter(t.GetRestore().GetTimeMs())
	}
	return r.WithPauseForRestore(t.GetRestore().GetTimeMs())
}

const (
	// holdMillisMin gives consumers time to move, even if the source's segments are short.
	holdMillisMin = 3600 * 1000
	// holdBytesMax is Kafka's default segment size.
	holdBytesMax = 1 << 30
)

// holdEndOf returns the Unix time until which t keeps the records that its source would have kept,
// or 0 if it has no source.
func holdEndOf(t *metav1.Topic) int64 {
	switch start := t.GetMirror().GetPromotedMs(); {
	case metadata.IsFollowing(t):
		return math.MaxInt64
	case start > 0 && !t.GetMirror().GetHoldEnded():
		return start + max(holdMillisMin, compaction.SourceHeadOf(t.GetConfig()).Millis)
	}
	return 0
}

// cleanupPoliciesOf returns the policies of one partition of t.
func cleanupPoliciesOf(t *metav1.Topic, index int) actors.SetRetention {
	p := actors.SetRetention{Retention: RetentionPolicyOf(t), Compaction: compaction.PolicyOf(t.GetConfig())}
	holdEnd := holdEndOf(t)
	if cut := t.GetMirror().GetCut(); holdEnd > 0 && index < len(cut) && p.Retention != (partition.Retention{}) {
		p.Retention.Hold = partition.Hold{
			UntilMillis: holdEnd,
			Cut:         raftcore.Offset(cut[index]),
			BytesMax:    holdBytesMax,
		}
	}

	p.Tiering = tiering.PolicyOf(t, index)
	p.Retention.DeletesRemote = tiering.DeletesRemote(t.GetConfig())
	if p.Compaction.Enabled {
		p.Compaction.UndeletedMillis = t.GetUndeletedMs()
		if holdEnd > 0 {
			p.Compaction.Source = compaction.SourceHeadOf(t.GetConfig())
			p.Compaction.Source.UntilMillis = holdEnd
		}
	}
	return p
}

// sendRetentionChanges sends a topic's retention and compaction policies to its local replicas, if
// the policies differ from those in the previous metadata. At startup it sends them for every topic
// that has such a policy, because replicas are spawned before the metadata is loaded.
func (b *replicaReconciler) sendRetentionChanges(ctx actor.Context, previous *metadata.State) {
	for was, t := range b.meta.ChangedTopics(previous) {
		if cleanupPoliciesOf(was, 0) == cleanupPoliciesOf(t, 0) {
			continue
		}

		for i, p := range t.GetPartitions() {
			if h, ok := b.replicasByGroup[raftcore.GroupID(p.GetGroupId())]; ok {
				ctx.Send(h.PID, new(cleanupPoliciesOf(t, i)))
			}
		}
	}
}
