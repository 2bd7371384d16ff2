package recovery

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// IDs in the test cluster, which has three nodes and one topic with two partitions.
const (
	coordinatorGroup raftcore.GroupID = 2
	topicGroup       raftcore.GroupID = 3
	// Topic IDs start at 1, because the test applies no RaiseVersion command, which could set a
	// different first ID.
	firstTopicID = 1
)

// testDisk is the store of node 1.
type testDisk struct {
	t  *testing.T
	kv *store.MemKV
}

func (d *testDisk) commitBatch(f func(b *store.Batch)) {
	d.t.Helper()
	b := new(store.Batch)
	f(b)
	if err := d.kv.Commit(b, true); err != nil {
		d.t.Fatal(err)
	}
}

// appendLogEntries writes one entry per payload to the log of Raft group g. It marks the first
// committedCount entries as committed.
func (d *testDisk) appendLogEntries(g raftcore.GroupID, committedCount int, payloads ...[]byte) {
	d.t.Helper()
	log, err := store.OpenLog(d.kv, g, 0)
	if err != nil {
		d.t.Fatal(err)
	}

	m := &raftpb.Message{Term: new(uint64(4)), Vote: new(uint64(1)), Commit: new(uint64(1 + committedCount))}
	for i, p := range payloads {
		e := raftcore.Entry{Version: raftcore.Version6, Payloads: [][]byte{p}}
		m.Entries = append(m.Entries, &raftpb.Entry{
			Index: new(uint64(2 + i)),
			Term:  new(uint64(3)),
			Data:  e.AppendTo(nil),
		})
	}

	d.commitBatch(func(b *store.Batch) { log.Append(b, m) })
}

