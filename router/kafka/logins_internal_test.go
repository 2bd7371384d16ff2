package kafka

import (
	"testing"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func TestOwnPasswordChangeClosesConnectionLater(t *testing.T) {
	t.Parallel()
	session, users := new(authSession), metadata.EmptyState().Access()
	logins := loginRegistry{bySession: map[*authSession]activeLogin{session: {userAtLogin: &metav1.User{Name: "ada"}}}}
	logins.postponeRevalidation(session, time.Hour)
	if during, after := logins.expiredSessions(users, time.Now()), logins.expiredSessions(users, time.Now().Add(2*time.Hour)); len(during) != 0 || len(after) != 1 {
		t.Errorf("expiredSessions() = %v during the password change and %v after it, want 0 and 1 sessions", during, after)
	}
}
