package client_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// Two callers each force out a running voter of three. Only one may succeed.
func TestRemoveNodeKeepsMetadataQuorum(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster := nodes.Start(t, 3)
		all := cluster.Client(client.Config{})
		testkit.Eventually(t, "all replicas to be in sync", func() bool {
			resp, err := all.CanStop(t.Context(), 1)
			return err == nil && resp.GetCanStop()
		})

		status, err := all.ClusterStatus(t.Context())
		testkit.Must(t, err)

		leader := status.GetMetadataLeader()
		admin := cluster.Client(client.Config{Addrs: []string{status.GetNodes()[leader-1].GetClientAddr()}})
		results := make(chan error)
		for _, n := range slices.DeleteFunc([]uint64{1, 2, 3}, func(n uint64) bool { return n == leader }) {
			go func() { results <- admin.RemoveNode(t.Context(), n, true) }()
		}

		failed := slices.DeleteFunc([]error{<-results, <-results}, func(err error) bool { return err == nil })
		if len(failed) != 1 || !strings.Contains(failed[0].Error(), "needs it for its quorum") {
			t.Fatalf("errors of two concurrent forced removals = %v, want one about the quorum", failed)
		}

		_, _, err = admin.CreateTopic(t.Context(), "t", 1, 1)
		testkit.Must(t, err)
	})
}
