package kafka

import (
	"context"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker"
)

// checkAheadOfMirror reports whether the fetch offset is above the end of a topic that still
// follows its source, and in that case sets the offsets of r. The copier may yet store that offset,
// so the consumer must wait. OFFSET_OUT_OF_RANGE would make it reset its position.
func checkAheadOfMirror(
	ctx context.Context, topic *metav1.Topic, led *broker.LeaderPartition, r *fetchResult,
) (bool, error) {
	if !metadata.IsFollowing(topic) {
		return false, nil
	}

	b, err := led.Offsets(ctx)
	if err != nil || r.partition.Offset <= int64(b.HighWatermark) {
		return false, err
	}

	r.setOffsetBounds(b.LogStart, b.LastStable, b.HighWatermark)
	return true, nil
}
