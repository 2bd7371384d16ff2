package actors

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
)

// catchUpSender replicates the entries that have left the leader's entry cache.
//
// When Raft asks for such entries, raftStorage returns none, and Raft sends an empty append. That is
// enough to find where the two logs match. catchUpSender then reads the entries in the background,
// and makes Raft ask again. They count against the peer's CatchUpBudget until the follower has
// acknowledged them.
type catchUpSender struct {
	*sharedState
	storage           *raftStorage
	membershipChanger *membershipChanger

	followers []*laggingFollower
	flows     []raftcore.Flow // reused buffer
	// storedEnd is the end of the latest uncached range that Raft asked for, or 0 if no follower lags.
	// Earlier entries are in the store, and cannot change during this term.
	storedEnd raftcore.Index
	// offered holds loaded entries while Raft is made to send them.
	offered store.LoadedEntries
	// emptyAppends lists the empty appends to lagging followers since the last tick.
	emptyAppends []emptyAppend
}

type emptyAppend struct{ to, index uint64 }

// laggingFollower is the catch-up state of one follower in one term.
type laggingFollower struct {
	id            raftcore.ReplicaID
	load          *entryLoad   // not sent yet
	unacked       []*entryLoad // sent, oldest first
	previousBytes int
	isUrgent      bool // a quorum was waiting when the latest load started
	isNearEnd     bool // the latest load reached the end of its range
	// After lost entries, the follower gets one load per tick until it acknowledges one. A follower
	// with a full disk would otherwise have the same entries read at full speed.
	isBackingOff, waitsForTick bool

	// The lag, in entries, is checked once per election timeout.
	ticksSinceLagCheck int
	lowestLag          raftcore.Index
	isLagGrowing       bool
}

// takeEntries returns the prefix of the uncached entries [lo, hi) that is ready to be sent.
func (c *catchUpSender) takeEntries(lo, hi, maxSize uint64) []*raftpb.Entry {
	c.storedEnd = raftcore.Index(hi)
	return c.offered.Take(lo, hi, maxSize)
}

// advance sends the loaded entries and starts further loads. Raft must have no output pending.
// advance reports whether Raft may have new output.
func (c *catchUpSender) advance() (hasSent bool) {
	if c.storedEnd == 0 {
		return false
	}

	c.flows = c.raftCore.AppendFlows(c.flows[:0])
	for _, flow := range c.flows {
		if c.follower(flow.Replica) == nil && flow.IsOpen && c.needsLoad(flow) {
			c.followers = append(c.followers, &laggingFollower{id: flow.Replica, lowestLag: c.lagOf(flow)})
		}
	}

	for _, f := range c.followers {
		flow := c.flowOf(f)
		f.releaseFinishedLoads(flow)
		if f.load != nil && !f.isUrgent && c.isQuorumWaiting() && f.load.releaseIfWaiting() {
			f.load = nil
		}

		if f.load != nil && f.load.isDone && !flow.IsPaused {
			flow.Next = c.sendLoad(f)
			hasSent = true
		}
		if f.load == nil && flow.IsOpen && !flow.IsPaused && !f.waitsForTick && c.needsLoad(flow) {
			c.startLoad(f, flow)
		}
	}

	c.followers = slices.DeleteFunc(c.followers, func(f *laggingFollower) bool {
		return f.load == nil && len(f.unacked) == 0 && !f.waitsForTick
	})
	if len(c.followers) == 0 {
		c.storedEnd = 0
	}
	return hasSent
}

func (c *catchUpSender) follower(id raftcore.ReplicaID) *laggingFollower {
	if i := slices.IndexFunc(c.followers, func(f *laggingFollower) bool { return f.id == id }); i >= 0 {
		return c.followers[i]
	}
	return nil
}

// flowOf returns a closed flow for a follower that is no longer a member.
func (c *catchUpSender) flowOf(f *laggingFollower) raftcore.Flow {
	if i := slices.IndexFunc(c.flows, func(flow raftcore.Flow) bool { return flow.Replica == f.id }); i >= 0 {
		return c.flows[i]
	}
	return raftcore.Flow{}
}

func (c *catchUpSender) lagOf(flow raftcore.Flow) raftcore.Index {
	return c.raftCore.Status().LastIndex - flow.Match
}

func (c *catchUpSender) isTruncated(i raftcore.Index) bool {
	return i <= c.log.AppliedState().LastTruncated.Index
}

func (c *catchUpSender) needsLoad(flow raftcore.Flow) bool {
	return !c.isTruncated(flow.Next) && flow.Next < min(c.storedEnd, c.log.FirstCachedIndex())
}

