package actors

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

func TestCatchUpWaitsForDiskSpace(t *testing.T) {
	const electionTicks, total, low = 10, 64_000, 16_000
	newAppend := func(prefix string, commit uint64) *raftpb.Message {
		e := raftcore.Entry{Payloads: [][]byte{append([]byte(prefix), make([]byte, 1000)...)}}
		return &raftpb.Message{
			Commit:  &commit,
			Entries: []*raftpb.Entry{{Index: new(uint64(5)), Data: e.AppendTo(nil)}},
		}
	}

	missedPack := newAppend("mrreplace-records", 5)

	var space Space
	var isNeeded bool
	var throttle catchUpThrottle
	wantAdmitted := func(situation string, m *raftpb.Message, want int) {
		t.Helper()
		got := 0
		for got < 10 && throttle.admit(m, &space, electionTicks, func() bool { return isNeeded }) {
			got++
		}
		if got != want {
			t.Errorf("%s: admitted %d of 10 appends, want %d", situation, got, want)
		}
	}

	space.Update(low+5500, total) // the margin is 2,000 bytes
	wantAdmitted("room for three packs", missedPack, 3)
	wantAdmitted("uncommitted pack", newAppend("mrreplace-records", 4), 10)
	wantAdmitted("client records", newAppend("", 5), 10)

	throttle.advanceTicks(100*electionTicks, true)
	space.Update(low+5500, total)
	wantAdmitted("packs not stored yet", missedPack, 0)

	throttle.advanceTicks(1, false)
	space.Update(low+5500, total)
	wantAdmitted("space freed", missedPack, 3)

	throttle.advanceTicks(catchUpWaitElectionTimeouts*electionTicks, false)
	space.Update(low, total)
	wantAdmitted("no room soon after the start", missedPack, 0)

	for range measurementsPerAppendWithoutRoom {
		space.Update(low, total)
	}

	wantAdmitted("no room after the wait", missedPack, 1)

	throttle.endReservation()
	throttle = catchUpThrottle{}
	space.Update(low, total)
	wantAdmitted("another replica on the same node", missedPack, 0)

	isNeeded = true
	space.Update(low+5500, total)
	wantAdmitted("needed for the quorum", missedPack, 5)
}
