package redirect

import (
	"testing"
	"time"
)

var start = time.Unix(1_700_000_000, 0)

func TestGuardPausesLongerAfterEachFailure(t *testing.T) {
	g, now := &Guard{Budget: new(Budget)}, start
	for _, pause := range []time.Duration{15 * time.Second, time.Minute, 4 * time.Minute, 5 * time.Minute, 5 * time.Minute} {
		if !g.AllowToFollower(1, 7, now) {
			t.Fatalf("no redirect before the pause of %v", pause)
		}
		if g.AllowToFollower(1, 7, now) || g.AllowToFollower(1, 8, now.Add(pause-1)) {
			t.Fatalf("a redirect during the pause of %v", pause)
		}
		now = now.Add(pause)
	}
	// Progress on the follower resets the pause.
	if !g.AllowToFollower(1, 9, now) || !g.AllowToFollower(1, 10, now) || g.AllowToFollower(1, 10, now) || !g.AllowToFollower(1, 10, now.Add(pauseMin)) {
		t.Error("the pause was not reset")
	}
}

func TestGuardAllowsRoutineReturn(t *testing.T) {
	g := &Guard{Budget: new(Budget)}
	if !g.AllowToFollower(1, 7, start) || !g.AllowToFollower(2, 7, start) || !g.AllowToFollower(1, 7, start.Add(5*time.Minute)) {
		t.Error("an idle consumer was not redirected")
	}
	if n := g.Budget.entries.Load(); n != 1 {
		t.Errorf("%d entries after one has expired, want 1", n)
	}
}

func TestGuardLimitsRedirectsToLeader(t *testing.T) {
	g := &Guard{Budget: new(Budget)}
	if !g.AllowToLeader(1, start) || g.AllowToLeader(1, start.Add(toLeaderInterval-1)) || !g.AllowToLeader(1, start.Add(toLeaderInterval)) {
		t.Error("want one redirect per interval")
	}
}

func TestGuardSharesBudget(t *testing.T) {
	b := new(Budget)
	b.entries.Store(entriesMax - 1)
	first, second := &Guard{Budget: b}, &Guard{Budget: b}
	if !first.AllowToFollower(1, 0, start) || second.AllowToFollower(1, 0, start) || !second.AllowToLeader(1, start) {
		t.Error("a full budget must stop only the redirects to followers")
	}
	if first.Close(); !second.AllowToFollower(1, 0, start) {
		t.Error("a closed guard kept its entry")
	}
}
