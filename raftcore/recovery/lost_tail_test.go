package recovery

import (
	"errors"
	"reflect"
	"testing"

	"github.com/multiraftd/multiraftd/internal/lineage"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestLostTailRecoversEveryRaftGroup(t *testing.T) {
	older := []Replica{newReplica(1, 4, 9, 0, 0), newReplica(2, 4, 9, 0, 0), newReplica(3, 2, 5, 5, 5)}
	damaged := newReport(3, older[0], older[1], newReplica(3, 2, 8, 5, 8), newReplica(4, 2, 5, 5, 5))
	damaged.HasLostTail = true

	p := mustBuildPlan(t, nil, newReport(1, older...), newReport(2, older...), damaged)
	if g := groupRecoveryOf(t, p, 3); p.HealthyGroupCount != 0 || g.SoleVoterNode != 3 || g.MajoritySurvived {
		t.Errorf("plan = %+v, want every Raft group recovered, and group 3 from node 3", p)
	}
}

func TestLostTailDiscardsOlderReplicas(t *testing.T) {
	d := newPopulatedDisk(t)
	damaged, newer := d.buildReport(), d.buildReport()
	damaged.HasLostTail, newer.Node = true, 2
	for i := range newer.Replicas {
		if r := &newer.Replicas[i]; r.Group == topicGroup {
			r.LastIndex++
		} else {
			r.LastIndex--
		}
	}

	self := store.Node{Cluster: damaged.ClusterID, NodeID: 1, Start: damaged.NodeStartCount}
	d.commitBatch(func(b *store.Batch) {
		testkit.Must(t, mustBuildPlan(t, nil, damaged, newer).AddWritesToBatch(d.kv, self, "", 1, b))
	})

	recovered := d.buildReport()
	for _, r := range recovered.Replicas {
		if r.Group == topicGroup {
			t.Errorf("node 1 still has the older replica %+v", r)
		}
	}

	forgotten := self.LatestStart().Next([]byte("forgotten"))
	if next := (lineage.Start{Number: recovered.NodeStartCount}).Next([]byte("next")); !next.Follows(forgotten) {
		t.Errorf("start %d does not follow the forgotten start %d", next.Number, forgotten.Number)
	}
}

func TestLostTailRecoversDeletedTopics(t *testing.T) {
	r := newReport(1, newReplica(1, 4, 9, 0, 0), newReplica(2, 4, 9, 0, 0), newReplica(5, 2, 5, 5, 5))
	withoutDeleted := mustBuildPlan(t, nil, r)

	r.Deleted.Partitions = []Partition{{Group: 5, TopicID: 8, IsDeleted: true}}
	r.Deleted.ConsumerOffsets = []CommittedOffset{{CoordinatorRaftGroup: 2, PartitionRaftGroup: 5, Offset: 9}}
	if p := mustBuildPlan(t, nil, r); !reflect.DeepEqual(p, withoutDeleted) {
		t.Errorf("plan without a lost tail = %+v, want that of an earlier release, %+v", p, withoutDeleted)
	}

	r.HasLostTail = true
	p := mustBuildPlan(t, nil, r)
	if got := p.newRecoverCommand().GetRecover().GetDeletedGroups(); len(got) != 1 || got[0].GetCut().GetEnd() != 5 {
		t.Errorf("recovered deleted partitions = %v, want one that ends at offset 5", got)
	}
	if got := p.ConsumerOffsetResets; len(got) != 1 || got[0].NewOffset != 5 {
		t.Errorf("offset resets = %+v, want one to offset 5", got)
	}
}

func TestPlanAcceptsOnlyRecentReports(t *testing.T) {
	r := newReport(1, newReplica(1, 4, 9, 0, 0))
	want := mustBuildPlan(t, nil, r).RecoveryNumber

	r.BuildVersion = raftcore.OldestRunningVersion
	if got := mustBuildPlan(t, nil, r).RecoveryNumber; got != want {
		t.Errorf("recovery number with a report of the previous release = %v, want %v", got, want)
	}

	r.BuildVersion--
	if _, err := BuildPlan([]*Report{r}, nil); !errors.Is(err, ErrInvalidReports) {
		t.Errorf("BuildPlan(a report of an older release) = %v, want ErrInvalidReports", err)
	}
}
