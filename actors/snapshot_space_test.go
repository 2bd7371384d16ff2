package actors

import (
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store"
)

// spaceRetainingView is a fake store view. If retainsSpace is set, it reports that it keeps deleted
// data from being freed.
type spaceRetainingView struct {
	store.View
	retainsSpace bool
}

func (v *spaceRetainingView) RetainsDiskSpace() bool { return v.retainsSpace }

func TestSnapshotRestartsToFreeDiskSpace(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 400<<10)
	c := g.awaitSnapshot()
	c.sendNextChunk()
	view := &spaceRetainingView{View: c.source.storeView}
	c.source.storeView = view
	c.source.diskSpace = &Space{}

	for _, step := range []struct {
		level SpaceLevel
		keeps bool
		want  error
	}{{DiskSpaceLow, true, nil}, {DiskSpaceCritical, false, nil}, {DiskSpaceCritical, true, ErrNoSpace}} {
		c.source.diskSpace.Set(step.level)
		view.retainsSpace = step.keeps
		if a := c.sendNextChunk(); !errors.Is(a.Err, step.want) {
			t.Fatalf("snapshot chunk at space level %v (view retains space: %t) = %+v, want error %v",
				step.level, step.keeps, a, step.want)
		}
	}

	c.endTransfer(RaftRPCResponse{Err: ErrNoSpace})
	if resp := g.awaitSnapshot().sendRemainingChunks(); !resp.GetSuccess() {
		t.Fatalf("snapshot retry after ErrNoSpace = %v, want success", resp)
	}
	g.wantCaughtUp(3)
}
