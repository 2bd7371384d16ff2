package apply

import (
	"errors"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestUnrelatedFileIsRefused(t *testing.T) {
	const billing = "{defaults: {num.partitions: 2}, users: [{name: billing, passwordFile: $DIR/one, read: [a]}]}"
	const emails = "{defaults: {log.retention.ms: 1d}, topics: [{name: emails, partitions: 1}]}"

	clusterTest(t, func(t *testing.T) {
		f := startFixture(t, 1)
		testkit.Must(t, f.run(billing, "--wait", "1m").err)

		for _, args := range [][]string{nil, {"--dry-run"}, {"--enforce"}, {"--wait", "1h"}} {
			r := f.checkWritesNothing(emails, args...)
			for _, want := range []string{"default num.partitions, user billing", "--name", "--prune"} {
				if !errors.Is(r.err, ErrRefused) || !strings.Contains(r.err.Error(), want) {
					t.Errorf("apply(unrelated file) %q = %+v, want ErrRefused with %q", args, r, want)
				}
			}
		}

		const sameDefaults = "{defaults: {num.partitions: 2}, topics: [{name: emails, partitions: 1}]}"
		if r := f.checkWritesNothing(sameDefaults); !errors.Is(r.err, ErrRefused) {
			t.Errorf("apply(file with only a default in common) = %+v, want ErrRefused", r)
		}

		testkit.Must(t, f.run(emails, "--name", "emails").err)
		f.checkPermissions("billing", "read topic:a")

		f.flags = []string{"--prune"}
		f.mustApply(emails, "reset num.partitions", "revoke read topic:a", "user billing: delete")
	})
}
