package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/test/sim/compacted"
)

// compactionDriver tests log compaction. It runs a topic with keyed records, and keeps changing the
// topic's cleanup settings. Package compacted checks the topic's log entries, reads and replicas
// against a model. The topic is subject to the same faults as all other topics.
type compactionDriver struct {
	sim       *simulation
	rnd       *rand.Rand // nil if the driver starts no clients and injects no faults
	generator compacted.Generator

	// keyMapBytes limits the memory for compaction's map of record keys. compactedEntryBytesMax
	// limits the size of a Raft entry that holds compacted records. 0 means the production default.
	keyMapBytes, compactedEntryBytesMax int
	compactionBytesPerSecond            int64 // compaction's write rate limit; 0 means the production default
	// writesOffsetGaps is true if a simulated client appends batches with explicit offsets, and
	// leaves gaps between these offsets. A restore from a backup appends such batches.
	writesOffsetGaps        bool
	lastGappedBatchRecordID uint64
	// compactionBytesRead is the total number of bytes that compaction had read on all nodes at the
	// last call of maybeRaceWithCompaction.
	compactionBytesRead uint64

	topic        *trackedTopic // nil until the topic's creation is requested
	model        *compacted.Topic
	modelByGroup map[raftcore.GroupID]*compacted.Partition
}

const keyedTopicName = "keyed"

// seedHasKeyedTopic reports whether a seed's simulation has the topic with keyed records, which
// tests compaction. Half of the seeds have it.
func seedHasKeyedTopic(seed uint64) bool { return rand.New(rand.NewPCG(seed, 37)).IntN(2) == 1 }

func newCompactionDriver(sim *simulation, seed uint64) compactionDriver {
	if !seedHasKeyedTopic(seed) {
		return compactionDriver{sim: sim}
	}

	rnd := rand.New(rand.NewPCG(seed, 38))
	d := compactionDriver{
		sim:              sim,
		rnd:              rnd,
		generator:        compacted.Generator{Rand: rnd},
		modelByGroup:     map[raftcore.GroupID]*compacted.Partition{},
		writesOffsetGaps: rnd.IntN(4) == 0,
	}

	// A pack (a batch of compacted records) must fit in a Raft entry, as it does with the
	// production limits.
	d.compactedEntryBytesMax = 100 + rnd.IntN(1500)
	if sim.config.entryBytesMax > 0 {
		d.compactedEntryBytesMax = min(d.compactedEntryBytesMax, sim.config.entryBytesMax)
	}
	if rnd.IntN(2) == 0 {
		d.keyMapBytes = 1 + rnd.IntN(400) // memory for only 1 to 20 keys per compaction run
	}
	if rnd.IntN(3) == 0 {
		d.compactionBytesPerSecond = 2000 + rnd.Int64N(10_000)
	}
	return d
}

// createTopicAndStartClients creates the topic with keyed records and starts its clients. It runs
// before the fault phase.
func (d *compactionDriver) createTopicAndStartClients() {
	sim := d.sim
	if d.rnd == nil || sim.violation != nil {
		return
	}

	var config *metav1.TopicConfig
	s := d.generator.Settings()
	d.model, config = compacted.NewTopic(&s, s.CleanupPolicy != compacted.Delete && d.rnd.IntN(8) > 0)

	d.topic = sim.topicAdmin.createTopicWithConfig(keyedTopicName, 1+d.rnd.IntN(4)/3, 3, config, func() {
		for i, l := range d.topic.partitions {
			l.compactionModel = d.model.Partitions[i]
		}
	})
	for i := range d.topic.createCommand.GetPartitions() {
		d.failOnError(nil, 0, d.model.AddPartition(d.topic.firstOffset(i)))
	}

	if !sim.eventLoop.await(bootstrapTimeout, func() bool {
		return len(d.topic.partitions) > 0 && sim.livenessChecker.hasLeaders(d.topic)
	}) {
		sim.failf("liveness", "the topic with keyed records does not come up")
		return
	}

	for _, l := range d.topic.partitions {
		sim.workload.startProducer(l)
		d.startKeyedReadersLoop(l)
	}

	if d.writesOffsetGaps {
		d.appendOffsetGapsLoop(d.topic.partitions[0])
	}
}