func recordBatchOf(t *testing.T, n int) []byte {
	t.Helper()
	b, err := recordbatch.Encode(nil, recordbatch.None, make([]recordbatch.Record, n))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// newPopulatedDisk returns a store in which partition 0 has 5 committed and 3 uncommitted records,
// and a consumer group has committed offset 12.
func newPopulatedDisk(t *testing.T, laterCommands ...*metav1.Command) *testDisk {
	d := &testDisk{t, store.NewMem()}
	members := map[raftcore.ReplicaID]raftcore.NodeID{1: 1, 2: 2, 3: 3}
	d.commitBatch(func(b *store.Batch) {
		store.PutNodeRecord(b, store.Node{
			Cluster: "c",
			StoreID: "store-1",
			NodeID:  1,
			Start:   7,
			State:   raftv1.StoreState_STORE_STATE_FORMED,
			Format:  uint32(raftcore.Version6),
		})

		for g := raftcore.MetadataGroup; g <= topicGroup; g++ {
			birth := store.Birth{Group: g, Replica: 1, Members: members}
			if g == coordinatorGroup {
				birth.InitStateMachine = coordinator.PutInitialState
			}
			store.PutBirth(b, birth)
		}
	})

	var commands []*metav1.Command
	for id := uint64(1); id <= 3; id++ {
		commands = append(commands, &metav1.Command{
			Command: &metav1.Command_RegisterNode{RegisterNode: &metav1.RegisterNode{Node: &metav1.Node{
				NodeId:           id,
				StoreId:          fmt.Sprint("store-", id),
				StartNumber:      1,
				ClientAddr:       fmt.Sprint("c:", id),
				PeerAddr:         fmt.Sprint("p:", id),
				SupportedVersion: uint32(raftcore.Version6),
			}}},
		})
	}

	commands = append(commands,
		&metav1.Command{
			Command: &metav1.Command_SetTarget{SetTarget: &metav1.SetTarget{GroupId: 1, Voters: []uint64{1, 2, 3}}},
		},
		&metav1.Command{
			Command: &metav1.Command_CreateCoordinators{CreateCoordinators: &metav1.CreateCoordinators{Groups: 1}},
		},
		&metav1.Command{
			Command: &metav1.Command_CreateTopic{
				CreateTopic: &metav1.CreateTopic{
					Name:       "t",
					Partitions: 2,
					Replicas:   3,
					RequestId:  make([]byte, metadata.RequestIDBytes),
				},
			},
		})

	payloads := marshalCommands(append(commands, laterCommands...)...)
	d.appendLogEntries(raftcore.MetadataGroup, len(payloads), payloads...)
	d.appendLogEntries(coordinatorGroup, 1, marshalCommands(&coordinatorv1.Command{
		Command: &coordinatorv1.Command_Commit{Commit: &coordinatorv1.Commit{
			Group:   "ahead",
			Offsets: []*coordinatorv1.Committed{{TopicId: firstTopicID, Offset: 12, Metadata: "mine"}},
		}},
	})...)

	d.appendLogEntries(topicGroup, 1, recordBatchOf(t, 5), recordBatchOf(t, 3))
	return d
}

func (d *testDisk) buildReport() *Report {
	d.t.Helper()
	r, err := BuildReport(d.kv, partition.Limits{})
	if err != nil {
		d.t.Fatal(err)
	}
	return r
}

func TestReportHasCommitAndLogEndOffsets(t *testing.T) {
	r := newPopulatedDisk(t).buildReport()
	if len(r.Replicas) != 3 || r.Replicas[2].CommittedEndOffset != 5 || r.Replicas[2].EndOffset != 8 ||
		r.Replicas[2].Term != 4 || r.Replicas[2].LastTerm != 3 {
		t.Errorf("BuildReport() replicas = %+v, want 3, the last with CommittedEndOffset 5, EndOffset 8, "+
			"Term 4 and LastTerm 3", r.Replicas)
	}

	if len(r.ConsumerOffsets) != 1 ||
		r.ConsumerOffsets[0] != (CommittedOffset{coordinatorGroup, "ahead", topicGroup, 12, "mine", nil, false}) {
		t.Errorf("BuildReport() consumer offsets = %+v, want only group \"ahead\" at offset 12 with metadata \"mine\"",
			r.ConsumerOffsets)
	}

	if r.Metadata == nil || len(r.Metadata.Nodes) != 3 || len(r.Metadata.Partitions) != 3 {
		t.Errorf("BuildReport() metadata = %+v, want 3 nodes and 3 partitions", r.Metadata)
	}
	if _, err := BuildReport(store.NewMem(), partition.Limits{}); !errors.Is(err, ErrNoCluster) {
		t.Errorf("BuildReport(empty store) = %v, want ErrNoCluster", err)
	}
}

func TestAppliedPlanRecoversStore(t *testing.T) {
	d := newPopulatedDisk(t)
	plan := mustBuildPlan(t, []raftcore.NodeID{2, 3}, d.buildReport())
	if g := groupRecoveryOf(t, plan, topicGroup+1); !g.RecreateEmpty || g.SoleVoterNode != 1 {
		t.Fatalf("recovery of partition 1, which has no surviving replica = %+v, want it recreated empty on node 1", g)
	}

	v, err := d.kv.View()
	if err != nil {
		t.Fatal(err)
	}

	self, _, err := store.LoadNodeRecord(v)
	if err := errors.Join(err, v.Close()); err != nil {
		t.Fatal(err)
	}

	d.commitBatch(func(b *store.Batch) {
		if err := plan.AddWritesToBatch(d.kv, self, "", 1, b); err != nil {
			t.Fatal(err)
		}
	})

	r := d.buildReport()
	if r.RecoveryNumber != plan.RecoveryNumber || r.NodeStartCount != 7 || len(r.Replicas) != 4 {
		t.Errorf("BuildReport() after recovery = %+v, want recovery number %v, start count 7 and 4 replicas",
			r, plan.RecoveryNumber)
	}

	for _, one := range r.Replicas {
		if len(one.VoterSets) != 1 || len(one.VoterSets[0]) != 1 || one.Term != plan.NewTerm {
			t.Errorf("group %d after recovery has term %d and voters %v, want term %d and one voter",
				one.Group, one.Term, one.VoterSets, plan.NewTerm)
		}
	}

	if topic := r.Replicas[2]; topic.CommittedEndOffset != 8 || topic.EndOffset != 8 {
		t.Errorf("partition replica after recovery = %+v, want CommittedEndOffset and EndOffset 8", topic)
	}
	if len(r.ConsumerOffsets) != 0 {
		t.Errorf("consumer offsets beyond the log end after recovery = %+v, want none", r.ConsumerOffsets)
	}
	if m := r.Metadata; len(m.Nodes) != 1 || len(m.Partitions) != 3 || len(m.Partitions[1].AssignedReplicas) != 1 {
		t.Errorf("metadata after recovery = %+v, want 1 node and 3 partitions, the second with 1 replica", m)
	}
	if again, err := BuildPlan([]*Report{r}, nil); err != nil || len(again.GroupRecoveries) != 0 ||
		again.HealthyGroupCount != 4 {
		t.Errorf("BuildPlan() after recovery = %+v, %v, want no recoveries and 4 healthy groups", again, err)
	}
}

// corruptKV is a store in which reading one Raft group's hard state fails with a corruption error.
type corruptKV struct {
	store.KV
	group raftcore.GroupID
}

func (r corruptKV) View() (store.View, error) {
	v, err := r.KV.View()
	return corruptView{v, r.group}, err
}

type corruptView struct {
	store.View
	group raftcore.GroupID
}

func (v corruptView) Get(key []byte) ([]byte, error) {
	if g, hard, ok := store.RaftGroupOfKey(key); ok && hard && g == v.group {
		return nil, &store.CorruptionError{Group: g, File: "00000001.seg", Err: errors.New("a bit")}
	}
	return v.View.Get(key)
}

// A recovery report must not count a replica that is about to be replaced. The node discards that
// replica on startup, so it cannot be part of a quorum.
func TestReportOmitsReplicaBeingReplaced(t *testing.T) {
	replace := &metav1.ReplaceReplica{GroupId: uint64(topicGroup), ReplicaId: 1, Damage: "bad checksum"}
	r := newPopulatedDisk(t, &metav1.Command{Command: &metav1.Command_ReplaceReplica{ReplaceReplica: replace}}).
		buildReport()
	i := slices.IndexFunc(r.Metadata.Partitions, func(p Partition) bool { return p.Group == topicGroup })
	if got, want := r.Metadata.Partitions[i].AssignedReplicas, []raftcore.ReplicaID{2, 3, 4}; !slices.Equal(got, want) {
		t.Errorf("AssignedReplicas while replica 1 is being replaced = %v, want %v", got, want)
	}
}

func TestReportContinuesPastCorruptReplica(t *testing.T) {
	r, err := BuildReport(corruptKV{newPopulatedDisk(t).kv, topicGroup}, partition.Limits{})
	if err != nil {
		t.Fatal(err)
	}

	if len(r.Replicas) != 2 || len(r.CorruptReplicas) != 1 || r.CorruptReplicas[0].Group != topicGroup {
		t.Errorf(
			"BuildReport() has intact replicas %+v and corrupt replicas %+v, "+
				"want 2 intact and only group %d corrupt", r.Replicas, r.CorruptReplicas, topicGroup)
	}
}

func TestRecoverySkipsWhatUndoneOneHasUsed(t *testing.T) {
	recoverAfter := func(undone uint64) (*Plan, *Report) {
		d := newPopulatedDisk(t)
		r := d.buildReport()
		r.UndoneCount = undone
		plan := mustBuildPlan(t, []raftcore.NodeID{2, 3}, r)
		d.commitBatch(func(b *store.Batch) {
			self := store.Node{Cluster: r.ClusterID, NodeID: 1, Start: r.NodeStartCount}
			if err := plan.AddWritesToBatch(d.kv, self, "", 1, b); err != nil {
				t.Fatal(err)
			}
		})
		return plan, d.buildReport()
	}

	first, afterFirst := recoverAfter(0)
	second, afterSecond := recoverAfter(1)
	if second.RecoveryNumber.RecoveryCount() != 2 || second.NewTerm != first.NewTerm+RecoveryTermIncrement ||
		len(second.metadataCommands()) != len(first.metadataCommands())+1 {
		t.Errorf("plan after an undo = %+v, want it to skip the number, terms and IDs of %+v", second, first)
	}
	if got, used := afterSecond.NodeStartCount, afterFirst.NodeStartCount; got < used+startsToSkip {
		t.Errorf("start count after an undo = %d, want it far above %d", got, used)
	}
}
