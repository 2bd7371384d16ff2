package dispatch

import (
	"cmp"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/cleaner"
	"github.com/multiraftd/multiraftd/raftcore"
)

// sendToCleaner passes a leader's compaction job to the node's cleaner. Many nodes never compact,
// so the cleaner is spawned on first use.
func (r *routerState) sendToCleaner(ctx actor.Context, job *actors.CompactionJob) {
	if r.logCleaner == nil {
		cfg := cleaner.Config{
			Log: r.cfg.Replica.Log, HasDiskSpace: r.hasDiskSpaceForCompaction, Limits: r.cfg.Cleaner, TicksPerMinute: cmp.Or(r.cfg.Replica.MinuteTicks, actors.TicksPerMinuteDefault),
			Counters: &r.cfg.Replica.Counters.Compaction, Logger: r.cfg.Replica.Logger,
		}
		r.logCleaner = ctx.SpawnPrefix(cleaner.Props(cfg, r.cfg.Props...), "cleaner")
	}
	ctx.Send(r.logCleaner, job)
}

// hasDiskSpaceForCompaction reports whether this node and a majority of the voters have free disk
// space. If any node's disk is full, voters that are down count as having no space. It runs in the
// cleaner's goroutine, so it reads only published state.
func (r *routerState) hasDiskSpaceForCompaction(voters []raftcore.NodeID) bool {
	unusable := slices.Clone(r.cfg.Tables.Load().Full)
	for _, n := range voters {
		// Count a voter that is down only if some disk is full. Otherwise no check is needed,
		// because Raft makes the leader step down if too many voters are down.
		if len(unusable) > 0 && n != r.cfg.Replica.Node && r.isPresumedDown(n) {
			unusable = append(unusable, n)
		}
	}
	return r.cfg.Replica.Space.Level() == actors.SpaceEnough && quorumHasSpace(unusable, voters)
}
