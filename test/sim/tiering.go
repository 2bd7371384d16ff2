package main

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
	"github.com/multiraftd/multiraftd/test/sim/compacted"
	"github.com/multiraftd/multiraftd/test/sim/sweep"
	"github.com/multiraftd/multiraftd/test/sim/tiered"
)

// tieredSeedBit marks the seed of a simulation that has a bucket.
const tieredSeedBit = 1 << 63

const (
	bucketLocation = "sim"
	// bucketSettleTimeout covers the retry of a failed sweep, which takes a minute, and two more sweeps.
	bucketSettleTimeout = 2 * time.Minute
)

// seedRunsTieringScenario selects half of the seeds for runTieringScenario.
func seedRunsTieringScenario(seed uint64) bool { return seed%4 < 2 }

// runTieringScenario runs one of the other scenarios with tiered topics.
func runTieringScenario(seed uint64, logLine func(string)) sweep.Result {
	scenarios := []func(uint64, func(string)) sweep.Result{
		runStandardScenario, runStandardScenario, runStandardScenario, runDisasterScenario,
		runTransactionScenario, runTransactionScenario, runQueueScenario, runQueueScenario, runMirrorScenario,
	}

	r := scenarios[rand.New(rand.NewPCG(seed, 150)).IntN(len(scenarios))](seed|tieredSeedBit, logLine)
	r.Seed = seed
	if r.Violation != "" {
		r.Violation = "tiering: " + r.Violation
	}
	return r
}

// tieringDriver gives the nodes a bucket, changes the topics' tiering settings, and feeds the checks
// of package tiered. Its methods do nothing if it is nil.
type tieringDriver struct {
	sim     *simulation
	rnd     *rand.Rand
	checker *tiered.Checker

	verifyAfter, sweepAfter   time.Duration
	objectBytes, sectionBytes int64
	deletesOnDisable          bool

	partitions map[raftcore.GroupID]*tiered.Partition
	recovered  *recoveredCluster // nil before a disaster recovery
	hasClone   bool              // the nodes that a recovery has left behind are running
}

// newTieringDriver returns nil unless the seed has tieredSeedBit.
func newTieringDriver(sim *simulation) *tieringDriver {
	if sim.seed&tieredSeedBit == 0 {
		return nil
	}

	rnd := rand.New(rand.NewPCG(sim.seed, 151))
	d := &tieringDriver{sim: sim, rnd: rnd, partitions: map[raftcore.GroupID]*tiered.Partition{}}
	d.verifyAfter = 50*time.Millisecond + d.upTo(500*time.Millisecond)
	d.sweepAfter = 2*clockSkewMax + d.upTo(3*time.Second)
	d.sectionBytes = 50 + rnd.Int64N(600)
	d.objectBytes = d.sectionBytes * (1 + rnd.Int64N(8))

	// The wait has ended by the fastest clock, and the sweep is due by the most skewed one.
	bucket := tiered.NewBucket(tieredClusterAdapter{sim}, rnd, d.verifyAfter*(100-2*clockDriftPercentMax)/100)
	d.checker = tiered.NewChecker(bucket, d.sweepAfter-2*clockSkewMax)
	return d
}

func (d *tieringDriver) upTo(limit time.Duration) time.Duration {
	return time.Duration(d.rnd.Int64N(int64(limit)))
}

// adjustFaults lets uploads and sweeps run during the fault phase. Both need a leader that lasts.
func (d *tieringDriver) adjustFaults(c *simConfig) {
	if d != nil {
		c.faultPhaseDuration += d.sweepAfter
		c.faultIntervalMax *= time.Duration(1 + d.rnd.IntN(3))
	}
}

