package upgrade

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// upgradeCluster is a cluster that was bootstrapped with an earlier release.
type upgradeCluster struct {
	*localcluster.Cluster
	t          *testing.T
	ctx        context.Context
	oldRelease release
	oldBinary  string
	topicCount int
	kafkaAddrs map[int]string // Kafka listener addresses, by node ID
}

const recordsPerTopic = 300

// release is an earlier release of multiraftd that the tests upgrade from.
type release struct {
	clusterVersion uint32 // the release's cluster version N; its binaries are in bin/vN
	// dataDirTooNewError is the error that the release prints when it opens a data directory
	// written by a later version.
	dataDirTooNewError string
}

var oldReleases = []release{
	{2, "A-NEWER-MULTIRAFTD-WROTE-THIS"},
	{7, "a later build is needed"},
	{8, "a later build is needed"},
	{9, "a later build is needed"},
	{10, "a later build is needed"},
}

// releasesWithout returns the earlier releases that lack a feature.
func releasesWithout(f raftcore.Feature) []release {
	return slices.DeleteFunc(slices.Clone(oldReleases), func(r release) bool { return r.has(f) })
}

// releasesWith returns the earlier releases that have a feature.
func releasesWith(f raftcore.Feature) []release { return oldReleases[len(releasesWithout(f)):] }

// lastReleaseWithout returns the newest release that lacks a feature.
func lastReleaseWithout(f raftcore.Feature) release { return oldReleases[len(releasesWithout(f))-1] }

func (r release) has(f raftcore.Feature) bool { return raftcore.Version(r.clusterVersion).Has(f) }

// forEachOldRelease runs test once for each earlier multiraftd release, on a cluster bootstrapped
// with that release.
func forEachOldRelease(t *testing.T, test func(*testing.T, *upgradeCluster)) {
	forEachRelease(t, oldReleases, test)
}

func forEachRelease(t *testing.T, releases []release, test func(*testing.T, *upgradeCluster)) {
	for _, from := range releases {
		t.Run(from.binDirName(), func(t *testing.T) { test(t, newUpgradeCluster(t, from)) })
	}
}

func (r release) binDirName() string { return fmt.Sprint("v", r.clusterVersion) }

func binDirOrSkip(t *testing.T) string {
	t.Helper()
	bin := os.Getenv("UPGRADE_TEST_BIN")
	if bin == "" {
		t.Skip("run make test-upgrade, which builds the earlier daemon and passes its path")
	}
	return bin
}

// newUpgradeCluster starts five nodes of an earlier release.
func newUpgradeCluster(t *testing.T, from release) *upgradeCluster {
	t.Helper()
	return startOldRelease(t, from, localcluster.Config{Dir: t.TempDir(), Nodes: 5, JoiningNodes: 1}, 2*time.Minute)
}

func startOldRelease(t *testing.T, from release, cfg localcluster.Config, testTimeout time.Duration) *upgradeCluster {
	t.Helper()
	bin := binDirOrSkip(t)
	cfg.Bin = bin
	cfg.NodeFlags = map[int][]string{}

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	t.Cleanup(cancel)
	c, err := localcluster.New(cfg)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})

	r := &upgradeCluster{
		Cluster:    c,
		t:          t,
		ctx:        ctx,
		oldRelease: from,
		oldBinary:  filepath.Join(bin, from.binDirName(), "multiraftd"),
		kafkaAddrs: map[int]string{},
	}

	for id := 1; id <= cfg.Nodes; id++ {
		r.kafkaAddrs[id] = testkit.ReserveAddr(t)
		r.SetNodeBinary(id, r.oldBinary)
		r.must(r.Start(id))
	}

	r.must(r.WaitHealthy(ctx))
	return r
}

// firstKafkaClusterVersion is the first cluster version that serves Kafka clients.
const firstKafkaClusterVersion = 4

// SetNodeBinary selects the binary for a node's next start; "" selects this build. The node gets a
// Kafka listener if its build supports one.
func (r *upgradeCluster) SetNodeBinary(id int, build string) {
	r.Cluster.SetBinary(id, build)
	r.SetNodeFlags(id, nil)
	if build == "" || r.oldRelease.clusterVersion >= firstKafkaClusterVersion {
		r.SetNodeFlags(id, []string{"--kafka-addr", r.kafkaAddrs[id]})
	}
}

