package grpcapi

import (
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/scram"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// As in Kafka, the alter-configs permission allows changing quotas, but not passwords.
func TestAlterConfigsACLCannotSetPasswords(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := newAuthFixture(t)
		quota := &multiraftv1.UserQuota{AppendBytes: 5}
		_, err := g.accessClient.AlterUser(g.contextAs("ada"),
			&multiraftv1.AlterUserRequest{Name: "root", Quota: quota})
		wantReason(t, err, reason.NotAllowed)
		g.changeACLs([]*multiraftv1.AccessRule{parseACL("alter-configs cluster", false)}, nil)
		_, err = g.accessClient.AlterUser(g.contextAs("ada"), &multiraftv1.AlterUserRequest{Name: "root", Quota: quota})
		must(t, err)

		for name, req := range map[string]*multiraftv1.AlterUserRequest{
			"another user's password":   {Name: "root", Keys: dummySCRAMKeys(string(scram.SHA256))},
			"a password beside a quota": {Name: "root", Keys: dummySCRAMKeys(string(scram.SHA256)), Quota: quota},
			"one password of several":   {Name: "ada", Keys: dummySCRAMKeys(string(scram.SHA512)), Partly: true},
		} { // order does not matter
			_, err := g.accessClient.AlterUser(g.contextAs("ada"), req)
			if err == nil || rpcErrorFromStatus(err).reason != reason.NotAllowed {
				t.Errorf("AlterUser(%s) with only the alter-configs ACL = %v, want NOT_ALLOWED", name, err)
			}
		}
	})
}
