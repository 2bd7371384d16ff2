package dispatch

import (
	"cmp"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/cleaner"
	"github.com/multiraftd/multiraftd/raftcore"
)

// sendToLogCleaner passes a leader's compaction job to the node's cleaner. Many nodes never
// compact, so the cleaner is spawned on first use.
func (r *routerState) sendToLogCleaner(ctx actor.Context, job *actors.CompactionJob) {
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
// space. While some node's disk is full, a voter that is down does not count toward that majority.
//
// The function runs in the log cleaner's goroutine, so it reads only the immutable state that the
// Router publishes.
func (r *routerState) hasDiskSpaceForCompaction(voters []raftcore.NodeID) bool {
	unusable := slices.Clone(r.cfg.Tables.Load().Full)
	for _, n := range voters {
		// Treat a voter that is down as having no space, but only if some disk is full. If no disk
		// is full, only down voters could cost the majority, and Raft then makes the leader step
		// down anyway.
		if len(unusable) > 0 && n != r.cfg.Replica.Node && r.isPresumedDown(n) {
			unusable = append(unusable, n)
		}
	}
	return r.cfg.Replica.Space.Level() == actors.DiskSpaceEnough && quorumHasSpace(unusable, voters)
}
