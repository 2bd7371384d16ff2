package node

import (
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
)

// shortRetentionMax is the retention time up to which a topic's records are not sealed. They are seldom
// read from the disk, and would be deleted soon after the copy.
const shortRetentionMax = 30 * time.Minute

func (n *Node) sealingOptions() *disk.SealingOptions {
	return &disk.SealingOptions{
		After: n.cfg.SealAfter,
		// Until the actors run, the setting is unknown.
		IsPaused: func() bool { return !n.actorsStarted.Load() || n.core.Table().Meta.IsSealingPaused() },
		Skips: func(g raftcore.GroupID) bool {
			// The metadata and the coordinators keep short logs, and nobody replays them.
			meta := n.core.Table().Meta
			topic, _, _ := meta.Partition(g)
			millis := topic.GetConfig().GetRetentionMs()
			return g == raftcore.MetadataGroup || topic != nil && topic == meta.Coordinators() ||
				millis > 0 && millis <= shortRetentionMax.Milliseconds()
		},
		HasOtherReplica: func(id raftcore.GroupID) bool {
			if !n.actorsStarted.Load() {
				return false
			}

			g, ok := n.core.Table().Meta.Group(id)
			return ok && len(g.Current) > 1 && (!g.Moving || len(g.Open.Voters) > 1)
		},
	}
}

// sealingStatus returns nil for an in-memory store.
func (n *Node) sealingStatus() *multiraftv1.SealingStatus {
	kv, ok := n.kv.(disk.SealingReporter)
	if !ok {
		return nil
	}

	s := kv.SealingStatus()
	status := &multiraftv1.SealingStatus{
		Paused:           n.core.Table().Meta.IsSealingPaused(),
		Files:            uint64(s.Files),
		SealedBytes:      uint64(s.LiveBytes),
		BacklogBytes:     uint64(s.BacklogBytes),
		Converting:       s.IsConverting,
		UnconvertedBytes: uint64(s.UnconvertedBytes),
	}
	if s.Err != nil {
		status.Error = s.Err.Error()
	}
	return status
}

// sealingGauge builds a gauge that has no series for an in-memory store.
func sealingGauge(value func(disk.SealingStatus) int64) func(*scrapeSnapshot, emitSeriesFunc) {
	return func(s *scrapeSnapshot, f emitSeriesFunc) {
		if kv, ok := s.nodeMetrics.kv.(disk.SealingReporter); ok {
			f(float64(value(kv.SealingStatus())))
		}
	}
}
