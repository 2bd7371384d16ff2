package redirect

import (
	"testing"
	"time"
)

var startTime = time.Unix(1_700_000_000, 0)

func TestGuardPausesLongerAfterEachFailure(t *testing.T) {
	g := &Guard{Budget: new(Budget)}
	now := startTime
	for _, pause := range []time.Duration{
		15 * time.Second, time.Minute, 4 * time.Minute, 5 * time.Minute, 5 * time.Minute,
	} {
		if !g.AllowRedirectToFollower(1, 7, now) {
			t.Fatalf("AllowRedirectToFollower() before the %v pause = false, want true", pause)
		}
		if g.AllowRedirectToFollower(1, 7, now) || g.AllowRedirectToFollower(1, 8, now.Add(pause-1)) {
			t.Fatalf("AllowRedirectToFollower() during the %v pause = true, want false", pause)
		}
		now = now.Add(pause)
	}

	// Progress on the follower resets the pause.
	if !g.AllowRedirectToFollower(1, 9, now) || !g.AllowRedirectToFollower(1, 10, now) ||
		g.AllowRedirectToFollower(1, 10, now) || !g.AllowRedirectToFollower(1, 10, now.Add(redirectPauseMin)) {
		t.Errorf("progress on the follower did not reset the redirect pause, want %v", redirectPauseMin)
	}
}

func TestGuardRedirectsIdleConsumerAgain(t *testing.T) {
	g := &Guard{Budget: new(Budget)}
	if !g.AllowRedirectToFollower(1, 7, startTime) || !g.AllowRedirectToFollower(2, 7, startTime) ||
		!g.AllowRedirectToFollower(1, 7, startTime.Add(5*time.Minute)) {
		t.Error("AllowRedirectToFollower() for an idle consumer = false, want true")
	}
	if n := g.Budget.entries.Load(); n != 1 {
		t.Errorf("the budget counts %d redirects after one expired, want 1", n)
	}
}

func TestGuardLimitsRedirectsToLeader(t *testing.T) {
	g := &Guard{Budget: new(Budget)}
	if !g.AllowRedirectToLeader(1, startTime) ||
		g.AllowRedirectToLeader(1, startTime.Add(leaderRedirectIntervalMin-1)) ||
		!g.AllowRedirectToLeader(1, startTime.Add(leaderRedirectIntervalMin)) {
		t.Errorf("AllowRedirectToLeader() allowed too few or too many redirects, want one per %v",
			leaderRedirectIntervalMin)
	}
}

func TestGuardsShareRedirectMemoryLimit(t *testing.T) {
	b := new(Budget)
	b.entries.Store(trackedRedirectsMax - 1)
	first := &Guard{Budget: b}
	second := &Guard{Budget: b}
	if !first.AllowRedirectToFollower(1, 0, startTime) || second.AllowRedirectToFollower(1, 0, startTime) ||
		!second.AllowRedirectToLeader(1, startTime) {
		t.Error(
			"a budget with one free entry allowed the wrong redirects, want one to a follower, then only to the leader")
	}

	first.Close()
	if !second.AllowRedirectToFollower(1, 0, startTime) {
		t.Error("AllowRedirectToFollower() after another guard's Close() freed the budget = false, want true")
	}
}
