package dispatch

import (
	"cmp"
	"math"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/actors/cleaner"
	"github.com/multiraftd/multiraftd/raftcore"
)

// sendToLogCleaner passes a leader's compaction job to the node's cleaner. Many nodes never
// compact, so the cleaner is spawned on first use.
func (r *routerState) sendToLogCleaner(ctx actor.Context, job *actors.CompactionJob) {
	if r.logCleaner == nil {
		cfg := cleaner.Config{
			Log:            r.cfg.Replica.Log,
			Space:          r.cfg.Replica.Space,
			DiskRoom:       r.compactionRoom,
			Limits:         r.cfg.Cleaner,
			TicksPerMinute: cmp.Or(r.cfg.Replica.MinuteTicks, actors.TicksPerMinuteDefault),
			Counters:       &r.cfg.Replica.Counters.Compaction,
			Logger:         r.cfg.Replica.Logger,
		}
		r.logCleaner = ctx.SpawnPrefix(cleaner.Props(cfg, r.cfg.Props...), "cleaner")
	}
	ctx.Send(r.logCleaner, job)
}

// compactionRoom returns the least room for compaction on any running member of a partition (see
// actors.Space.CompactionRoom). A member that is full and reports no room is ignored: its disk is
// critically full and it rejects packs. The result is 0 if that applies to this node, or leaves no
// majority.
//
// The function runs in the log cleaner and in replicas, so it reads only the immutable state that the
// Router publishes.
func (r *routerState) compactionRoom(leader *actors.PublishedStatus) int64 {
	room, measured := r.cfg.Replica.Space.CompactionRoom()
	if !measured && r.cfg.Replica.Space.Level() == actors.DiskSpaceEnough {
		room = math.MaxInt64
	}

	status := leader.Load()
	var full, down []raftcore.NodeID
	for _, n := range slices.Concat(status.Voters, status.Learners) {
		peerRoom, reported := r.cfg.Tables.Liveness().compactionRoomOf(n)
		switch {
		case n == r.cfg.Replica.Node:
		case r.isPresumedDown(n):
			down = append(down, n)
		case reported:
			room = min(room, peerRoom)
		case slices.Contains(r.cfg.Tables.Load().Full, n):
			full = append(full, n)
		}
	}

	// If the voters that are down cost the majority by themselves, the leader steps down anyway.
	if len(full) > 0 && !quorumHasSpace(slices.Concat(full, down), status.Voters) {
		return 0
	}
	return int64(room)
}

// compactionRoomOf returns the room for compaction in the latest heartbeat of node n.
func (l *Liveness) compactionRoomOf(n raftcore.NodeID) (bytes uint64, reported bool) {
	if l != nil {
		bytes, reported = l.compactionRoomByNode[n]
	}
	return bytes, reported
}