// failOnError fails the simulation if err is not nil. n is the node that was checked, or nil.
func (d *compactionDriver) failOnError(n *node, g raftcore.GroupID, err error) {
	if err == nil {
		return
	}

	where := fmt.Sprintf("group %d", g)
	if n != nil {
		where = fmt.Sprintf("%v, group %d", n, g)
	}

	if v, ok := errors.AsType[*compacted.Violation](err); ok {
		d.sim.failf(v.Invariant, "%s: %s", where, v.Details)
	} else {
		d.sim.failf("a compacted partition can't be read", "%s: %v", where, err)
	}
}

// onEntryApplied passes an applied log entry to the compaction model. n is the first node that has
// applied the entry.
func (d *compactionDriver) onEntryApplied(n *node, g raftcore.GroupID, a *compacted.AppliedEntry) {
	if d.topic == nil || a == nil {
		return
	}

	if g == raftcore.MetadataGroup {
		d.model.ApplyMetadata(a.Position.Index, &a.Entry, a.Outcomes)
		for _, o := range a.Outcomes {
			if t, ok := o.Value.(*metav1.Topic); ok && t.GetName() == keyedTopicName {
				for i, p := range t.GetPartitions() {
					d.modelByGroup[raftcore.GroupID(p.GetGroupId())] = d.model.Partitions[i]
				}
			}
		}
	}

	model := d.modelByGroup[g]
	if model == nil || d.sim.violation != nil {
		return
	}

	bounds := compacted.RecordRemovalLimits{LeaderTimeMillisMax: d.leaderClockMillisMax()}
	if l := d.sim.recordChecker.partitionByGroup[g]; l != nil {
		bounds.RequestedDeleteOffset = l.retention.requestedDeleteOffset
	}

	effects, err := model.Apply(a, bounds)
	d.failOnError(n, g, err)
	counts := &d.sim.faultCounts
	counts[recordSuperseded] += uint64(effects.SupersededRecords)
	counts[tombstoneExpired] += uint64(effects.ExpiredTombstones)
	counts[staleCompactionCommand] += uint64(effects.StaleCommands)
	if effects.CompletedPasses > 0 {
		d.sim.recordFault(compactionRunCompleted, "group %d is compacted: %+v", g, model.Summary())
	}
}

// leaderClockMillisMax returns the latest time that any leader can take for the current time, in
// Unix milliseconds. A leader derives the current time from the clocks of all voters. The bound is
// higher if one node has a wrong clock: as leader, that node must estimate its peers' clocks, which
// is less accurate.
func (d *compactionDriver) leaderClockMillisMax() int64 {
	latest := d.sim.eventLoop.now + clockSkewMax
	if d.sim.wrongClockFault.nodeID != 0 {
		latest += retentionClockSkewTolerance
	}
	return startUnixMillis + latest.Milliseconds()
}

// checkReplica checks a replica of the compacted topic, and ignores other topics. At Raft indexes
// up to lastTruncated, the replica must still store the entries that hold compacted records, and no
// others. If readsRecords is set, checkReplica also compares all of the replica's records with the
// model.
func (d *compactionDriver) checkReplica(
	n *node, v store.View, g raftcore.GroupID, generation uint64, lastTruncated raftcore.Index, readsRecords bool,
) {
	model := d.modelByGroup[g]
	if model == nil {
		return
	}

	var stored []raftcore.Index
	d.failOnError(n, g, v.Scan([]byte(entryKey(g, generation, 0)), []byte(entryKey(g, generation, lastTruncated+1)),
		false, func(key, _ []byte) bool {
			stored = append(stored, indexOfKey(string(key)))
			return true
		}))

	source := compacted.NewReplicaView(v, g, generation)
	// An unrepairable entry ends the search for replaced packs. They are deleted with the replica.
	mayKeepReplacedPacks := d.sim.corruptionInjector.unrepairableLogs[nodeLog{n.id, g, generation}]
	d.failOnError(n, g, compacted.CheckRetainedRaftEntries(source, stored, lastTruncated, mayKeepReplacedPacks))
	if readsRecords {
		d.failOnError(n, g, model.CheckRecords(source))
	}
}

