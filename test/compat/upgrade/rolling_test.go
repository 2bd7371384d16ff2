package upgrade

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// laterBuildNeeded is in the log of a node whose build is too old for its data or its cluster.
const laterBuildNeeded = "a later build is needed"

// The test upgrades a cluster, rolls it back, upgrades it again and finalizes the upgrade, all under load.
func TestRollingUpgradeAndRollback(t *testing.T) {
	r := newUpgradeCluster(t, previousRelease)
	stopLoadAndVerify := r.startLoad()
	r.createAndVerifyTopic()

	for _, build := range []string{thisBuild, r.oldBinary} {
		for _, id := range r.nodes {
			r.rollingRestart(build, id)
			r.createAndVerifyTopic()
		}
		r.verifyTopicsAndMetadata()
	}

	r.rollingRestart(thisBuild, 1, 3)
	r.wantMrctlError("nodes [2]", "cluster", "finalize")
	r.rollingRestart(thisBuild, 2)
	r.verifyTopicsAndMetadata()
	if v := r.clusterVersion(); v != previousRelease {
		t.Errorf("cluster version before finalizing = %d, want %d", v, previousRelease)
	}

	r.finalize()
	r.createAndVerifyTopic()
	r.verifyTopicsAndMetadata()

	r.stop(2)
	r.wantRefusedStart(r.oldBinary, 2, laterBuildNeeded)
	r.start(thisBuild, 2)
	r.verifyTopicsAndMetadata()
	stopLoadAndVerify()
}

// The peers of a node that was down during finalization refuse it as long as it runs the previous release.
func TestRollingFinalizeRefusesOldNode(t *testing.T) {
	r := newUpgradeCluster(t, previousRelease)
	r.createAndVerifyTopic()
	r.rollingRestart(thisBuild, r.nodes...)
	r.stop(2)
	r.finalize()

	r.start(r.oldBinary, 2)
	testkit.Eventually(t, "node 2 asks for a later build", func() bool {
		r.must(r.UnexpectedExitError())
		return strings.Contains(r.LogTail(2), laterBuildNeeded)
	})
	r.verifyTopicRecords("t0")

	r.rollingRestart(thisBuild, 2)
	r.createAndVerifyTopic()
	r.verifyTopicsAndMetadata()
}

// The nodes run the previous release, but the cluster still has the version of the one before. An
// upgraded node then raises its own directory, ahead of the cluster version.
func TestRollingUpgradeOfUnfinalizedCluster(t *testing.T) {
	r := newUpgradeCluster(t, lastFullStopRelease)
	r.createAndVerifyTopic()

	previous := releaseBinary(t, previousRelease, "multiraftd")
	r.rollingRestart(previous, r.nodes...)
	r.SetMrctl(releaseBinary(t, previousRelease, "mrctl"))
	if v := r.clusterVersion(); v != lastFullStopRelease {
		t.Fatalf("cluster version on the previous release = %d, want %d", v, lastFullStopRelease)
	}

	stopLoadAndVerify := r.startLoad()
	for _, build := range []string{thisBuild, previous} {
		r.rollingRestart(build, 1)
		for _, topic := range loadTopics {
			r.runMrctl("", "partition", "transfer-leader", topic, "0", "--to", "1")
			r.awaitNextRecord(topic)
		}

		r.createAndVerifyTopic()
		r.verifyTopicsAndMetadata()
	}

	r.rollingRestart(thisBuild, r.nodes...)
	r.SetMrctl(thisBuild)
	r.awaitClusterVersion(previousRelease)
	r.finalize()
	r.createAndVerifyTopic()
	r.verifyTopicsAndMetadata()
	stopLoadAndVerify()
}
