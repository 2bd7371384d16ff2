package cleaner

import (
	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/raftcore/compaction"
)

// Each compaction command frees about as many bytes as it writes, or more. But a node reclaims
// those bytes only some seconds later. The cleaner therefore writes at a rate that is proportional
// to the room on the fullest replica's disk, so that compaction slows down before it fills a disk.
const (
	// roomFillsPerMinuteMax and ticksToFillRoomMin limit the write rate relative to the room. The
	// second limit allows for nodes reporting their room only once per tick.
	roomFillsPerMinuteMax = 8
	ticksToFillRoomMin    = 16
	// A proposal with several commands may take 1/proposalRoomDivisor of the room.
	proposalRoomDivisor = 8
	// roomWaitSecondsMax is how long a pass waits for room before it gives way to other partitions.
	roomWaitSecondsMax = 10
)

// bytesPerTick returns the current limit on the write rate.
func (c *cleaner) bytesPerTick() int64 {
	limit := int64(float64(c.cfg.Limits.currentBytesPerSecond()) * 60 / float64(c.cfg.TicksPerMinute))

	// If there is no room for the bytes that were just written, the pass must not wait for a tiny
	// rate to pay them off. Its next step waits for room instead, and can time out.
	if r := c.currentCompaction; r != nil {
		room := max(c.cfg.DiskRoom(r.Status), c.lastProposalBytes)
		limit = min(limit, room/int64(max(ticksToFillRoomMin, c.cfg.TicksPerMinute/roomFillsPerMinuteMax)))
	}
	return max(1, limit)
}

// commandsThatFit returns the leading commands for which the disks have room. A command without
// records always fits.
func commandsThatFit(commands []compaction.Command, room int64) []compaction.Command {
	bytes := int64(0)
	for i, command := range commands {
		bytes += int64(command.Payload.Size())
		if command.HasRecords && (bytes > room || i > 0 && bytes > room/proposalRoomDivisor) {
			return commands[:i]
		}
	}
	return commands
}

// checkWaitForRoom resumes a pass that waits for disk space, or fails it if it has waited too long.
func (c *cleaner) checkWaitForRoom(ctx actor.Context) {
	r := c.currentCompaction
	if r == nil || r.roomNeeded == 0 {
		return
	}

	r.ticksWaitingForRoom++
	switch {
	case c.cfg.DiskRoom(r.Status) >= r.roomNeeded:
		r.roomNeeded = 0
	case r.ticksWaitingForRoom*60 >= roomWaitSecondsMax*c.cfg.TicksPerMinute:
		c.currentCompaction = nil
		c.failJob(ctx, r.queuedJob, errNoSpace)
	}
}
