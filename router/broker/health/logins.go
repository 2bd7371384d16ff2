package health

import (
	"cmp"
	"fmt"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// failedLoginNotes reports the users whose logins keep failing. They are notes, because any client can
// cause one.
func (c *ClusterView) failedLoginNotes() []*multiraftv1.HealthReason {
	type source struct{ user, host string }
	var failures []*multiraftv1.FailedLogins
	counts := map[source]uint64{}
	for _, n := range c.nodes {
		for _, f := range c.statusByNode[raftcore.NodeID(n.GetNodeId())].GetFailedLogins() {
			key := source{f.GetUser(), f.GetHost()}
			if counts[key] == 0 {
				failures = append(failures, f)
			}
			counts[key] += f.GetCount()
		}
	}

	var notes FindingList
	for _, f := range failures {
		user, host := usertext.Printable(cmp.Or(f.GetUser(), "(none)")), f.GetHost()
		notes.Add(OfKind(healthkind.LoginsFailing),
			fmt.Sprintf("logins of user %s from %s keep failing", user, host),
			fmt.Sprintf("%s (%d failed logins)", usertext.Printable(f.GetCause()), counts[source{f.GetUser(), host}]),
			"correct the credentials of the application on that host, or stop it")
	}
	return notes.findingsWithOverflowSummary()
}
