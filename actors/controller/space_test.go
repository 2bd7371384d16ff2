package controller

import (
	"slices"
	"strings"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

const gib = 1 << 30

// diskCluster is a testCluster with disks of 100 GiB, of which 10 GiB must stay free.
type diskCluster struct {
	*testCluster
	partitions []raftcore.GroupID
	// capacity is each node's free space without its replicas.
	capacity map[raftcore.NodeID]uint64
	sizes    map[raftcore.GroupID]uint64
	// refusingNode refuses the snapshots of its new replicas.
	refusingNode raftcore.NodeID
}

// newDiskCluster puts partitions of 4 GiB on nodes 1 to 3 in racks a, b and c. It then adds one
// node with 19 GiB free, which is room for two replicas, to each of spareRacks.
func newDiskCluster(t *testing.T, partitions uint32, spareRacks ...string) *diskCluster {
	d := &diskCluster{
		testCluster: newRebalancingCluster(t, 30, "a", "b", "c"),
		capacity:    map[raftcore.NodeID]uint64{1: 100 * gib, 2: 100 * gib, 3: 100 * gib, 4: 19 * gib, 5: 19 * gib},
		sizes:       map[raftcore.GroupID]uint64{},
	}

	d.setRebalancing(false)

	d.partitions = d.createTopic("t", partitions, 3)
	for _, g := range d.partitions {
		d.sizes[g] = 4 * gib
		d.groups[g].leader = 1
	}

	d.joinNodes(spareRacks...)
	for n := range d.capacity {
		d.nodeReportMutators[n] = func(rep *raftv1.NodeReport) { d.addSizes(n, rep) }
	}

	d.tick(5)
	return d
}

func (d *diskCluster) addSizes(n raftcore.NodeID, rep *raftv1.NodeReport) {
	rep.DiskBytes = 100 * gib
	rep.DiskFreeBytes = d.capacity[n]
	for id, g := range d.groups {
		if slices.ContainsFunc(g.members, func(m metadata.Member) bool { return m.Node == n }) {
			rep.DiskFreeBytes -= min(rep.DiskFreeBytes, d.sizes[id])
		}
	}

	for _, led := range rep.GetLed() {
		g := d.group(raftcore.GroupID(led.GetGroupId()))
		led.ReplicaBytes = d.sizes[g.ID]
		for _, m := range g.Open.Voters {
			if m.Node == d.refusingNode {
				led.SnapshotRefusals = []*raftv1.SnapshotRefusal{{ReplicaId: uint64(m.ID), MissingBytes: gib}}
			}
		}
	}
}

func (d *diskCluster) group(id raftcore.GroupID) *metadata.Group {
	g, _ := d.metadataStateMachine.State().Group(id)
	return &g
}

// wantAssigned checks how many partitions have a replica on node n, or are moving there.
func (d *diskCluster) wantAssigned(n raftcore.NodeID, want int) {
	d.t.Helper()

	got := 0
	for _, g := range d.partitions {
		if slices.Contains(d.group(g).DesiredNodes(), n) {
			got++
		}
	}

	if got != want {
		d.t.Fatalf("node %d is assigned %d partitions, want %d; actions: %v", n, got, want, d.controllerActionLog)
	}
}

func (d *diskCluster) wantFinding(parts ...string) {
	d.t.Helper()

	text := ""
	for _, f := range d.healthFindings.Load() {
		text += f.What + " " + f.Why + " " + f.Try + "\n"
	}

	for _, part := range parts {
		if !strings.Contains(text, part) {
			d.t.Fatalf("findings = %q, want them to contain %q", text, part)
		}
	}
}

func (d *diskCluster) requestSpace(partition int, nodes ...raftcore.NodeID) SpaceResponse {
	reply := make(chan SpaceResponse, 1)
	d.system.Root.Send(d.controllerPID, &SpaceRequest{d.partitions[partition], nodes, reply})
	d.dispatcher.runQueued()

	return <-reply
}

func (d *diskCluster) killNode3() { d.ticksSinceLastMessage[3] = 100 }

func (d *diskCluster) raiseReplicationFactor() {
	d.setReplicationFactor(d.group(d.partitions[0]).Topic.GetTopicId(), 4)
	d.clusterVersion = raftcore.Version8
}

// Of eleven large replicas, two fit. The others wait, and the small one after them is still moved.
func TestSpaceLimitsEveryRepair(t *testing.T) {
	for name, cause := range map[string]func(*diskCluster){
		"dead node":          (*diskCluster).killNode3,
		"drain":              func(d *diskCluster) { d.drainNode(3) },
		"replication factor": (*diskCluster).raiseReplicationFactor,
	} {
		t.Run(name, func(t *testing.T) {
			d := newDiskCluster(t, 12, "c")
			d.sizes[d.partitions[11]] = 1

			cause(d)
			d.tick(100)
			d.wantAssigned(4, 3)
			d.wantFinding("disk space: 9 (36 GiB in total)", "node 4 once that node has 3.1 GiB more", "--rack c")

			d.capacity[4] = 100 * gib
			d.tick(100)
			d.wantAssigned(4, 12)
		})
	}
}

// A new controller counts a move in progress, even if no leader reports the size of its replica.
func TestSpaceStaysReservedAfterFailover(t *testing.T) {
	d := newDiskCluster(t, 4, "c")
	d.blockReplicaMoves = true
	d.killNode3()
	d.tick(50)

	d.groups[d.partitions[0]].leader = 0
	d.metadataTerm++
	d.tick(2)
	if got := d.requestSpace(3, 4); got.Err == nil {
		t.Errorf("space request during the warm-up = %+v, want an error", got)
	}

	d.tick(200)
	d.wantAssigned(4, 2)
}

// The destination's last report is older than the moves that have filled its disk.
func TestSpaceStaysReservedUntilNextReport(t *testing.T) {
	d := newDiskCluster(t, 4, "c")
	d.killNode3()
	d.ticksSinceLastMessage[4] = -100 // alive, but sends no reports
	d.tick(50)

	d.wantAssigned(4, 2)
}

func TestSpaceRequestsShareOneLedger(t *testing.T) {
	d := newDiskCluster(t, 4, "c")
	for _, partition := range []int{2, 3, 3, 0} {
		got := d.requestSpace(partition, 1, 2, 4)
		if fits := partition != 0; (got.Err == nil) != fits || got.Provisional {
			t.Fatalf("space request for partition %d = %+v, want final, success = %v", partition, got, fits)
		}
	}

	// The controller cannot use the space for other partitions until the reservations expire.
	d.groups[d.partitions[2]].leader, d.groups[d.partitions[3]].leader = 0, 0
	d.tick(40)
	d.killNode3()
	d.tick(20)
	d.wantAssigned(4, 0)

	d.tick(100)
	d.wantAssigned(4, 2)
}

func TestSpaceShortageAndRackSpread(t *testing.T) {
	d := newDiskCluster(t, 4, "c", "a")
	d.drainNode(3)
	d.tick(100)
	d.wantAssigned(5, 0)
	d.wantFinding("mrctl node drain 3 --cancel")

	// A replica in a worse rack is better than a dead one.
	d.killNode3()
	d.tick(100)
	d.wantAssigned(5, 2)

	d.setRebalancing(true)
	d.tick(2 * testRebalanceAfterTicks)
	d.wantAssigned(4, 2)
	d.wantFinding("disk space: 2 (8 GiB in total)", "zone repair")
}

func TestSpaceLossRedirectsThenCancelsMove(t *testing.T) {
	d := newDiskCluster(t, 1, "c", "a")
	d.blockReplicaMoves = true
	d.killNode3()
	d.tick(20)

	// The part of the replica that has arrived is no reason to stop.
	d.capacity[4] = 11 * gib
	d.tick(20)
	d.wantAssigned(4, 1)

	d.capacity[4] = 550 << 20
	d.tick(20)
	d.wantAssigned(5, 1)

	d.refusingNode = 5
	d.tick(10)
	for range 50 {
		d.tick(1)
		d.wantAssigned(3, 1)
	}
	d.wantFinding("start node 3 again", "node 5 once that node has 1 GiB more")
}

func TestSpaceLossCancelsManualMove(t *testing.T) {
	d := newDiskCluster(t, 1, "c", "c")
	d.blockReplicaMoves = true
	d.moveReplicas(d.partitions[0], 1, 2, 4)
	d.refusingNode = 4
	d.tick(20)

	d.wantAssigned(3, 1)
	if !d.group(d.partitions[0]).Pinned {
		t.Error("the partition is not pinned after its move was canceled, want it pinned")
	}
}

// Moves that add a replica stay open when their destination fills up. They must block neither
// leader balancing nor other moves.
func TestSpaceStalledMovesBlockNothing(t *testing.T) {
	d := newDiskCluster(t, movesPerNodeMax+4, "c")
	d.capacity[4] = 100 * gib
	d.blockReplicaMoves = true
	d.raiseReplicationFactor()
	d.tick(20)

	d.capacity[4] = 0
	d.tick(200)
	d.wantAssigned(4, movesPerNodeMax)
	d.wantFinding("disk space: 12 ")
	if d.countLoggedActions("transfer") == 0 {
		t.Errorf("actions = %v, want leadership transfers", d.controllerActionLog)
	}

	d.joinNodes("c")
	d.capacity[5] = 11 * gib
	d.sizes[d.partitions[movesPerNodeMax]] = 1
	d.tick(20)
	d.wantAssigned(5, 1)
}
