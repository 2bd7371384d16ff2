package client_test

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// A node that has begun to shut down is still in sync, but may exit at any moment.
func TestCanStopExcludesStoppingNode(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster := nodes.Start(t, 3)
		admin := cluster.Client(client.Config{})
		testkit.Eventually(t, "all replicas to be in sync", func() bool {
			resp, err := admin.CanStop(t.Context(), 1)
			return err == nil && resp.GetCanStop()
		})

		testkit.Must(t, cluster.Nodes[2].Handover(t.Context()))
		testkit.Eventually(t, "can-stop to name the stopping node", func() bool {
			resp, err := admin.CanStop(t.Context(), 1)
			return err == nil && !resp.GetCanStop() && strings.Contains(resp.String(), "nodes [2] are shutting down")
		})
	})
}
