package kafka

import (
	"testing"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func TestOwnPasswordChangeClosesConnectionLater(t *testing.T) {
	t.Parallel()
	session := new(authSession)
	users := metadata.EmptyState().Access()
	logins := loginRegistry{bySession: map[*authSession]activeLogin{session: {userAtLogin: &metav1.User{Name: "ada"}}}}
	logins.postponeRevalidation(session, time.Hour)

	during := logins.expiredSessions(users, time.Now())
	after := logins.expiredSessions(users, time.Now().Add(2*time.Hour))
	if len(during) != 0 || len(after) != 1 {
		t.Errorf("expiredSessions() = %v during the password change and %v after it, want 0 and 1 sessions",
			during, after)
	}
}
