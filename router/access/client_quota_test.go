package access

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/internal/accessspec"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func (m *quotaFixture) setLimit(e accessspec.Entity, use Use, limit float64) {
	var limits accessspec.Limits
	limits[use] = limit
	m.applyAccessChange(&metav1.ChangeAccess{ClientQuotas: []*metav1.ClientQuota{metadata.NewClientQuota(e, limits)}})
}

func contextAsClient(t *testing.T, user, clientID string) context.Context {
	return ContextWithCaller(t.Context(), Caller{User: user, ClientID: clientID})
}

// The levels are those of Kafka's documentation, most specific first.
func TestQuotaPrecedenceAndSharing(t *testing.T) {
	levels := []struct {
		user, clientID                        *string
		sharedWithUser, sharedWithOtherClient bool
	}{
		{new("ada"), new("app"), false, false},
		{new("ada"), new(""), false, false},
		{new("ada"), nil, false, true},
		{new(""), new("app"), false, false},
		{new(""), new(""), false, false},
		{new(""), nil, false, true},
		{nil, new("app"), true, false},
		{nil, new(""), true, false},
	}

	for first, want := range levels {
		m := newQuotaFixture(t)
		for i, l := range levels[first:] {
			m.setLimit(accessspec.NewEntity(l.user, l.clientID), Mutations, float64(1+i))
		}

		// Only the first level has a rate of 1, and saves up 11 partitions.
		if wait := m.Count(contextAsClient(t, "ada", "app"), Mutations, 111); wait != 100*time.Second {
			t.Errorf("from level %d on, Count(111) = %v, want 100s", first+1, wait)
		}

		user := m.Owed(contextAsClient(t, "bob", "app"), Mutations) > 0
		client := m.Owed(contextAsClient(t, "ada", "other"), Mutations) > 0
		if user != want.sharedWithUser || client != want.sharedWithOtherClient {
			t.Errorf("level %d throttles another user: %v, and another client ID: %v, want %v and %v",
				first+1, user, client, want.sharedWithUser, want.sharedWithOtherClient)
		}
	}
}

func TestQuotaOfUserPrecedesClientID(t *testing.T) {
	m := newQuotaFixture(t, userWithQuota("exempt", 0, 0), userWithQuota("ada", 1000, 0))
	m.setLimit(accessspec.Entity{HasClientID: true}, Appends, 10)

	for user, want := range map[string]time.Duration{
		"exempt": 0, "ada": 800 * time.Millisecond, "bob": 99_800 * time.Millisecond,
	} {
		if got := m.Count(contextAsClient(t, user, "app"), Appends, 1000); got != want {
			t.Errorf("Count(1000 bytes of %s) = %v, want %v", user, got, want)
		}
	}
}

func TestRequestQuotaBoundsDelayAndDebt(t *testing.T) {
	m := newQuotaFixture(t)
	m.setLimit(accessspec.Entity{HasUser: true}, RequestTime, 10)
	ctx := contextAsUser(t, "ada")

	if wait := m.Count(ctx, RequestTime, 250_000); wait != 500*time.Millisecond {
		t.Errorf("Count(250 ms at 10%%) = %v, want 2.5 s less the burst of 2 s", wait)
	}
	if wait := m.Count(ctx, RequestTime, 1e9); wait != RequestThrottleMax {
		t.Errorf("Count(1000 s) = %v, want %v", wait, RequestThrottleMax)
	}

	m.currentTime = m.currentTime.Add(requestDebtMax)
	if wait := m.Owed(ctx, RequestTime); wait != 0 {
		t.Errorf("after %v, Owed() = %v, want 0", requestDebtMax, wait)
	}
}

func TestMutationQuotaSurvivesTinyRate(t *testing.T) {
	m := newQuotaFixture(t)
	m.setLimit(accessspec.Entity{HasUser: true}, Mutations, 1e-300)
	ctx := contextAsUser(t, "ada")

	m.Count(ctx, Mutations, 1)
	_, err := m.Take(ctx, Mutations, 1, 0)
	if e, ok := errors.AsType[*QuotaExceededError](err); !ok || e.RetryAfter < time.Hour {
		t.Errorf("Take() = %+v, want a QuotaExceededError with a long delay", err)
	}
}

func TestQuotaBoundsMetersOfRandomClientIDs(t *testing.T) {
	m := newQuotaFixture(t)
	m.setLimit(accessspec.Entity{HasClientID: true}, Appends, 1)
	for i := range 3 * clientMetersMax {
		m.Count(contextAsClient(t, "", fmt.Sprint(i)), Appends, 1000)
	}

	if n := len(m.meters.byKey); n > clientMetersMax+1 {
		t.Errorf("%d meters are kept, want at most %d", n, clientMetersMax+1)
	}
	if wait := m.Owed(contextAsClient(t, "", "new"), Appends); wait == 0 {
		t.Error("Owed() = 0 for a client ID without a meter, want the debt that those share")
	}
}
