package controller

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// newRebuildingCluster returns a cluster in which the original replicas on node 3 have room for a
// snapshot only in place of their data. Their replacements refuse the snapshot too.
func newRebuildingCluster(t *testing.T, partitions uint32, spareRacks ...string) *diskCluster {
	d := newDiskCluster(t, partitions, spareRacks...)
	d.clusterVersion = raftcore.Version9
	d.applyMetadataCommand(metadata.NewRaiseVersionCommand(raftcore.Version9, "c"))
	d.blockReplicaMoves = true
	d.ignoreLeaderTransfers = true
	d.refusingNode = 3

	d.nodeReportMutators[1] = func(rep *raftv1.NodeReport) {
		d.addSizes(1, rep)
		for _, led := range rep.GetLed() {
			if g := d.group(raftcore.GroupID(led.GetGroupId())); led.GetTargetId() == 0 && !g.Moving {
				led.SnapshotRefusals = []*raftv1.SnapshotRefusal{
					{ReplicaId: replicaOnNode3(g), MissingBytes: gib, Replaceable: true},
				}
			}
		}
	}

	d.tick(20)
	return d
}

func replicaOnNode3(g *metadata.Group) uint64 {
	i := slices.IndexFunc(g.Current, func(m metadata.Member) bool { return m.Node == 3 })
	return uint64(g.Current[i].ID)
}

func (d *diskCluster) wantRebuilding(want ...int) {
	d.t.Helper()

	var got []int
	for i, g := range d.partitions {
		if d.group(g).RebuildsInPlace() {
			got = append(got, i)
		}
	}

	if !slices.Equal(got, want) {
		d.t.Fatalf("partitions %v are being rebuilt in place, want %v", got, want)
	}
}

func TestRebuildsForSpaceRunOneAtATime(t *testing.T) {
	d := newRebuildingCluster(t, 3)
	d.tick(200)
	d.metadataTerm++
	d.tick(200)
	d.wantRebuilding(0)

	// A corrupt replica does not wait.
	g := d.group(d.partitions[2])
	d.nodeReportMutators[3] = func(rep *raftv1.NodeReport) {
		rep.Failed = []*raftv1.FailedReplica{{GroupId: uint64(g.ID), ReplicaId: replicaOnNode3(g), Damage: "7.seg"}}
	}
	d.tick(20)
	d.wantRebuilding(0, 2)

	// The next rebuild waits for a refusal that is based on the remaining space.
	d.blockReplicaMoves = false
	d.tick(1)
	d.blockReplicaMoves = true
	d.tick(40)
	d.wantRebuilding()

	d.tick(40)
	d.wantRebuilding(1)
}

func TestRebuildKeepsItsReservation(t *testing.T) {
	d := newRebuildingCluster(t, 1)
	other := d.createTopic("other", 1, 1)[0]
	d.partitions = append(d.partitions, other)
	d.groups[other].leader = 0
	d.capacity[3] = 19 * gib
	d.tick(20)

	if got := d.requestSpace(1, 3); !strings.Contains(fmt.Sprint(got.Err), "4 GiB reserved") {
		t.Errorf("space request = %+v, want it rejected because of the rebuild's reservation", got)
	}
}

func TestRebuildThatKeepsRefusingMoves(t *testing.T) {
	d := newRebuildingCluster(t, 1, "c")
	d.tick(50)
	d.wantRebuilding(0)

	d.tick(100)
	d.wantAssigned(3, 0)
	d.wantAssigned(4, 1)
}

func TestSpaceLossKeepsLiveSource(t *testing.T) {
	for draining, dead := range map[raftcore.NodeID]raftcore.NodeID{2: 3, 3: 2} {
		d := newDiskCluster(t, 1, "b", "c")
		d.blockReplicaMoves = true
		d.drainNode(uint64(draining))
		d.ticksSinceLastMessage[dead] = 100
		d.tick(20)
		d.wantAssigned(5, 1)

		d.refusingNode = 5
		d.tick(20)
		d.wantAssigned(draining, 1)
		d.wantAssigned(dead, 0)
	}
}

// These moves must not be canceled. They continue as soon as another node has room.
func TestSpaceAdviceForOpenMoveWorks(t *testing.T) {
	removeNode3 := func(d *diskCluster) {
		d.applyMetadataCommand(&metav1.Command{Command: &metav1.Command_RemoveNode{
			RemoveNode: &metav1.RemoveNode{NodeId: 3, Force: true},
		}})
	}

	for name, cause := range map[string]func(*diskCluster){
		"replication factor": (*diskCluster).raiseReplicationFactor,
		"removed node":       removeNode3,
		"manual move from a removed node": func(d *diskCluster) {
			d.moveReplicas(d.partitions[0], 1, 2, 4)
			removeNode3(d)
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDiskCluster(t, 1, "c", "c")
			d.capacity[5] = 0
			d.blockReplicaMoves = true
			d.refusingNode = 4
			cause(d)
			d.tick(40)
			d.wantFinding("Alternatively, delete a topic", "add a node")

			d.capacity[5] = 19 * gib
			d.tick(20)
			d.wantAssigned(5, 1)
		})
	}
}

func TestSpaceAdviceNamesDownNode(t *testing.T) {
	d := newRebuildingCluster(t, 1)
	d.ticksSinceLastMessage[2] = 100
	d.tick(100)

	d.wantFinding("Alternatively, start node 2,")
}

// A topic that is created before the next tick must already avoid the node.
func TestSpaceReportIsPublishedImmediately(t *testing.T) {
	d := newDiskCluster(t, 1, "c")
	d.capacity[4] = gib
	d.tick(1) // the reports follow the tick

	if got := *d.healthFindings.NodesLowOnSpace.Load(); !slices.Equal(got, []raftcore.NodeID{4}) {
		t.Errorf("nodes low on space = %v, want [4]", got)
	}
}