// servesKafka reports whether a node responds to a Kafka ApiVersions request.
func (r *upgradeCluster) servesKafka(id int) bool {
	r.t.Helper()
	conn, err := net.Dial("tcp", r.kafkaAddrs[id])
	if err != nil {
		return false
	}
	defer conn.Close()

	r.must(conn.SetDeadline(time.Now().Add(time.Minute)))
	_, err = conn.Write([]byte{0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 255, 255}) // ApiVersions v0
	r.must(err)
	var answer [8]byte
	_, err = io.ReadFull(conn, answer[:])
	r.must(err)
	return answer[7] == 1
}

func (r *upgradeCluster) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *upgradeCluster) runMrctl(stdin string, args ...string) string {
	r.t.Helper()
	cmd := r.MrctlCommand(r.ctx, args...)
	cmd.Stdin = strings.NewReader(stdin)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		r.t.Fatalf("mrctl %v: %v, %s%s", args, err, out, &stderr)
	}
	return string(out)
}

// rollingRestart restarts the given nodes one by one, and waits for a healthy cluster after each.
// build names the binary to run; "" selects the current build.
func (r *upgradeCluster) rollingRestart(build string, ids ...int) {
	r.t.Helper()
	for _, id := range ids {
		if code, err := r.Stop(id); err != nil || code != 0 {
			r.t.Fatalf("Stop(node %d) = exit status %d, %v, want 0", id, code, err)
		}
		r.SetNodeBinary(id, build)
		r.must(r.Start(id))
		r.must(r.WaitHealthy(r.ctx))
	}
}

// createAndVerifyTopic creates a topic, appends records to it, and reads them back.
func (r *upgradeCluster) createAndVerifyTopic() {
	r.t.Helper()
	name := fmt.Sprint("t", r.topicCount)
	r.runMrctl("", "topic", "create", name, "--partitions", "3", "--replicas", "3")
	r.runMrctl(numberedLines(), "append", name)
	r.topicCount++
	r.verifyTopicRecords(name)
}

func numberedLines() string {
	var lines strings.Builder
	for i := range recordsPerTopic {
		fmt.Fprintln(&lines, 1000+i)
	}
	return lines.String()
}

func (r *upgradeCluster) verifyTopicRecords(topic string) {
	r.t.Helper()
	got := strings.Fields(r.runMrctl("", "read", topic, "--from", "start", "--to", "end"))
	slices.Sort(got)
	if strings.Join(got, "\n")+"\n" != numberedLines() {
		r.t.Errorf("topic %s has %d records, want exactly the values 1000 to %d", topic, len(got), 999+recordsPerTopic)
	}
}

// verifyTopicsAndMetadata reads every topic back, and checks that the replicas of the metadata Raft
// group have the same state.
func (r *upgradeCluster) verifyTopicsAndMetadata() {
	r.t.Helper()
	r.must(r.WaitHealthy(r.ctx))
	for i := range r.topicCount {
		r.verifyTopicRecords(fmt.Sprint("t", i))
	}

	var group struct {
		Replicas []struct {
			Applied     uint64
			Hash        string
			MachineHash string `json:"machine_hash"`
		}
	}

	r.must(json.Unmarshal([]byte(r.runMrctl("", "group", "describe", "1", "-o", "json")), &group))
	for _, one := range group.Replicas {
		if first := group.Replicas[0]; one.Applied == first.Applied && one != first {
			r.t.Errorf("metadata replicas have different hashes at the same applied index: %+v", group.Replicas)
		}
	}

	if len(group.Replicas) != 5 {
		r.t.Errorf("metadata Raft group has %d replicas, want 5", len(group.Replicas))
	}
}

// clusterVersion returns the cluster version: the format version that all nodes use, which
// determines the features that are enabled.
func (r *upgradeCluster) clusterVersion() (v uint32) {
	r.t.Helper()
	var status struct{ Version uint32 }
	r.must(json.Unmarshal([]byte(r.runMrctl("", "cluster", "status", "-o", "json")), &status))
	return status.Version
}

// The test upgrades a cluster, rolls it back, upgrades it again and finalizes the upgrade, all
// while the cluster is in use.
func TestUpgradeRollbackFinalize(t *testing.T) { forEachOldRelease(t, testUpgradeRollbackFinalize) }

