package dispatch

import (
	"errors"
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// newCorruptionFixture returns a cluster and a Raft group with replicas on nodes 1, 2 and 3. Only the
// replica on node 1 runs.
func newCorruptionFixture(t *testing.T) (*clusterFixture, raftcore.GroupID) {
	r := newClusterFixture(t)
	r.startCoreAndElectLeaders()
	r.mustApplyMetadataCommand(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
		Name: "t", Partitions: 1, Replicas: 3, RequestId: []byte("0123456789abcdef"), Away: []uint64{4}}}})
	topic, _ := r.core.Table().Meta.TopicByName("t")
	return r, raftcore.GroupID(topic.GetPartitions()[0].GetGroupId())
}

var errBitFlip = errors.New("a bit has flipped")

// reportCorruption reports corruption that cannot be repaired in place.
func (r *clusterFixture) reportCorruption(g raftcore.GroupID) {
	r.core.system.Root.Send(r.core.routerPID, &corruptionDetectedMsg{
		&store.CorruptionError{Group: g, File: "000007.seg", Err: errBitFlip},
	})
}

// simulateDiskRollback sends the local replica a commit index beyond its log. The replica concludes
// that its disk was rolled back, and stops permanently.
func (r *clusterFixture) simulateDiskRollback(g raftcore.GroupID) {
	group, _ := r.core.Table().Meta.Group(g)
	leader := group.Current[slices.IndexFunc(group.Current, func(m metadata.Member) bool { return m.Node == 2 })]
	r.core.Frame(2, &raftv1.Frame{Header: &raftv1.Header{StartNumber: 1}, Heartbeats: []*raftv1.GroupHeartbeat{
		{
			GroupId:     uint64(g),
			FromReplica: uint64(leader.ID),
			ToReplica:   uint64(r.publishedReplicaStatus(g).Replica),
			Term:        5,
			Commit:      1000,
		}}})
}

func (r *clusterFixture) replaceReplica(g raftcore.GroupID) {
	r.t.Helper()
	r.mustApplyMetadataCommand(&metav1.Command{
		Command: &metav1.Command_ReplaceReplica{ReplaceReplica: &metav1.ReplaceReplica{
			GroupId: uint64(g), ReplicaId: uint64(r.publishedReplicaStatus(g).Replica), Damage: "000007.seg"}},
	})
}

func TestCorruptionMarkSurvivesPowerLoss(t *testing.T) {
	marked, unmarked := 0, 0
	for steps, all := 0, false; !all; steps++ {
		r, g := newCorruptionFixture(t)
		old := r.publishedReplicaStatus(g).Replica
		r.simulateDiskRollback(g)
		done := 0
		for ; done < steps && len(r.scheduledActorRuns) > 0; done++ {
			f := r.scheduledActorRuns[0]
			r.scheduledActorRuns = r.scheduledActorRuns[1:]
			f()
		}

		all = done < steps
		reported := r.publishedReplicaStatus(g).Damage != "" && r.publishedReplicaStatus(g).Failure != ""
		r.simulatePowerLoss(nil)
		st := r.publishedReplicaStatus(g)
		if reported && (st.Failure == "" || st.Damage != "log" || st.Replica != old) {
			t.Fatalf("status after power loss at step %d = %+v, want replica %d still failed with a corrupt log",
				steps, st, old)
		}
		if !reported {
			unmarked++
			continue
		}

		marked++
		if _, data := r.readStoredReplica(g); !data {
			t.Fatal("corrupt replica's data was deleted before its replacement, want it kept")
		}

		r.replaceReplica(g)
		r.simulatePowerLoss(func(n int) int { return n / 2 })

		// The replacement replica is empty until the leader sends it a snapshot.
		if st := r.publishedReplicaStatus(g); st.Replica <= old || st.Failure != "" || len(st.VoterIDs) > 0 {
			t.Fatalf("status of the replacement replica = %+v, want an ID above %d, no failure and no voters", st, old)
		}
	}

	if marked == 0 || unmarked == 0 {
		t.Errorf("power failed %d times before the corruption report and %d after, want both nonzero", unmarked, marked)
	}
}

func TestReplacedReplicaIsReportedDeleted(t *testing.T) {
	for _, restart := range []bool{false, true} {
		r, g := newCorruptionFixture(t)
		old := r.publishedReplicaStatus(g).Replica
		r.reportCorruption(g)
		r.runUntilIdle()
		r.replaceReplica(g)
		if restart {
			r.simulatePowerLoss(func(n int) int { return n })
		}

		target, _ := r.core.Table().Meta.Target(g)
		r.completeMove(g, target)
		order := metadata.Removal{Group: g, Replica: old}
		if got := r.core.Table().Deleted; len(got) != 1 || got[0] != order ||
			r.publishedReplicaStatus(g).Replica <= old {
			t.Fatalf("restart %v: deleted replicas = %v and hosted replica = %+v, want only %v deleted and a "+
				"newer replica hosted", restart, got, r.publishedReplicaStatus(g), order)
		}

		r.confirmDeletion(order)
		if got := r.core.Table().Deleted; len(got) != 0 {
			t.Errorf("Table().Deleted after confirming the deletion = %v, want none", got)
		}
	}
}

func TestSharedDataCorruptionStopsNode(t *testing.T) {
	r, g := newCorruptionFixture(t)
	r.reportCorruption(0)
	r.runUntilIdle()
	if len(r.fatalErrors) != 1 || !errors.Is(r.fatalErrors[0], store.ErrDamaged) ||
		r.publishedReplicaStatus(g).Failure != "" {
		t.Errorf("after shared data corruption, fatal errors = %v and replica failure = %q, "+
			"want one ErrDamaged and no replica failure", r.fatalErrors, r.publishedReplicaStatus(g).Failure)
	}
}

// A corrupt replica keeps running until a new replica replaces it. The replacement must not delete
// the corrupt replica's data.
func TestReplacingCorruptReplicaKeepsItsData(t *testing.T) {
	r, g := newCorruptionFixture(t)
	old := r.publishedReplicaStatus(g).Replica
	r.reportCorruption(g)
	r.runUntilIdle()
	if st := r.publishedReplicaStatus(g); st.Failure != "" || st.Damage == "" {
		t.Fatalf("replica status after a corruption report = %+v, want Damage set and no Failure", st)
	}

	r.replaceReplica(g)
	r.simulatePowerLoss(func(n int) int { return n })
	v, err := r.kv.View()
	testkit.Must(t, err)
	defer v.Close()

	if _, err := store.LoadAppliedState(v, g, 1); err != nil || r.publishedReplicaStatus(g).Replica <= old {
		t.Errorf("after the replacement, LoadAppliedState(old replica) = %v and status = %+v, "+
			"want nil and a replica ID above %d", err, r.publishedReplicaStatus(g), old)
	}
}
