package main

import (
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/test/sim/tiered"
)

const bucketMaintenanceIntervalMax = 400 * time.Millisecond

// bucketUser is the remote storage of one incarnation of a node.
type bucketUser struct {
	driver    *tieringDriver
	storage   *tiering.Storage
	core      func() *dispatch.Core
	isRunning func() bool
}

// startUser sets the node's remote storage in c, and starts its maintenance.
func (d *tieringDriver) startUser(
	c *dispatch.Config, self store.Node, u *bucketUser, b tiered.Client, run func(func()),
) {
	b.Bucket = d.checker.Bucket
	u.driver = d
	u.storage = &tiering.Storage{
		Bucket: b, Run: run, Random: d.rnd.Uint64, Recovery: self.Recovery, Location: bucketLocation, Node: self.NodeID,
		Metadata: func() *metadata.State { return u.core().Table().Meta },
		// All nodes have the same bucket, so one request stands for those of the peers.
		FindAtPeers:       func(name string, _ []raftcore.NodeID, _ int) error { return u.storage.Find(name) },
		VerifyAfterMillis: d.verifyAfter.Milliseconds(), SweepAfterMillis: d.sweepAfter.Milliseconds(),
		ObjectBytesMax: d.objectBytes, SectionBytes: d.sectionBytes,
	}

	c.Replica.RemoteStorage = u.storage
	u.scheduleMaintenance()
}

// configureNode gives a starting node its remote storage.
func (d *tieringDriver) configureNode(n *node, c *dispatch.Config) {
	if d == nil {
		return
	}

	client := tiered.Client{
		// Only a background job can sleep. It has no sleep function while the simulator ends it.
		Sleep:       func(delay time.Duration) bool { return n.reader.sleep != nil && n.reader.sleep(delay) },
		CheckDelete: d.checker.CheckDelete,
	}
	user := &bucketUser{
		core:      func() *dispatch.Core { return n.routerCore },
		isRunning: nodeIncarnation{n, n.incarnation}.IsRunning,
	}
	d.startUser(c, n.storedIdentity, user, client, n.disk.runInBackground)
	user.storage.StartNumber = n.storedIdentity.Start
}

// configureRecoveredNode is configureNode after a disaster recovery. Its requests take no time.
func (d *tieringDriver) configureRecoveredNode(n *recoveredNode, self store.Node, c *dispatch.Config) {
	if d == nil {
		return
	}

	c.Replica.RetentionTicks = retentionCheckIntervalTicks
	user := &bucketUser{core: func() *dispatch.Core { return n.routerCore }, isRunning: func() bool { return true }}
	d.startUser(c, self, user, tiered.Client{CheckDelete: d.checkDeleteAfterRecovery}, n.Schedule)
}

// locationOf returns the remote storage with which n registers.
func (d *tieringDriver) locationOf(n *node) string {
	if d == nil {
		return ""
	}
	return bucketLocation
}

func (u *bucketUser) scheduleMaintenance() {
	u.driver.sim.eventLoop.scheduleAfter(u.driver.upTo(bucketMaintenanceIntervalMax), func() {
		if !u.isRunning() {
			return
		}

		u.storage.Run(func() {
			if err := u.maintain(); err != nil {
				u.driver.sim.logf("node %d cannot maintain the bucket: %v", u.storage.Node, err)
			}
			u.scheduleMaintenance()
		})
	})
}

// maintain does a node's periodic work on the bucket. It also plays the operator who ends a conflict,
// which a late write of an old token causes even without a clone.
func (u *bucketUser) maintain() error {
	if u.storage.IsFailing() {
		u.driver.sim.logf("node %d checks the bucket again: %v", u.storage.Node, u.storage.CheckUpload())
	}

	now := u.core().Time()
	if !now.Agreed || u.core().Leader(raftcore.MetadataGroup).Node != u.storage.Node || hasMetadataBacklog(u.core()) {
		return nil
	}

	if claimed := u.storage.Metadata().RemoteStorage(); claimed.GetHasConflict() && !u.driver.hasClone {
		u.driver.checker.CountEvent(tiered.ConflictResolved)
		u.propose(u.storage.ClaimCommand(claimed, now.Millis))
		return nil
	}

	command, err := u.storage.Maintain(now.Millis)
	if command != nil {
		u.propose(command)
	}
	return err
}

// metadataBacklogEntriesMax stops periodic proposals, which would pile up in a slow Raft group.
const metadataBacklogEntriesMax = 16

func hasMetadataBacklog(core *dispatch.Core) bool {
	published := publishedStatusOf(core, raftcore.MetadataGroup)
	return published == nil || published.Load().Last > published.Load().Applied+metadataBacklogEntriesMax
}

func (u *bucketUser) propose(c *metav1.Command) {
	reply := proposeReplyFunc(func(res actors.ProposeResult) {
		if v := res.Outcome.Verdict; res.Err == nil && v != raftcore.Accepted && v != raftcore.Duplicate {
			u.driver.sim.failf("a command of the bucket's maintenance is rejected", "%v: %v", c, res.Outcome)
		}
	})
	u.core().Dispatch(dispatch.Routed{
		Group: raftcore.MetadataGroup, Msg: &actors.Propose{Payload: marshalCommand(c), Reply: reply},
	})
}

// onRecovery must be called before the recovered nodes start.
func (d *tieringDriver) onRecovery(rc *recoveredCluster) {
	if d != nil {
		d.recovered = rc
	}
}

// runUntilCloneStarts lets the recovered cluster offload and sweep before the lost nodes return.
func (d *tieringDriver) runUntilCloneStarts() {
	if d != nil {
		d.sim.eventLoop.runUntil(d.sim.eventLoop.now + 3*d.sweepAfter)
		d.hasClone = true
	}
}

// checkDeleteAfterRecovery checks that neither the recovered cluster nor the lost nodes delete an
// object that the recovered cluster lists, or that may have records which the recovery has lost.
func (d *tieringDriver) checkDeleteAfterRecovery(name string, id tiered.ObjectID) {
	sim := d.sim
	d.checker.CountEvent(tiered.DeletedAfterRecovery)

	i := slices.IndexFunc(sim.topicAdmin.trackedTopics, func(r *trackedTopic) bool { return r.topicID == id.Topic })
	topic := sim.topicAdmin.trackedTopics[i]
	if topic.deletionRequested {
		return
	}

	g := topic.partitions[id.Partition].group
	isExpired, isNeeded := false, id.Recovery == 0
	for _, n := range d.recovered.nodes {
		if err := withPartitionView(n.kv, g, func(v store.View, generation uint64) error {
			prefix := store.StateMachineKeyPrefix(g, generation)
			start, _, err := partition.ReadBounds(v, prefix)
			if err != nil {
				return err
			}

			isExpired = isExpired || id.To <= start
			return partition.ScanRemoteObjects(v, prefix, id.To-1, func(o *partition.RemoteObject) bool {
				isNeeded = isNeeded || o.Name == name
				return false
			})
		}); err != nil {
			sim.failf("the store can't be read", "node %d, group %d: %v", n.id, g, err)
		}
	}

	if isNeeded && !isExpired {
		sim.failf("an object within retention is deleted after a recovery", "%s", name)
	}
}
