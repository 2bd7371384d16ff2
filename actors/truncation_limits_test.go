package actors

import (
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestSnapshotInFlightLimitsTruncation(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 400<<10)
	c := g.awaitSnapshot()
	c.sendNextChunk()
	at := c.baseRequest.GetLastIncludedIndex()
	g.propose(makePayloads("meanwhile", 40, 0)...)

	v, err := g.nodes[1].kv.View()
	if err != nil {
		t.Fatal(err)
	}

	s, err := store.OpenSnapshot(v, testGroupID)
	if err != nil || uint64(s.State.LastTruncated.Index) > at {
		t.Fatalf("OpenSnapshot() = log truncated to %d, %v, want at most index %d of the snapshot in flight",
			s.State.LastTruncated.Index, err, at)
	}
	if resp := c.sendRemainingChunks(); !resp.GetSuccess() {
		t.Fatalf("snapshot with concurrent appends = %v, want success", resp)
	}

	g.wantCaughtUp(3)
	if n := len(g.snapshotStreams); n != 1 {
		t.Fatalf("leader started %d snapshots, want 1", n)
	}
	if err := v.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestTruncationKeepsConfiguredEntries(t *testing.T) {
	for _, row := range []struct {
		keep LogRetention
		n    int
		data int
		want int
	}{
		{LogRetention{Entries: 8, Bytes: 1 << 20}, 100, 10, 8},
		// Only 9 entries fit in 10,000 bytes, as an entry is larger than its 1,000-byte payload.
		{LogRetention{Entries: 1000, Bytes: 10_000}, 100, 1000, 9},
	} {
		g := newTestRaftGroup(t, row.keep)
		g.propose(makePayloads("x", row.n, row.data)...)
		for id, m := range g.nodes {
			v, err := m.kv.View()
			if err != nil {
				t.Fatal(err)
			}

			s, err := store.OpenSnapshot(v, testGroupID)
			if err != nil {
				t.Fatal(err)
			}

			kept := int(s.State.AppliedIndex - s.State.LastTruncated.Index)
			if kept < row.want || kept > row.want+row.want/4+1 {
				t.Errorf("with limits %+v, node %d keeps %d entries, want %d to %d",
					row.keep, id, kept, row.want, row.want+row.want/4+1)
			}
			if err := v.Close(); err != nil {
				t.Fatal(err)
			}
		}

		g.nodes[2].crash()
		g.propose(makePayloads("y", row.n, row.data)...)
	}
}

// A coordinator keeps a short Raft log unless its snapshot would be large or a member lags.
func TestCoordinatorLogLength(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	const commits = coordinatorLogEntriesMin * 4 / 3

	for _, row := range []struct {
		offsets       int
		isMemberDown  bool
		wantTruncated bool
	}{
		{offsets: 1, wantTruncated: true},
		{offsets: commits},
		{offsets: 1, isMemberDown: true},
	} {
		r := newCoordinatorFixture(t)
		r.electAsLeader()

		got := &replyRecorder{}
		for i := range commits {
			req := got.offsetCommitRequest()
			req.Request.(*coordinator.OffsetCommitRequest).Offsets[0].TopicId = uint64(1 + i%row.offsets)
			r.queueForReplica(req)
			if row.isMemberDown {
				r.tickWithFollowerAcks(1)
			} else {
				r.tickAndAckAll(1)
			}
		}

		if err := errors.Join(got.errs...); err != nil || len(got.errs) != commits {
			t.Fatalf("offset commits = %d responses, %v, want %d successes", len(got.errs), err, commits)
		}

		st := r.status()
		kept := int(st.Last - st.FirstIndex + 1)
		if kept < coordinatorLogEntriesMin || (kept < commits) != row.wantTruncated {
			t.Errorf("%+v: the log keeps %d entries after %d commits, want at least %d and truncated = %v",
				row, kept, commits, coordinatorLogEntriesMin, row.wantTruncated)
		}
	}
}