// start begins to change the topics' settings and to compare reads, until the fault phase ends. It
// usually runs the simulation until the cluster has claimed the bucket.
func (d *tieringDriver) start() {
	if d == nil {
		return
	}

	// The checks of a mirror need all of its records.
	isMirror := d.committedMetadata().HasTopic(metadata.IsFollowing)
	d.deletesOnDisable = d.rnd.IntN(6) == 0 && !isMirror
	d.alterSettingsLoop()
	d.compareLoop()

	// Under faults, the first claim of the bucket takes most of the fault phase.
	if d.rnd.IntN(8) > 0 {
		d.sim.eventLoop.await(progressTimeout, func() bool {
			claimed := d.committedMetadata().RemoteStorage()
			return claimed != nil && !claimed.GetIsClaiming()
		})
	}
}

// maybeKeepBucketDown starts an outage that lasts until awaitBucketSettled. The checks in between
// then show that appends and replica moves do not need the bucket.
func (d *tieringDriver) maybeKeepBucketDown() {
	if d != nil {
		d.checker.IsDown = d.rnd.IntN(3) == 0
	}
}

// isWithoutBucket reports whether g is a topic's partition during an outage. If it is tiered, its leader
// leaves the nodes that have noticed the outage, however recently it has moved.
func (d *tieringDriver) isWithoutBucket(g raftcore.GroupID) bool {
	if d == nil || !d.checker.IsDown {
		return false
	}

	t, _ := findPartition(d.committedMetadata(), g)
	return t != nil
}

func (d *tieringDriver) alterSettingsLoop() {
	sim := d.sim
	if sim.faultPhaseOver || d.recovered != nil {
		return
	}

	sim.eventLoop.scheduleAfter(d.upTo(electionTimeout/2), d.alterSettingsLoop)
	leader := sim.leaderOf(raftcore.MetadataGroup)
	if leader == nil || hasMetadataBacklog(leader.routerCore) {
		return
	}

	for _, r := range sim.topicAdmin.trackedTopics {
		t, exists := leader.routerCore.Table().Meta.Topic(r.topicID)
		if exists && d.mayBeTiered(r) && (!t.GetConfig().GetWasTiered() || d.rnd.IntN(12) == 0) {
			d.alterSettings(r, t.GetConfig().GetWasTiered() && d.rnd.IntN(3) == 0)
		}
	}
}

func (d *tieringDriver) mayBeTiered(r *trackedTopic) bool {
	return r != d.sim.compaction.topic && !metadata.CleanupPolicyOf(r.createCommand.GetConfig()).Compact
}

func (d *tieringDriver) alterSettings(r *trackedTopic, turnsOff bool) {
	c := &metav1.AlterTopic{TopicId: r.topicID}
	set := func(name string, value any) {
		c.Settings = append(c.Settings, &metav1.TopicSetting{Name: name, Value: new(fmt.Sprint(value))})
	}

	millis, bytes := 1+d.rnd.Int64N(8<<d.rnd.IntN(8)), 1+d.rnd.Int64N(2000)
	switch d.rnd.IntN(4) {
	case 0:
		millis = -2
	case 1, 2:
		bytes = -2
	}

	set(topicsetting.LocalRetentionBytes, bytes)
	set(topicsetting.LocalRetentionMs, millis)
	set(topicsetting.RemoteLogDeleteOnDisable, d.deletesOnDisable)
	set(topicsetting.RemoteStorageEnable, !turnsOff)
	set(topicsetting.SegmentBytes, 1+d.rnd.Int64N(2*d.objectBytes))
	set(topicsetting.SegmentMs, 1+d.rnd.Int64N(500))

	d.sim.proposeMetadata(nil, &metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: c}},
		func(res actors.ProposeResult) {
			d.sim.logf("the tiering settings %v have the result %v, %v", c, res.Outcome.Verdict, res.Err)
			if res.Err == nil && res.Outcome.Verdict == raftcore.Accepted && turnsOff {
				d.checker.CountEvent(tiered.TurnedOff)
			}
		})
}

// timestampOf returns the timestamp of a record, which varies only if there are searches to compare.
func (d *tieringDriver) timestampOf(value uint64) int64 {
	if d == nil {
		return 1
	}
	return 1 + int64(value*fnvPrime>>8%2000)
}

