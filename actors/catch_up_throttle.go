package actors

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// catchUpWaitElectionTimeouts is how long a follower waits for room before it accepts one more
// append anyway. The wait must end, because the next entries may be the ones that free space.
const catchUpWaitElectionTimeouts = 3

// catchUpThrottle slows down a follower that replays the compaction passes which it has missed.
//
// The cleaner writes packs no faster than the running replicas can free the replaced data. A
// follower that returns gets all those packs at network speed, which could fill its disk.
type catchUpThrottle struct {
	reservation snapshotReservation // covers the accepted packs until they are on the disk
	waitTicks   int                 // remaining time of the current wait
}

// admit reports whether the follower may store the entries of a MsgApp now.
func (t *catchUpThrottle) admit(
	m *raftpb.Message, space *Space, electionTicks int, isNeededForQuorum func() bool,
) bool {
	bytes := committedPackBytes(m)
	if bytes == 0 {
		return true
	}

	_, total := space.Bytes()
	if total == 0 {
		return true
	}

	// Leave a margin, because the journal must copy live data before it can free a segment.
	thresholds := diskspace.ThresholdsFor(total)
	margin := (thresholds.Resume - thresholds.Low) / 2
	switch room := space.BytesUntilNextLevel(); {
	case room >= bytes+margin:
	case isNeededForQuorum():
		if room < bytes && t.waitTicks > 0 {
			return false
		}
	case t.waitTicks > 0 || !space.allowAppendWithoutRoom():
		return false
	}

	t.waitTicks = catchUpWaitElectionTimeouts * electionTicks
	t.reservation.space = space
	t.reservation.grow(bytes)
	return true
}

// advanceTicks ends the reservation, unless the disk has yet to store the packs.
func (t *catchUpThrottle) advanceTicks(ticks int, diskIsWaiting bool) {
	if ticks == 0 || diskIsWaiting {
		return
	}

	t.waitTicks = max(0, t.waitTicks-ticks)
	t.endReservation()
}

func (t *catchUpThrottle) hasReservation() bool { return t.reservation.unwrittenBytes > 0 }

func (t *catchUpThrottle) endReservation() {
	if t.hasReservation() {
		t.reservation.recordStored(t.reservation.unwrittenBytes)
	}
}

// isNeededForQuorum reports whether the voters on the other running nodes are no majority.
func (m *sharedState) isNeededForQuorum() bool {
	voters := m.cfg.Status.Load().Voters
	running := 0
	for _, n := range voters {
		if n != m.cfg.Node && (m.cfg.Gone == nil || !m.cfg.Gone(n)) {
			running++
		}
	}
	return 2*running <= len(voters)
}

// committedPackBytes returns the size of the compaction commands in m that a majority already has.
func committedPackBytes(m *raftpb.Message) (bytes uint64) {
	for _, e := range m.GetEntries() {
		if e.GetIndex() > m.GetCommit() {
			break
		}

		// Empty entries and membership changes do not decode, and hold no pack.
		entry, err := raftcore.DecodeEntry(e.GetData())
		if err == nil && len(entry.Payloads) == 1 &&
			partition.DecodeCommand(entry.Payloads[0], entry.Version).Kind == partition.KindReplacement {
			bytes += uint64(len(e.GetData()))
		}
	}
	return bytes
}