func (c *catchUpSender) startLoad(f *laggingFollower, flow raftcore.Flow) {
	if f.ticksSinceLagCheck >= c.cfg.ElectionTicks {
		f.ticksSinceLagCheck = 0
		f.isLagGrowing = c.lagOf(flow) > f.lowestLag
		f.lowestLag = min(f.lowestLag, c.lagOf(flow))
	}

	priority := diskbudget.Normal
	f.isUrgent = c.isQuorumWaiting()
	if f.isUrgent {
		priority = diskbudget.Urgent
	}

	window := catchUpWindowID{c.nodeOf(f.id), f.isUrgent || f.isLagGrowing && !f.isBackingOff}
	f.load = c.loadEntries(flow.Next, c.storedEnd, window, priority, f.previousBytes)
	f.waitsForTick = f.isBackingOff
}

// isQuorumWaiting reports whether new entries cannot commit until a follower has caught up.
func (c *catchUpSender) isQuorumWaiting() bool {
	conf := c.appliedState.ConfState
	for _, voters := range [][]uint64{conf.GetVoters(), conf.GetVotersOutgoing()} {
		unavailable := 0
		for _, flow := range c.flows {
			if slices.Contains(voters, uint64(flow.Replica)) && (!flow.IsOpen || c.follower(flow.Replica) != nil) {
				unavailable++
			}
		}

		if unavailable > 0 && 2*unavailable >= len(voters) {
			return true
		}
	}
	return false
}

// sendLoad passes the follower's finished load to Raft, and returns the next index to send.
func (c *catchUpSender) sendLoad(f *laggingFollower) raftcore.Index {
	load := f.load
	f.load = nil
	f.unacked = append(f.unacked, load)
	c.offered, load.entries = load.entries, nil

	switch {
	case c.isTruncated(load.lo): // Raft sends a snapshot instead
		c.offered = nil
	case len(c.offered) == 0:
		c.storage.onCatchUpReadFailed(load.lo, load.err)
		f.waitsForTick = true
	}

	end := load.lo + raftcore.Index(len(c.offered))
	f.previousBytes = c.offered.Bytes()
	f.isNearEnd = end == load.hi
	c.log.RecordTerms(c.offered)

	// Raft takes nothing more once its own window for the follower is full.
	for before := 0; len(c.offered) > 0 && len(c.offered) != before; {
		before = len(c.offered)
		if err := c.raftCore.SendAppend(f.id); err != nil {
			panic(err) // unreachable: only a leader has an open flow
		}
	}

	load.hi = end - raftcore.Index(len(c.offered))
	c.offered = nil
	return load.hi
}

// releaseFinishedLoads releases the loads that are acknowledged, lost or no longer needed.
func (f *laggingFollower) releaseFinishedLoads(flow raftcore.Flow) {
	f.unacked = slices.DeleteFunc(f.unacked, func(load *entryLoad) bool {
		switch {
		case flow.Match+1 >= load.hi:
			f.isBackingOff = false
		case !flow.IsOpen || flow.Next < load.hi:
			f.isBackingOff = true
			f.waitsForTick = true
		default:
			return false
		}

		load.release()
		return true
	})

	if f.load != nil && (!flow.IsOpen || flow.Next != f.load.lo) {
		f.load.release()
		f.load = nil
	}
}

// isRepeatedEmptyAppend reports whether m only repeats an append that a lagging follower was sent
// since the last tick. Raft produces one for every proposal while it cannot get the entries.
func (c *catchUpSender) isRepeatedEmptyAppend(m *raftpb.Message) bool {
	if m.GetType() != raftpb.MsgApp || len(m.GetEntries()) > 0 || raftcore.Index(m.GetIndex())+1 >= c.storedEnd {
		return false
	}

	sent := emptyAppend{m.GetTo(), m.GetIndex()}
	if slices.Contains(c.emptyAppends, sent) {
		return true
	}
	c.emptyAppends = append(c.emptyAppends, sent)
	return false
}

// highestIndexToEvict returns the highest index that can be evicted from the entry cache. Entries
// stay until they are applied, and on a leader until the members on live nodes have stored them. They
// do not stay for a follower that is far behind, because it would get them all in one burst.
func (c *catchUpSender) highestIndexToEvict() raftcore.Index {
	held := c.raftCore.Status().Applied
	for i := range c.membershipChanger.memberProgress {
		p := &c.membershipChanger.memberProgress[i]
		if f := c.follower(p.Replica); (f == nil || f.isNearEnd) && !c.membershipChanger.isMemberDown(p) {
			held = min(held, p.Match)
		}
	}
	return held
}

func (c *catchUpSender) advanceTicks(ticks int) {
	if ticks == 0 {
		return
	}

	c.emptyAppends = c.emptyAppends[:0]
	for _, f := range c.followers {
		f.waitsForTick = false
		f.ticksSinceLagCheck += ticks
	}
}

func (c *catchUpSender) hasPendingWork() bool { return len(c.followers) > 0 }

func (c *catchUpSender) onLeadershipChanged() {
	for _, f := range c.followers {
		f.releaseFinishedLoads(raftcore.Flow{})
	}

	c.followers = nil
	c.emptyAppends = nil
	c.storedEnd = 0
}

func (c *catchUpSender) shutdown() { c.onLeadershipChanged() }