// sections returns the source of remote records without faults, or nil if the run has no bucket.
func (d *tieringDriver) sections() partition.SectionSource {
	if d == nil {
		return nil
	}
	return d.checker.Bucket
}

// sectionsWithFaults is like sections, but its reads can fail.
func (d *tieringDriver) sectionsWithFaults() partition.SectionSource {
	if d == nil {
		return nil
	}
	return d.checker.ClientSections()
}

// onEntryApplied passes an entry to the checks when the first replica, on node n, has applied it.
func (d *tieringDriver) onEntryApplied(n *node, g raftcore.GroupID, m actors.Machine, a *compacted.AppliedEntry) {
	if d == nil || a == nil {
		return
	}

	switch m := m.(type) {
	case *metadata.StateMachine:
		d.checker.OnMetadata(m.State())
	case *partition.StateMachine:
		if err := d.applyToPartition(g, a, m.Summary()); err != nil {
			d.sim.failf("a tiered partition differs from an untiered one", "node %d, group %d, entry %d: %v",
				n.id, g, a.Position.Index, err)
		}
	}
}

func (d *tieringDriver) applyToPartition(g raftcore.GroupID, a *compacted.AppliedEntry, state partition.Summary) error {
	p, isKnown := d.partitions[g]
	if !isKnown {
		var err error
		if p, err = d.addPartition(g); err != nil {
			return err
		}
		d.partitions[g] = p
	}
	if p == nil {
		return nil
	}

	if l := d.sim.recordChecker.partitionByGroup[g]; l != nil && d.deletesOnDisable {
		l.retention.requestedDeleteOffset = max(l.retention.requestedDeleteOffset, state.Remote.End)
	}
	return p.Apply(a, state)
}

// addPartition returns nil if the partition is never tiered.
func (d *tieringDriver) addPartition(g raftcore.GroupID) (*tiered.Partition, error) {
	sim := d.sim
	t, index := findPartition(d.committedMetadata(), g)
	for _, r := range sim.topicAdmin.trackedTopics {
		if string(r.createCommand.GetRequestId()) != string(t.GetRequestId()) || !d.mayBeTiered(r) {
			continue
		}

		p, err := d.checker.AddPartition(t.GetTopicId(), index, r.firstOffset(uint32(index)),
			sim.singleBatchProducers.limits)
		p.HadWrongClock = func() bool { return r.partitions[index].retention.soleReplicaHadWrongClock }
		return p, err
	}
	return nil, nil
}

// findPartition also searches the topics that can be undeleted. It returns nil if the topic is purged.
func findPartition(meta *metadata.State, g raftcore.GroupID) (_ *metav1.Topic, index int) {
	topics := slices.Collect(meta.Topics())
	for _, deleted := range meta.Deleted() {
		topics = append(topics, deleted.GetTopic())
	}

	for _, t := range topics {
		for i, p := range t.GetPartitions() {
			if raftcore.GroupID(p.GetGroupId()) == g {
				return t, i
			}
		}
	}
	return nil, 0
}

func (d *tieringDriver) committedMetadata() *metadata.State {
	reference := d.sim.stateMachineChecker.referenceByGroup[raftcore.MetadataGroup]
	return reference.stateMachine.(*metadata.StateMachine).State()
}

// checkReplicaIsIntact checks that no fault of the bucket is taken for corruption of a replica.
func (d *tieringDriver) checkReplicaIsIntact(s *actors.Status) {
	if d != nil && s.Damage != "" && !d.sim.corruptionInjector.everCorruptReplicas[replicaKey{s.Group, s.Replica}] {
		d.sim.failf("an intact replica is reported as corrupt", "node %d, group %d: %s", s.Node, s.Group, s.Damage)
	}
}

func (d *tieringDriver) compareLoop() {
	sim := d.sim
	if sim.faultPhaseOver || d.recovered != nil {
		return
	}

	sim.eventLoop.scheduleAfter(d.upTo(100*time.Millisecond), d.compareLoop)
	n := sim.nodes[d.rnd.IntN(len(sim.nodes))]
	for _, g := range sim.activeRaftGroups() {
		d.compare(n, g)
	}
}

