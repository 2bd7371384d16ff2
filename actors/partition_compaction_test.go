package actors

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/compaction"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

type ignoredProposalResult struct{}

func (ignoredProposalResult) OnProposalResult(ProposeResult) {}

func TestOperatorReplacementCancelsRunningPass(t *testing.T) {
	var job *CompactionJob
	r := newPartitionFixture(t, func(c *ReplicaConfig) {
		c.VersionGate = NewVersionGate(raftcore.LatestSupportedVersion, nil)
		c.Compaction = compaction.Policy{Enabled: true}
		c.Compact = func(j *CompactionJob) { job = j }
	})

	r.electAsLeader()
	r.commitPayload(encodeTestBatch(1))
	r.tickWithFollowerAcks(testRetentionCheckTicks)
	if job == nil || job.Canceled() {
		t.Fatal("the leader has no running compaction job")
	}

	r.queueForReplica(&Propose{
		Command: partition.Command{Kind: partition.KindReplacement},
		Reply:   ignoredProposalResult{},
	})
	r.runUntilIdle()
	if !job.Canceled() {
		t.Error("the compaction job continues after another Replacement was proposed, want it canceled")
	}
}
