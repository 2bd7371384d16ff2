package harness

import (
	"errors"
	"fmt"
	"os"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// NodeCount is the number of nodes that StartCluster starts.
const NodeCount = 3

// BinDir returns the directory that holds the binaries and the JAR files. `make test-apps` passes
// it in APPS_TEST_BIN. BinDir skips the test if that variable is not set.
func BinDir(t *testing.T) string {
	t.Helper()
	bin := os.Getenv("APPS_TEST_BIN")
	if bin == "" {
		t.Skip("run make test-apps or test-mirror, which downloads the applications and passes their path")
	}
	return bin
}

// StartCluster starts multiraftd with the given flags, and returns the cluster and a Kafka client
// for it once it is healthy. The nodes keep their data and logs in dir.
func StartCluster(t *testing.T, dir string, nodeFlags ...string) (*localcluster.Cluster, *Client) {
	t.Helper()
	bin := BinDir(t)
	port, err := localcluster.FreePorts(NodeCount)
	testkit.Must(t, err)
	var addrs []string

	flags := map[int][]string{}
	for i := range NodeCount {
		addrs = append(addrs, fmt.Sprintf("127.0.0.1:%d", port+i))
		flags[i+1] = append([]string{"--kafka-addr", addrs[i]}, nodeFlags...)
	}

	cluster, err := localcluster.New(localcluster.Config{Bin: bin, Dir: dir, Nodes: NodeCount, NodeFlags: flags})
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, errors.Join(cluster.UnexpectedExitError(), cluster.Close())) })
	testkit.Must(t, cluster.StartAll())
	testkit.Must(t, cluster.WaitHealthy(testkit.Context(t)))
	return cluster, NewClient(t, addrs)
}