// compactedEntryIndexes returns the log indexes of the packs (Raft entries that hold compacted
// records) of Raft group g.
func (d *compactionDriver) compactedEntryIndexes(g raftcore.GroupID) (indexes []raftcore.Index) {
	if model := d.modelByGroup[g]; model != nil {
		var err error
		indexes, err = model.CompactedEntryIndexes()
		d.failOnError(nil, g, err)
	}
	return indexes
}

// checkRecoveredPartition checks a compacted partition after a disaster recovery. It compares the
// acknowledged records below the offset `end` with the model.
func (d *compactionDriver) checkRecoveredPartition(kv *store.MemKV, l *observedPartition, end raftcore.Offset) {
	ackedEnd := l.firstOffset
	for offset := range l.valueByOffset { // takes the maximum: the order does not matter
		ackedEnd = max(ackedEnd, offset+1)
	}
	d.failOnError(nil, l.group, withReplicaView(kv.View, l.group, func(s compacted.ReplicaView) error {
		return l.compactionModel.CheckRecoveredReplica(s, min(end, ackedEnd))
	}))
}

// withReplicaView calls f with a view of the replica of Raft group g. The view reads from the
// store view that openView returns.
func withReplicaView(
	openView func() (store.View, error), g raftcore.GroupID, f func(compacted.ReplicaView) error,
) error {
	v, err := openView()
	if err != nil {
		return err
	}

	generation, err := store.CurrentKeyGeneration(v, g)
	if err == nil {
		err = f(compacted.NewReplicaView(v, g, generation))
	}
	return errors.Join(err, v.Close())
}

// uncompactedLog returns the start offset and the record IDs that a partition's log would have
// without compaction. It takes them from the model, and also checks the acknowledged records
// against the model. isDense is false if the log may have offset gaps. The checker in package
// history cannot handle such a log.
func (d *compactionDriver) uncompactedLog(l *observedPartition) (start raftcore.Offset, ids []uint64, isDense bool) {
	s := l.compactionModel.Summary()
	for offset, id := range l.compactionModel.RecordIDs() {
		d.sim.recordChecker.checkValuesUnchanged(l, "the final log", offset, []uint64{id})
		if offset >= s.LogStart {
			ids = append(ids, id)
		}
	}
	return s.LogStart, ids, !d.writesOffsetGaps || l.partitionIndex > 0
}

// alterSettingsLoop changes the topic's settings at random intervals during the fault phase.
func (d *compactionDriver) alterSettingsLoop() {
	sim := d.sim
	if d.topic == nil || !sim.faultInjector.enabled {
		return
	}

	sim.eventLoop.scheduleAfter(time.Duration(d.rnd.Int64N(int64(5*time.Second))), d.alterSettingsLoop)
	leader := sim.leaderOf(raftcore.MetadataGroup)
	if leader == nil || d.topic.softDeleted {
		return
	}

	c := compacted.SettingsChange{Settings: d.generator.Settings()}
	if d.rnd.IntN(4) == 0 {
		c.Compacting = new(c.CleanupPolicy != compacted.Delete && d.rnd.IntN(2) == 0)
	}

	d.topic.maybeBlockMetadataUpdates()
	d.alterSettings(c)
}

// alterSettings proposes a change of the topic's settings, without retrying. Like the AlterTopic
// RPC, it acknowledges the change only after all partition leaders have stopped using the old
// settings.
func (d *compactionDriver) alterSettings(c compacted.SettingsChange) {
	sim := d.sim
	command := c.AlterCommand(d.topic.topicID)
	d.model.ExpectSettingsChange(marshalCommand(command), c)
	sim.logf("topic %d is to have the settings %+v", d.topic.topicID, c)
	sim.proposeMetadata(nil, command, func(res actors.ProposeResult) {
		if res.Err != nil || res.Outcome.Verdict != raftcore.Accepted {
			return
		}

		d.topic.reloadConfigOnLeaders(func() {
			// Record the acknowledgment in a later simulation event, because the model does not
			// know of this entry yet. The model learns of applied entries from the leader's
			// published status, and the leader responds before it publishes.
			sim.eventLoop.scheduleAfter(0, func() {
				d.model.AcknowledgeSettingsChange(res.EntryPosition.Index)
				sim.recordFault(cleanupSettingsAltered, "the settings of topic %d at index %d are acknowledged",
					d.topic.topicID, res.EntryPosition.Index)
			})
		})
	})
}