func testUpgradeRollbackFinalize(t *testing.T, r *upgradeCluster) {
	r.createAndVerifyTopic()
	verifyRangeACLInactive := r.addIPRangeACLOnOldRelease()
	r.rollingRestart("", 1, 2, 3, 4, 5)
	r.createAndVerifyTopic()
	r.rollingRestart(r.oldBinary, 2, 4)
	r.createAndVerifyTopic()

	if out, err := r.MrctlCommand(r.ctx, "cluster", "finalize").CombinedOutput(); err == nil ||
		!strings.Contains(string(out), "upgrade") {
		t.Errorf("mrctl cluster finalize with 2 nodes on the old build = %v, want a failure that mentions upgrade:\n%s",
			err, out)
	}

	r.rollingRestart("", 2, 4)
	r.verifyTopicsAndMetadata()
	if v := r.clusterVersion(); v != r.oldRelease.clusterVersion ||
		r.servesKafka(1) != (v >= firstKafkaClusterVersion) {
		t.Errorf("before finalizing: cluster version %d, Kafka clients served: %v, want %d, %v",
			v, r.servesKafka(1), r.oldRelease.clusterVersion, r.oldRelease.clusterVersion >= firstKafkaClusterVersion)
	}

	r.verifyIPRangeACLIsRejected()
	r.runMrctl("", "cluster", "finalize")
	r.createAndVerifyTopic()
	if v := r.clusterVersion(); v != uint32(raftcore.LatestSupportedVersion) {
		t.Errorf("cluster version after finalizing = %d, want %d", v, raftcore.LatestSupportedVersion)
	}

	verifyRangeACLInactive()
	if got, want := r.rebalanceStatus().Enabled, r.oldRelease.clusterVersion >= 8; got != want {
		t.Errorf("rebalancing enabled after finalizing = %v, want %v as before the upgrade", got, want)
	}

	for id := range r.kafkaAddrs { // The order does not matter.
		testkit.Eventually(t, fmt.Sprintf("node %d serves Kafka clients", id), func() bool { return r.servesKafka(id) })
	}

	// Stop one node at a time, because a three-replica Raft group could lose its majority if two
	// nodes were down.
	for _, id := range []int{2, 4} {
		_, err := r.Stop(id)
		r.must(err)
		r.SetNodeBinary(id, r.oldBinary)
		r.must(r.Start(id))

		// The releases check the names in a data directory before its format version. The first
		// release stops at the marker file, whose name sorts first.
		want := r.oldRelease.dataDirTooNewError
		_, err = os.Stat(filepath.Join(r.DataDir(id), disk.SealedDirName))
		if err == nil && r.oldRelease.clusterVersion > 2 && !r.oldRelease.has(raftcore.FeatureSealedFiles) {
			want = strconv.Quote(disk.SealedDirName)
		}

		if code, err := r.Wait(r.ctx, id); err != nil || code != 3 || !strings.Contains(r.LogTail(id), want) {
			t.Errorf("old build on finalized node %d exited with status %d, %v, want 3 and %q in the log:\n%s",
				id, code, err, want, r.LogTail(id))
		}

		r.createAndVerifyTopic()
		r.SetNodeBinary(id, "")
		r.must(r.Start(id))
		r.verifyTopicsAndMetadata()
	}
}

// A node that was down while the upgrade was finalized must be refused by its peers as long as it
// runs the earlier release.
func TestFinalizeRefusesOldNode(t *testing.T) { forEachOldRelease(t, testFinalizeRefusesOldNode) }

func testFinalizeRefusesOldNode(t *testing.T, r *upgradeCluster) {
	r.createAndVerifyTopic()
	r.rollingRestart("", 1, 2, 3, 4, 5)
	_, err := r.Stop(2)
	r.must(err)
	r.runMrctl("", "cluster", "finalize")
	r.createAndVerifyTopic()
	r.SetNodeBinary(2, r.oldBinary)
	r.must(r.Start(2))
	testkit.Eventually(t, "node 2 asks for a later build", func() bool {
		r.must(r.UnexpectedExitError())
		return strings.Contains(r.LogTail(2), "a later build is needed")
	})
	r.createAndVerifyTopic()
	r.upgradeWithoutHealthCheck(2)
	r.verifyTopicsAndMetadata()
}

// upgradeWithoutHealthCheck restarts a node with the current build, without checking the cluster's
// health.
func (r *upgradeCluster) upgradeWithoutHealthCheck(id int) {
	r.t.Helper()
	_, err := r.Stop(id)
	r.must(err)
	r.SetNodeBinary(id, "")
	r.must(r.Start(id))
}
