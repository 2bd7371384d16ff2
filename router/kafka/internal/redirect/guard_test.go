package redirect

import (
	"testing"
	"time"
)

var start = time.Unix(1_700_000_000, 0)

func TestGuardPausesLongerAfterEachFailure(t *testing.T) {
	g, now := &Guard{Budget: new(Budget)}, start
	for _, pause := range []time.Duration{15 * time.Second, time.Minute, 4 * time.Minute, 5 * time.Minute, 5 * time.Minute} {
		if !g.AllowRedirectToFollower(1, 7, now) {
			t.Fatalf("no redirect before the pause of %v", pause)
		}
		if g.AllowRedirectToFollower(1, 7, now) || g.AllowRedirectToFollower(1, 8, now.Add(pause-1)) {
			t.Fatalf("a redirect during the pause of %v", pause)
		}
		now = now.Add(pause)
	}
	// Progress on the follower resets the pause.
	if !g.AllowRedirectToFollower(1, 9, now) || !g.AllowRedirectToFollower(1, 10, now) || g.AllowRedirectToFollower(1, 10, now) || !g.AllowRedirectToFollower(1, 10, now.Add(redirectPauseMin)) {
		t.Error("the pause was not reset")
	}
}

func TestGuardRedirectsIdleConsumerAgain(t *testing.T) {
	g := &Guard{Budget: new(Budget)}
	if !g.AllowRedirectToFollower(1, 7, start) || !g.AllowRedirectToFollower(2, 7, start) || !g.AllowRedirectToFollower(1, 7, start.Add(5*time.Minute)) {
		t.Error("an idle consumer was not redirected")
	}
	if n := g.Budget.entries.Load(); n != 1 {
		t.Errorf("%d entries after one has expired, want 1", n)
	}
}

func TestGuardLimitsRedirectsToLeader(t *testing.T) {
	g := &Guard{Budget: new(Budget)}
	if !g.AllowRedirectToLeader(1, start) || g.AllowRedirectToLeader(1, start.Add(leaderRedirectIntervalMin-1)) || !g.AllowRedirectToLeader(1, start.Add(leaderRedirectIntervalMin)) {
		t.Error("want one redirect per interval")
	}
}

func TestGuardSharesBudget(t *testing.T) {
	b := new(Budget)
	b.entries.Store(trackedRedirectsMax - 1)
	first, second := &Guard{Budget: b}, &Guard{Budget: b}
	if !first.AllowRedirectToFollower(1, 0, start) || second.AllowRedirectToFollower(1, 0, start) || !second.AllowRedirectToLeader(1, start) {
		t.Error("a full budget must stop only the redirects to followers")
	}
	if first.Close(); !second.AllowRedirectToFollower(1, 0, start) {
		t.Error("a closed guard kept its entry")
	}
}
