package main

import (
	"encoding/hex"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// Each copy takes at least twice as long as --timeout.
func TestSlowCopyCountsAsProgress(t *testing.T) {
	testkit.Integration(t)
	for _, command := range []string{"partition move t 0 --to 2", "topic alter t --replicas 2", "node drain 4"} {
		t.Run(command, func(t *testing.T) {
			testkit.WithFakeClock(t, func(t *testing.T) {
				cluster := nodes.Start(t, 4, func(cfg *node.Config) { cfg.SnapshotBytesPerSecond = 1 << 20 })
				f := &nodeFixture{t, cluster.Nodes[1].ClientAddr(), cluster.Client(client.Config{})}
				f.mustRun("", "topic create t --partitions 1 --replicas 1")
				f.mustRun("", "partition move t 0 --to 4")

				var lines strings.Builder
				random, value := rand.NewChaCha8([32]byte{}), make([]byte, 64<<10)
				for range 128 {
					random.Read(value) // ChaCha8.Read never fails
					lines.WriteString(hex.EncodeToString(value) + "\n")
				}
				f.mustRun(lines.String(), "append t")

				if r := f.mustRun("", "--timeout 4s "+command); !strings.Contains(r.stderr, "MiB of snapshots") {
					t.Errorf("mrctl %s printed %q, want the copied bytes", command, r.stderr)
				}
			})
		})
	}
}
