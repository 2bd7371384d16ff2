package redirect

import (
	"testing"
	"time"
)

var startTime = time.Unix(1_700_000_000, 0)

func TestGuardPausesLongerAfterEachFailure(t *testing.T) {
	g, now := &Guard{Budget: new(Budget)}, startTime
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
	if !g.AllowRedirectToFollower(1, 7, startTime) || !g.AllowRedirectToFollower(2, 7, startTime) || !g.AllowRedirectToFollower(1, 7, startTime.Add(5*time.Minute)) {
		t.Error("an idle consumer was not redirected")
	}
	if n := g.Budget.entries.Load(); n != 1 {
		t.Errorf("%d entries after one has expired, want 1", n)
	}
}

func TestGuardLimitsRedirectsToLeader(t *testing.T) {
	g := &Guard{Budget: new(Budget)}
	if !g.AllowRedirectToLeader(1, startTime) || g.AllowRedirectToLeader(1, startTime.Add(leaderRedirectIntervalMin-1)) || !g.AllowRedirectToLeader(1, startTime.Add(leaderRedirectIntervalMin)) {
		t.Error("want one redirect per interval")
	}
}

func TestGuardsShareRedirectMemoryLimit(t *testing.T) {
	b := new(Budget)
	b.entries.Store(trackedRedirectsMax - 1)
	first, second := &Guard{Budget: b}, &Guard{Budget: b}
	if !first.AllowRedirectToFollower(1, 0, startTime) || second.AllowRedirectToFollower(1, 0, startTime) || !second.AllowRedirectToLeader(1, startTime) {
		t.Error("a full budget must stop only the redirects to followers")
	}
	if first.Close(); !second.AllowRedirectToFollower(1, 0, startTime) {
		t.Error("a closed guard kept its entry")
	}
}
