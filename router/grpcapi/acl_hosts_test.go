package grpcapi

import (
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestCIDRACLRequiresOptIn(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := newAuthFixture(t)
		add := func(deny, hostIsRange bool) error {
			rule := parseACL("read topic:orders", deny)
			rule.Host = "127.0.0.0/8"
			rule.HostIsRange = hostIsRange
			_, err := g.accessClient.ChangeRules(g.contextAs("root"), &multiraftv1.ChangeRulesRequest{
				Add: []*multiraftv1.AccessRule{rule},
			})
			return err
		}

		// An allow ACL for a CIDR range must be rejected without HostIsRange. Such an ACL had no effect
		// in older builds, and restoring it must not grant access by accident.
		wantReason(t, add(false, false), reason.InvalidArgument)
		must(t, add(false, true))
		must(t, add(true, false))

		// An allow ACL with a non-canonical address must be rejected. It had no effect in older builds,
		// so restoring it would grant access by accident.
		inactive := parseACL("read topic:orders", false)
		inactive.Host = "::ffff:127.0.0.1"
		_, err := g.accessClient.ChangeRules(g.contextAs("root"), &multiraftv1.ChangeRulesRequest{
			Add: []*multiraftv1.AccessRule{inactive},
		})
		wantReason(t, err, reason.InvalidArgument)
	})
}
