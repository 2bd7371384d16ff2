package raftcore

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// slowFollower is a Raft group whose replica 3 responds to heartbeats immediately, but whose
// acknowledgments of entries reach the leader only after delayTicks.
type slowFollower struct {
	*testNetwork
	delayTicks, now int
	acksByTick      map[int][]*raftpb.Message
}

func newSlowFollower(t *testing.T, delayTicks int) *slowFollower {
	return &slowFollower{newNetworkWithLeader(t, 3, 1), delayTicks, 0, map[int][]*raftpb.Message{}}
}

func (f *slowFollower) commit(entries ...[]byte) {
	if err := f.core(1).Propose(entries); err != nil {
		f.t.Fatal(err)
	}

	isPrompt := func(m *raftpb.Message) bool { return m.GetFrom() != 3 || m.GetType() != raftpb.MsgAppResp }
	for busy := true; busy; {
		busy = f.deliverMatchingMessages(isPrompt)
		for _, id := range f.replicaIDs() {
			busy = f.processCoreEffects(id) || busy
			busy = f.completeLogWrites(id) || busy
		}
	}

	due := f.now + f.delayTicks
	f.acksByTick[due] = append(f.acksByTick[due], f.queuedMessages...)
	f.queuedMessages = nil
}

func (f *slowFollower) tick() {
	f.now++
	f.queuedMessages = f.acksByTick[f.now]
	f.deliverMatchingMessages(func(*raftpb.Message) bool { return true })
	f.core(1).Tick()
	f.commit()
}

func (f *slowFollower) wantInSync(want bool) {
	f.t.Helper()
	if p := f.core(1).Progress(); !p[0].InSync || !p[1].InSync || !p[2].Active || p[2].InSync != want {
		f.t.Fatalf("Progress() at tick %d = %+v, want all active, and InSync = %v for replica 3", f.now, p, want)
	}
}

// A steady lag gives a steady result, whatever the number of missing entries.
func TestInSyncDoesNotFlapUnderLoad(t *testing.T) {
	for _, tt := range []struct {
		delayTicks, entriesPerTick int
		want                       bool
	}{
		{electionTicksMin / 2, caughtUpLagEntriesMax, true},
		{electionTicksMin * 3 / 2, 1, false},
	} {
		f := newSlowFollower(t, tt.delayTicks)
		for f.now < 6*electionTicksMin {
			f.commit(make([][]byte, tt.entriesPerTick)...)
			f.tick()
			if f.now > 2*electionTicksMin {
				f.wantInSync(tt.want)
			}
		}

		for range tt.delayTicks {
			f.tick()
		}
		f.wantInSync(true)
	}
}

func TestInSyncLimitsLagInBytes(t *testing.T) {
	f := newSlowFollower(t, 1)
	for _, want := range []bool{true, false} {
		f.core(1).lag.bytesSinceCheck += lagCheckBytesMax - 1
		f.commit([]byte("a"))
		f.wantInSync(want)
	}
}

func TestInSyncExcludesNeedForSnapshot(t *testing.T) {
	f := newSlowFollower(t, 1)
	f.commit([]byte("a"))
	f.wantInSync(true)

	log := f.core(1).cfg.Storage.(*testLog)
	log.lastCompacted = f.core(1).lastApplied
	log.entries = nil
	f.wantInSync(false)
}

// A leader that quiesces between writes does not tick, so no lag check sees the follower's absence.
func TestInSyncAfterAbsenceNeedsAllEntries(t *testing.T) {
	f := newSlowFollower(t, 1)
	f.isolatedReplicas[3] = true
	for range electionTicksMin {
		f.tick()
	}

	f.commit([]byte("a"))

	f.isolatedReplicas[3] = false
	f.tick()
	f.wantInSync(false)

	f.tick()
	f.tick()
	f.wantInSync(true)
}

// A follower that can send but not receive keeps requesting pre-votes.
func TestInSyncIgnoresPreVotes(t *testing.T) {
	f := newSlowFollower(t, 1)
	f.isolatedReplicas[3] = true
	st := f.core(3).Status()
	preVote := &raftpb.Message{
		Type: raftpb.MsgPreVote.Enum(), From: new(uint64(3)), To: new(uint64(1)),
		Term: new(st.Term + 1), LogTerm: new(st.Term), Index: new(uint64(st.LastIndex)),
	}

	for range electionTicksMin {
		f.tick()
		if err := f.core(1).Step(f.core(1).members[3], preVote); err != nil {
			t.Fatal(err)
		}
	}

	if p := f.core(1).Progress(); !p[1].InSync || p[2].InSync {
		t.Errorf("Progress() = %+v, want only replica 3 out of sync", p)
	}
}
