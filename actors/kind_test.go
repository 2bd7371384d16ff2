package actors

import (
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

func TestKindRejectsRequestsForCoordinator(t *testing.T) {
	t.Parallel()
	for kind, r := range map[string]*fixture{
		"metadata": newFixture(t, nil),
		"partition": newPartitionFixture(t, func(c *ReplicaConfig) {
			c.VersionGate = NewVersionGate(raftcore.LatestSupportedVersion, nil)
			c.TransactionCluster = unusedCluster{}
		}),
	} {
		r.electAsLeader()
		got := &replyRecorder{}
		r.queueForReplica(got.offsetCommitRequest(),
			&TransactionalOffsetCommit{Request: &coordinator.OffsetCommitRequest{Reply: got.reply}})
		r.runUntilIdle()

		var notLeader *NotLeaderError
		if len(got.errs) != 2 || !errors.As(got.errs[0], &notLeader) || !errors.As(got.errs[1], &notLeader) {
			t.Errorf("two offset commits on a %s leader = %v, want NotLeaderError for each", kind, got.errs)
		}
	}
}

// unusedCluster panics if the replica uses it.
type unusedCluster struct{ transaction.Cluster }

func TestKindKeepsComponentsAcrossSnapshot(t *testing.T) {
	t.Parallel()
	r := newPartitionFixture(t, func(*ReplicaConfig) {})
	r.runUntilIdle()
	replica := r.replicaActor
	before := replica.partition

	replica.reloadFromSnapshot()

	if replica.partition != before {
		t.Error("reloadFromSnapshot() replaced the partition's components, want them kept")
	}
	if before.machine != replica.stateMachine {
		t.Error("the components use the state machine from before the snapshot, want the reloaded one")
	}
}

// A replica that joins a coordinator's Raft group is an empty partition until its first snapshot.
func TestKindBecomesCoordinatorAfterSnapshot(t *testing.T) {
	t.Parallel()
	r := newPartitionFixture(t, func(*ReplicaConfig) {})
	r.electAsLeader()
	replica := r.replicaActor

	replica.cfg.OpenMachine = func(v store.View, _ []byte) (Machine, error) {
		return coordinator.Open(v, []byte("unused prefix"))
	}
	replica.reloadFromSnapshot()

	if replica.partition != nil || replica.records != nil || replica.compacted != nil {
		t.Error("the coordinator still has parts of a partition, want none")
	}

	got := &replyRecorder{}
	r.queueForReplica(got.offsetCommitRequest())
	r.ackUntilIdle(r.runUntilIdle())
	if len(got.errs) != 1 || got.errs[0] != nil {
		t.Errorf("offset commit responses = %v, want 1 success", got.errs)
	}
}