// maybeRaceWithCompaction sometimes sends a request that races with a compaction in progress. The
// request either repeats an old compaction command or switches the topic to the delete policy. The
// function is called each time an actor on node n has run, and acts only if compaction has read
// data since the last call.
func (d *compactionDriver) maybeRaceWithCompaction(n *node) {
	if d.topic == nil || d.rnd == nil {
		return
	}

	before := d.compactionBytesRead
	d.compactionBytesRead = d.sim.actorMetrics.Compaction.BytesRead.Load()
	if d.compactionBytesRead == before || !d.sim.faultInjector.enabled {
		return
	}

	switch perMille := d.rnd.IntN(1000); {
	case perMille < 100:
		d.replayOldCompactionCommand(n)
	case perMille < 110:
		c := compacted.SettingsChange{Settings: d.generator.Settings()}
		c.CleanupPolicy = compacted.Delete
		d.alterSettings(c)
	}
}

// replayOldCompactionCommand proposes an already applied compaction command again, if node n leads
// the partition. This simulates a delayed command from a former leader, which must have no effect.
func (d *compactionDriver) replayOldCompactionCommand(n *node) {
	l := d.topic.partitions[d.rnd.IntN(len(d.topic.partitions))]
	if old := l.compactionModel.AppliedCompactionCommands(); len(old) > 0 && n == d.sim.leaderOf(l.group) {
		command := old[len(old)-1-d.rnd.IntN(min(len(old), 10))]
		n.routerCore.Dispatch(dispatch.Routed{
			Group: l.group,
			Msg:   &actors.Propose{Command: command, Reply: proposeReplyFunc(func(actors.ProposeResult) {})},
		})
	}
}

// appendOffsetGapsLoop repeatedly appends batches with explicit offsets and gaps between them, as
// a restore from a backup does. It runs until fault injection ends. The partition may refuse a
// batch, because another producer may have used those offsets first.
func (d *compactionDriver) appendOffsetGapsLoop(l *observedPartition) {
	sim := d.sim
	if sim.faultPhaseOver {
		return
	}

	sim.workload.afterThinkTime(time.Duration(d.rnd.Int64N(int64(electionTimeout/2))), func() {
		d.appendOffsetGapsLoop(l)
	})
	n := sim.leaderOf(l.group)
	if n == nil {
		return
	}

	var ids []uint64
	for range 1 + d.rnd.IntN(batchRecordsMax) {
		d.lastGappedBatchRecordID++
		ids = append(ids, d.lastGappedBatchRecordID)
	}

	payload, err := d.generator.SparseBatch(ids)
	if err != nil {
		panic("mrsim: a batch that can't be encoded: " + err.Error())
	}

	command := partition.NewAppend(payload, partition.AppendOptions{
		KeepOffsets: true,
		BaseOffset:  n.status(l.group).HighWatermark + raftcore.Offset(d.rnd.IntN(30)),
	})

	// Most batches carry an original append time, up to 4 seconds before or 1 second after the log time.
	now := n.status(l.group).LogTimeMillis
	if ids[0]%4 != 0 && now > 0 && n.routerCore.Table().Meta.Version().Has(raftcore.FeatureCompleteCopies) {
		command.Options.AppendTimeMillis = now + 1000 - int64(ids[0]*769%5000)
	}

	n.routerCore.Dispatch(dispatch.Routed{
		Group: l.group,
		Msg: &actors.Propose{Command: command, Reply: proposeReplyFunc(func(res actors.ProposeResult) {
			if v := res.Outcome.Verdict; res.Err == nil && v == raftcore.Accepted {
				sim.recordFault(offsetGapBatchAppended, "")
			} else if res.Err == nil && v != raftcore.Refused {
				sim.failf("a good batch is refused", "group %d: a batch that keeps its offsets: %v", l.group, v)
			}
		})},
	})
}

