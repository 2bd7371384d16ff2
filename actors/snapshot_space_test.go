package actors

import (
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store"
)

// spacePinningView is a fake store view. If pinsSpace is set, it reports that it keeps deleted data
// from being freed.
type spacePinningView struct {
	store.View
	pinsSpace bool
}

func (v *spacePinningView) RetainsDiskSpace() bool { return v.pinsSpace }

func TestSnapshotRestartsToFreePinnedSpace(t *testing.T) {
	g := newGroupNeedingSnapshot(t, 400<<10)
	c := g.awaitSnapshot()
	c.sendNextChunk()
	view := &spacePinningView{View: c.source.storeView}
	c.source.storeView, c.source.diskSpace = view, &Space{}
	for _, step := range []struct {
		level SpaceLevel
		keeps bool
		want  error
	}{{SpaceLow, true, nil}, {SpaceShort, false, nil}, {SpaceShort, true, ErrNoSpace}} {
		c.source.diskSpace.Set(step.level)
		view.pinsSpace = step.keeps
		if a := c.sendNextChunk(); !errors.Is(a.Err, step.want) {
			t.Fatalf("%+v: %+v", step, a)
		}
	}
	c.endTransfer(UnaryResponse{Err: ErrNoSpace})
	if resp := g.awaitSnapshot().sendRemainingChunks(); !resp.GetSuccess() {
		t.Fatalf("%v", resp)
	}
	g.wantCaughtUp(3)
}