// compare compares n's replica of g, if it has one, with the untiered copy.
func (d *tieringDriver) compare(n *node, g raftcore.GroupID) {
	p := d.partitions[g]
	if p == nil || n.status(g) == nil {
		return
	}

	err := withPartitionView(n.memStore, g, func(v store.View, generation uint64) error {
		return p.Compare(v, g, generation)
	})
	if err != nil {
		d.sim.failf("a tiered partition differs from an untiered one", "node %d, group %d: %v", n.id, g, err)
	}
}

// withPartitionView calls f, unless the store has no replica of g.
func withPartitionView(kv *store.MemKV, g raftcore.GroupID, f func(v store.View, generation uint64) error) (err error) {
	v, err := kv.View()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, v.Close()) }()

	generation, err := store.CurrentKeyGeneration(v, g)
	if errors.Is(err, store.ErrReplicaDeleted) || errors.Is(err, store.ErrNoGroup) {
		return nil
	}
	if err != nil {
		return err
	}
	return f(v, generation)
}

// awaitBucketSettled checks that the due records are offloaded, that the bucket then holds exactly the
// listed objects, and that the Raft groups quiesce. All nodes must be running.
func (sc *standardScenario) awaitBucketSettled() {
	sim, d := sc.sim, sc.sim.tiering
	if d == nil || d.recovered != nil || sim.violation != nil {
		return
	}

	d.checker.IsDown = false
	sc.await(bucketSettleTimeout, func() string {
		sim.eventLoop.runUntil(sim.eventLoop.now + electionTimeout/2)
		return cmp.Or(d.describeBacklog(), d.checker.DescribeGarbage(d.committedMetadata()))
	})
	sc.await(convergeTimeout, func() string {
		return cmp.Or(sim.livenessChecker.describeUnquiescedReplica(), sim.livenessChecker.describeUnconvergedReplica())
	})

	for _, g := range sim.activeRaftGroups() {
		for _, n := range sim.nodes {
			d.compare(n, g)
		}
	}
}

// describeBacklog describes a partition that keeps records beyond its local retention time.
func (d *tieringDriver) describeBacklog() string {
	for _, g := range d.sim.activeRaftGroups() {
		t, index, _ := d.committedMetadata().Partition(g)
		if d.partitions[g] == nil || d.sim.recordChecker.partitionByGroup[g].retention.hasFutureTimestamps {
			continue
		}

		policy, s := tiering.PolicyOf(t, int(index)), d.partitions[g].State()
		if policy.Enabled && policy.Millis > 0 && s.LastStable == s.HighWatermark && s.RowsStart() < s.HighWatermark {
			problem := ""
			if n := d.sim.leaderOf(g); n != nil {
				problem = strconv.Quote(n.status(g).Tiering.Problem)
			}
			return fmt.Sprintf("group %d does not offload its records: %+v; problem: %s", g, s, problem)
		}
	}
	return ""
}

// tieredClusterAdapter implements tiered.Cluster.
type tieredClusterAdapter struct{ sim *simulation }

func (c tieredClusterAdapter) Now() time.Duration              { return c.sim.eventLoop.now }
func (c tieredClusterAdapter) After(d time.Duration, f func()) { c.sim.eventLoop.scheduleAfter(d, f) }
func (c tieredClusterAdapter) InjectsFaults() bool             { return c.sim.faultInjector.enabled }
func (c tieredClusterAdapter) Logf(format string, args ...any) { c.sim.logf(format, args...) }

func (c tieredClusterAdapter) Failf(invariant, format string, args ...any) {
	c.sim.failf(invariant, format, args...)
}

func (c tieredClusterAdapter) CountEvent(e tiered.Event) {
	c.sim.recordFault(firstTieringEvent+faultKind(e), "")
}