const (
	// compactionRunTimeout is how long a healthy cluster may take to finish one compaction run, or
	// to remove the last tombstones. It is longer than the one-minute backoff after a compaction
	// error.
	compactionRunTimeout = 120 * time.Second
	// compactionRunsMax limits how many compaction runs awaitCompacted waits for. One run
	// handles only as many keys as fit in its key map, so a topic needs many runs if that map is
	// configured to be tiny.
	compactionRunsMax = 8
)

// awaitCompacted checks that a healthy cluster compacts the idle topic completely. Afterwards no
// compaction work is left, so the topic's Raft groups can quiesce (stop sending heartbeats).
func (d *compactionDriver) awaitCompacted() {
	sim := d.sim
	if d.topic == nil || sim.violation != nil {
		return
	}

	s, isCompacting := d.model.LatestSettings()
	if s.CleanupPolicy == compacted.Compact && !isCompacting {
		// The cleanup policy is "compact", but compaction is switched off by a separate flag. Set
		// the same policy again, to check that this alone does not switch compaction on.
		d.awaitSettingsAltered(compacted.SettingsChange{Settings: d.generator.FastCompactionSettings()})
		sim.eventLoop.runUntil(sim.eventLoop.now + 2*electionTimeout)
	}

	// Switch to settings that compact everything quickly. This also restarts the cleaner (the
	// compaction worker). If the current settings already compact everything, keep them half of the
	// time, to check that compaction also finishes without that restart.
	if !isCompacting || !s.AllowsFullCompaction() || d.rnd.IntN(2) == 0 {
		s = d.generator.FastCompactionSettings()
		d.awaitSettingsAltered(compacted.SettingsChange{Settings: s, Compacting: new(true)})
	}

	for range compactionRunsMax {
		passes := sim.faultCounts[compactionRunCompleted]
		if !sim.eventLoop.await(compactionRunTimeout, func() bool {
			return sim.faultCounts[compactionRunCompleted] > passes || d.isFullyCompacted() || d.hasFarFutureTimestamp()
		}) {
			sim.failf("liveness", "compaction makes no progress for %v with the settings %+v; first partition: %+v",
				compactionRunTimeout, s, d.model.Partitions[0].Summary())
		}
	}

	if d.isFullyCompacted() {
		sim.recordFault(topicFullyCompacted, "topic %d is fully compacted", d.topic.topicID)
		return
	}
	d.awaitSettingsAltered(compacted.SettingsChange{Settings: s, Compacting: new(false)})
}

func (d *compactionDriver) isFullyCompacted() bool {
	return !slices.ContainsFunc(d.model.Partitions, func(p *compacted.Partition) bool { return !p.IsFullyCompacted() })
}

// hasFarFutureTimestamp reports whether a wrong clock has given an entry of any partition a
// timestamp that is years ahead. The partition's records then never become old enough to be
// compacted.
func (d *compactionDriver) hasFarFutureTimestamp() bool {
	return slices.ContainsFunc(d.model.Partitions, func(p *compacted.Partition) bool {
		return p.LatestEntryTimeMillis() > d.leaderClockMillisMax()+(year/2).Milliseconds()
	})
}

// awaitSettingsAltered proposes the settings change c for the topic repeatedly, until it is
// committed.
func (d *compactionDriver) awaitSettingsAltered(c compacted.SettingsChange) {
	for end := d.sim.eventLoop.now + convergeTimeout; d.sim.violation == nil; {
		d.alterSettings(c)
		if d.sim.eventLoop.await(electionTimeout, func() bool {
			s, isCompacting := d.model.LatestSettings()
			return s == c.Settings && (c.Compacting == nil || isCompacting == *c.Compacting)
		}) {
			return
		}

		if d.sim.eventLoop.now > end {
			d.sim.failf("liveness", "topic %d does not get the settings %+v", d.topic.topicID, c)
		}
	}
}
