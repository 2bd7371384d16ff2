package node

import (
	"cmp"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/node/internal/metrics"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/rebalance"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/health"
	"github.com/multiraftd/multiraftd/router/broker/lag"
	"github.com/multiraftd/multiraftd/router/broker/traffic"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// raftGroupSeriesMax limits how many Raft groups get their own metric series. The Raft groups with
// the lowest IDs are exported, so that the set of series is stable. /debug/groups shows all Raft
// groups.
const raftGroupSeriesMax = 256

func (f *nodeMetrics) raftGroupSeriesLimit() int {
	return cmp.Or(f.cfg.raftGroupMetricSeriesMax, raftGroupSeriesMax)
}

// gaugeDefinition defines a gauge. On each scrape, collect emits one value per series.
type gaugeDefinition struct {
	name, help string
	labels     []string
	collect    func(s *scrapeSnapshot, f func(v float64, values ...string))
}

// scrapeSnapshot is the node state that all gauges read during one scrape.
type scrapeSnapshot struct {
	nodeMetrics  *nodeMetrics
	routingTable *dispatch.Table // nil until the node has started its replicas
	liveness     *dispatch.Liveness
	replicas     []scrapedReplica
	topics       []*topicSum
	remoteStatus *multiraftv1.RemoteStorageStatus // nil without remote storage
	limits       []*multiraftv1.LimitUsage
	busiestUsers []*multiraftv1.ClientUsage
	throttled    []access.Slowed

	leaderReplicaCount, leaderlessReplicaCount, failedReplicaCount, corruptReplicaCount, quiescedReplicaCount,
	underReplicatedCount int
	maxReplicationLag,
	maxApplyLag raftcore.Index
	mailboxMessageCount int
	consumerGroupCount,
	consumerGroupMemberCount int

	transactionalIDCount, openTransactionCount int
	// oldestTransactionAge is the age of the oldest open transaction in any partition that this
	// node leads.
	oldestTransactionAge time.Duration

	racks                       metadata.RackLayout
	rackDependentRaftGroupCount int
	rebalanceStatus             rebalance.Status // zero unless this node leads the metadata Raft group
	queueReport                 health.QueueReport

	mirrorStatus *multiraftv1.ListMirrorsResponse // nil unless this node leads the metadata Raft group
}

// scrapedReplica is the state of one local replica during a scrape.
type scrapedReplica struct {
	groupID    raftcore.GroupID
	status     *actors.Status // nil until the replica has opened
	mailboxLen int
}

func (f *nodeMetrics) takeScrapeSnapshot() *scrapeSnapshot {
	s := &scrapeSnapshot{nodeMetrics: f}
	if !f.actorsStarted.Load() {
		return s
	}

	s.routingTable, s.liveness = f.core.Table(), f.core.Liveness()
	s.mirrorStatus = f.broker.Mirrors.LocalStatus()
	s.limits = f.broker.StatusReporter.LocalLimits()
	s.busiestUsers, s.throttled = f.broker.Usage.BusiestUsers(busiestUsersMax), f.quotas.Slowed()
	s.queueReport = f.broker.QueueAdmin.LocalReport()
	if f.broker.RemoteMonitor != nil {
		s.remoteStatus = f.broker.RemoteMonitor.Status()
	}
	s.racks = metadata.NewRackLayout(s.routingTable.Meta.Nodes())
	if status := f.core.RebalanceStatus(); status != nil {
		s.rebalanceStatus = *status
	}

	for _, g := range s.routingTable.Groups() {
		h, _ := s.routingTable.Replica(g)
		s.replicas = append(s.replicas, scrapedReplica{g, h.Status.Load(), h.Status.Waiting()})
		s.addReplicaToTotals(&s.replicas[len(s.replicas)-1])
	}
	s.topics = s.sumTopics(traffic.TopicsMax)
	return s
}

// addReplicaToTotals adds one replica to the node-wide totals.
func (s *scrapeSnapshot) addReplicaToTotals(g *scrapedReplica) {
	s.mailboxMessageCount += g.mailboxLen
	st := g.status
	if st != nil && st.Damage != "" {
		s.corruptReplicaCount++
	}

	switch {
	case st == nil:
		s.leaderlessReplicaCount++
		return
	case st.Failure != "":
		s.failedReplicaCount++
		return
	case !hasLiveLeader(st, s.liveness):
		s.leaderlessReplicaCount++
	case st.Role == raftcore.Leader:
		s.leaderReplicaCount++
		s.maxReplicationLag = max(s.maxReplicationLag, st.Lag())
		if t := st.OldestTransaction; t != nil {
			s.oldestTransactionAge = max(s.oldestTransactionAge, time.Since(time.UnixMilli(t.GetTimeMs())))
		}
		if st.UnderReplicated() && !isLagCausedByRebalancing(st, s.routingTable.Meta) {
			s.underReplicatedCount++
		}
		if s.racks.CanImproveRackTolerance(st.Voters) {
			s.rackDependentRaftGroupCount++
		}
	}

	if st.Quiet {
		s.quiescedReplicaCount++
	}

	s.consumerGroupCount = s.consumerGroupCount + st.ConsumerGroups
	s.consumerGroupMemberCount = s.consumerGroupMemberCount + st.Consumers
	s.transactionalIDCount = s.transactionalIDCount + st.TransactionalIDs
	s.openTransactionCount = s.openTransactionCount + st.OpenTransactions
	s.maxApplyLag = max(s.maxApplyLag, st.Commit-st.Applied)
}

// isLagCausedByRebalancing reports whether automatic rebalancing is moving a replica of the Raft
// group while all voters are caught up. st is the leader's status. The only replica that can lag
// then is the learner that the move has added. The learner is an extra replica, so its lag does not
// make the Raft group under-replicated.
func isLagCausedByRebalancing(st *actors.Status, meta *metadata.State) bool {
	g, _ := meta.Group(st.Group)
	return g.Open.Automatic() &&
		!slices.ContainsFunc(st.Progress, func(p raftcore.Progress) bool { return p.Voter && !p.InSync })
}

// rebalanceGauge builds a gauge for the replica moves of automatic rebalancing. The gauge has one
// series for the planned moves and one for the running moves. The value of a series is the sum of
// weight(move) for its moves.
func rebalanceGauge(weight func(rebalance.Move) float64) func(*scrapeSnapshot, emitSeriesFunc) {
	total := func(moves []rebalance.Move) (sum float64) {
		for _, m := range moves {
			sum += weight(m)
		}
		return sum
	}

	return func(s *scrapeSnapshot, f emitSeriesFunc) {
		f(total(s.rebalanceStatus.Planned), "planned")
		f(total(s.rebalanceStatus.Running), "running")
	}
}

// addGauges adds all gauges to set. A gauge that has no value yet is added without points.
func (f *nodeMetrics) addGauges(set *metrics.Set) {
	s := f.takeScrapeSnapshot()
	for _, g := range gaugeDefinitions {
		set.GetOrCreate(metrics.KindGauge, g.name, g.help, g.labels)
		g.collect(s, func(v float64, values ...string) {
			set.Add(metrics.KindGauge, g.name, g.help, g.labels, metrics.Point{LabelValues: values, Value: v})
		})
	}
}

type emitSeriesFunc = func(v float64, values ...string)

// nodeGauge builds a gauge with a single series. The series is absent until the node has started
// its replicas.
func nodeGauge(value func(s *scrapeSnapshot) float64) func(*scrapeSnapshot, emitSeriesFunc) {
	return func(s *scrapeSnapshot, f emitSeriesFunc) {
		if s.routingTable != nil {
			f(value(s))
		}
	}
}

// raftGroupGauge builds a gauge with one series per local replica. To limit the number of series,
// only the first replicas get one (see raftGroupSeriesLimit).
func raftGroupGauge(value func(g *scrapedReplica) float64) func(*scrapeSnapshot, emitSeriesFunc) {
	return func(s *scrapeSnapshot, f emitSeriesFunc) {
		for i := range s.replicas[:min(len(s.replicas), s.nodeMetrics.raftGroupSeriesLimit())] {
			g := &s.replicas[i]
			if g.status == nil {
				continue
			}

			topic, partition := "", ""
			if t, p, ok := s.routingTable.Meta.Partition(g.groupID); ok {
				topic = t.GetName()
				partition = strconv.Itoa(int(p))
			}
			f(value(g), strconv.FormatUint(uint64(g.groupID), 10), topic, partition)
		}
	}
}

// diskGauge builds a gauge for the data disk. It has no series if the disk is not monitored.
func diskGauge(value func(free, total uint64, level actors.SpaceLevel) float64) func(*scrapeSnapshot, emitSeriesFunc) {
	return func(s *scrapeSnapshot, f emitSeriesFunc) {
		if free, total := s.nodeMetrics.diskSpace.Bytes(); total > 0 {
			f(value(free, total, s.nodeMetrics.diskSpace.Level()))
		}
	}
}

func (s *scrapeSnapshot) deadBytes() float64 {
	bytes := int64(s.nodeMetrics.diskSpace.GarbageBytes())
	for _, r := range s.replicas {
		if r.status != nil {
			bytes += r.status.DeadBytes
		}
	}
	return float64(bytes)
}

func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

var raftGroupLabels = []string{"group", "topic", "partition"}

// gaugeDefinitions defines all of the node's gauges.
var gaugeDefinitions = slices.Concat([]gaugeDefinition{
	{"build_info", "Always 1. The labels hold the multiraftd version and the Go version of this build.",
		[]string{"version", "go"}, func(s *scrapeSnapshot, f emitSeriesFunc) {
			f(1, s.nodeMetrics.cfg.Version, runtime.Version())
		}},
	{"tls_certificate_expires_timestamp_seconds",
		"Expiry time of a listener's TLS certificate, in Unix seconds; 0 if TLS is disabled.",
		[]string{"address"}, func(s *scrapeSnapshot, f emitSeriesFunc) {
			f(float64(s.nodeMetrics.certs.client.Expires()), "client")
			f(float64(s.nodeMetrics.certs.peer.Expires()), "peer")
			for _, l := range s.nodeMetrics.certs.kafka {
				f(float64(l.files.Expires()), kafkaAddressLabel(l.name))
			}
		}},
	{
		"node_ready",
		"1 if /readyz reports ready for this node, otherwise 0. A ready node has started its replicas and knows the " +
			"leader of the metadata Raft group.",
		nil,
		func(s *scrapeSnapshot, f emitSeriesFunc) {
			f(boolToFloat(s.nodeMetrics.registration.readinessProbeError() == nil))
		},
	},
	{"node_start_number", "Number of times this node has started with its current data directory.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.nodeMetrics.self.Start) })},
	{"nodes", "Nodes in the cluster, according to this node's copy of the metadata.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(len(s.routingTable.Meta.Nodes())) })},
	{"topics", "Topics in the cluster, according to this node's copy of the metadata.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.routingTable.Meta.TopicCount()) })},

	{"replicas", "Number of replicas on this node.", nil, nodeGauge(func(s *scrapeSnapshot) float64 {
		return float64(len(s.replicas))
	})},
	{"replicas_leading", "Raft groups that this node leads.", nil, nodeGauge(func(s *scrapeSnapshot) float64 {
		return float64(s.leaderReplicaCount)
	})},
	{"replicas_without_leader",
		"Replicas on this node that have no known leader or no recent contact with their leader.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.leaderlessReplicaCount) })},
	{"replicas_failed", "Replicas on this node that have failed and stopped.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.failedReplicaCount) })},
	{"replicas_damaged", "Replicas on this node that have corrupt data and are not yet repaired or replaced.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.corruptReplicaCount) })},
	{
		"replicas_quiet",
		"Quiesced replicas on this node. A Raft group quiesces (stops ticks and heartbeats) when it is idle and " +
			"no follower lags.",
		nil,
		nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.quiescedReplicaCount) }),
	},
	{
		"groups_under_replicated",
		"Raft groups led by this node in which a replica is unreachable or is missing committed entries. " +
			"The new replica of an automatic move does not count.",
		nil,
		nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.underReplicatedCount) }),
	},
	{
		"groups_rack_dependent",
		"Raft groups led by this node that would stop if one rack failed, although moving a replica would " +
			"spread them better.",
		nil,
		nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.rackDependentRaftGroupCount) }),
	},
	{"topics_with_leader_preference",
		"Topics whose leaders should be in certain racks. The coordinators count as one topic.",
		nil, nodeGauge(countTopicsWithLeaderPreference)},
	{"rebalance_moves",
		"Automatic replica moves that are planned or running. Only the metadata leader reports more than 0.",
		[]string{"state"}, rebalanceGauge(func(rebalance.Move) float64 { return 1 })},
	{
		"rebalance_bytes",
		"Size of the replicas whose automatic moves are planned or running. " +
			"Only the metadata leader reports more than 0.",
		[]string{"state"},
		rebalanceGauge(func(m rebalance.Move) float64 { return float64(m.Bytes) }),
	},
	{
		"groups_without_series",
		"Raft groups on this node that have no multiraft_group_* metrics. " +
			"A node exports those metrics for at most 256 Raft groups.",
		nil,
		nodeGauge(func(s *scrapeSnapshot) float64 {
			return float64(max(0, len(s.replicas)-s.nodeMetrics.raftGroupSeriesLimit()))
		}),
	},
	{"replication_lag_entries", "Highest follower lag, in log entries, across all Raft groups that this node leads.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.maxReplicationLag) })},
	{"apply_lag_entries",
		"Highest apply lag of any replica on this node, in log entries that are committed but not yet applied.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.maxApplyLag) })},

	{"admitted_appends",
		"Write requests (record appends and other Raft proposals) that this node has accepted and not yet completed.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(inFlightAppends(s.nodeMetrics)) })},
	{
		"admitted_bytes",
		"Size of the write requests (record appends and other Raft proposals) that this node has accepted and " +
			"not yet completed.",
		nil,
		nodeGauge(func(s *scrapeSnapshot) float64 { return float64(inFlightAppendBytes(s.nodeMetrics)) }),
	},
	{"held_for_clients_bytes",
		"Bytes of records and responses that this node holds in memory while they wait to be sent to clients.",
		nil,
		nodeGauge(func(s *scrapeSnapshot) float64 {
			return float64(s.nodeMetrics.broker.ResponseBuffer.Usage().ReservedBytes)
		})},
	{"mailbox_messages",
		"Messages waiting to be processed, summed over the input queues (mailboxes) of all replicas on this node.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.mailboxMessageCount) })},
	{"log_queue_writes", "Raft log writes on this node that are queued or being written to disk.", nil,
		nodeGauge(func(s *scrapeSnapshot) float64 {
			return float64(s.nodeMetrics.counters.actors.QueueWrites.Load())
		})},
	{"log_queue_bytes", "Size of the Raft log writes on this node that are queued or being written to disk.", nil,
		nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.nodeMetrics.counters.actors.QueueBytes.Load()) })},
	{"log_recent_bytes", "Size of the recent log entries that this node caches in memory for lagging followers.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.nodeMetrics.entryCache.Bytes()) })},
	{"transport_peer_connected", "1 if this node's replication stream to the peer is open, otherwise 0.",
		[]string{"peer"}, collectPeersConnected},
	{"transport_queue_bytes", "Size of the messages that this node has queued for sending to the peer node.",
		[]string{"peer"}, collectPeerQueueBytes},
	{"transport_peer_relayed", "1 if another node relays this node's stream to the peer, otherwise 0.",
		[]string{"peer"}, collectPeersRelayed},
	{"transport_round_trip_seconds", "Round-trip time on the stream from the peer, including the time that data " +
		"waits in the connection. It is the shortest of the last three pings, or 0 if unknown.",
		[]string{"peer"}, collectPeerRoundTrips},

	{"compaction_partitions_due", "Partitions led by this node whose log compaction pass is waiting or running.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 {
			return float64(s.nodeMetrics.counters.actors.Compaction.PartitionsDue.Load())
		})},
	{"compaction_delay_seconds",
		"Time since the oldest unfinished log compaction pass on this node became due; 0 if no pass is due.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 {
			return float64(s.nodeMetrics.counters.actors.Compaction.DelaySeconds.Load())
		})},

	{"transactional_ids", "Transactional IDs that this node coordinates.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.transactionalIDCount) })},
	{"transactions_open", "Open transactions that this node coordinates.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.openTransactionCount) })},
	{
		"transaction_oldest_open_seconds",
		"Age of the oldest open transaction that has records in a partition led by this node; 0 if there is none. " +
			"read_committed consumers of that partition wait for it.",
		nil,
		nodeGauge(func(s *scrapeSnapshot) float64 {
			return s.oldestTransactionAge.Seconds()
		}),
	},

	{"kafka_connections", "Open Kafka client connections.", nil, nodeGauge(func(s *scrapeSnapshot) float64 {
		return float64(s.nodeMetrics.counters.kafka.OpenConnections.Load())
	})},
	{"kafka_groups", "Consumer groups that this node coordinates and that have at least one member.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.consumerGroupCount) })},
	{"kafka_group_members", "Members of the consumer groups that this node coordinates.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(s.consumerGroupMemberCount) })},

	{
		"quota_owed_seconds",
		"Seconds until a user who exceeded a quota is no longer throttled, assuming that the user sends no more " +
			"requests. Reported for the 100 most throttled users.",
		throttledUserLabels,
		collectThrottledUsers,
	},
	{
		"consumer_lag_records",
		"Highest lag of the consumer group on any partition of the topic, in records, up to the last stable offset. " +
			"Reported by the consumer group's coordinator.",
		consumerLagLabels,
		consumerLagGauge(func(l *lag.TopicLag) float64 { return float64(l.Records) }),
	},
	{
		"consumer_lag_seconds",
		"Consumer lag in seconds: the age of the oldest record in the topic that the consumer group has not yet " +
			"committed; 0 if there is no lag below the last stable offset. Updated every 10 s.",
		consumerLagLabels,
		consumerLagGauge(func(l *lag.TopicLag) float64 { return l.Age.Seconds() }),
	},
	{"consumer_lag_with_open_transactions_records",
		"Total lag in records: like multiraft_consumer_lag_records, but up to the high watermark.",
		consumerLagLabels, consumerLagGauge(func(l *lag.TopicLag) float64 { return float64(l.TotalRecords) })},
	{"consumer_lag_with_open_transactions_seconds",
		"Total lag in seconds: like multiraft_consumer_lag_seconds, but up to the high watermark.",
		consumerLagLabels, consumerLagGauge(func(l *lag.TopicLag) float64 { return l.TotalAge.Seconds() })},
	{
		"consumer_groups_without_lag",
		"Running consumer groups (with members, or active in the last 15 minutes) whose multiraft_consumer_lag_* " +
			"metrics are missing or incomplete because this node, their coordinator, reached a limit. A node " +
			"measures 50,000 committed offsets and exports 1,000 series per lag metric, running groups first.",
		nil,
		nodeGauge(func(s *scrapeSnapshot) float64 {
			return float64(countGroupsMissingLagMetrics(s.nodeMetrics.broker.ConsumerGroups.ConsumerLag()))
		}),
	},

	{"disk_bytes", "Total size of the disk that holds the data directory.",
		nil, diskGauge(func(_, total uint64, _ actors.SpaceLevel) float64 { return float64(total) })},
	{"disk_dead_bytes", "Disk space taken by deleted or replaced records that the node has yet to free.",
		nil, nodeGauge((*scrapeSnapshot).deadBytes)},
	{"disk_free_bytes", "Free space available to the node on the disk that holds the data directory.",
		nil, diskGauge(func(free, _ uint64, _ actors.SpaceLevel) float64 { return float64(free) })},
	{
		"disk_space_level",
		"Free space level of the data disk: 0 = enough, 1 = low (client appends are rejected), " +
			"2 = critical (followers on this node also reject large Raft entries from their leaders).",
		nil,
		diskGauge(func(_, _ uint64, l actors.SpaceLevel) float64 { return float64(l) }),
	},
	{"store_disk_bytes", "Disk space used by this node's stored data, including Raft logs and records.",
		nil, collectStoreBytes},
	{"store_sealed_bytes", "Live data in this node's sealed files.",
		nil, sealingGauge(func(s disk.SealingStatus) int64 { return s.LiveBytes })},
	{"store_sealed_files", "Sealed files of this node.",
		nil, sealingGauge(func(s disk.SealingStatus) int64 { return int64(s.Files) })},
	{"store_sealing_backlog_bytes", "Size of the journal segments that are old enough to be sealed.",
		nil, sealingGauge(func(s disk.SealingStatus) int64 { return s.BacklogBytes })},
	{"store_deleted_data_age_seconds", "Upper bound of the time since the oldest data in this node's files was " +
		"deleted. It stays below --erase-deadline.", nil, collectDeletionAge},

	{"group_leading", "1 if this node leads the Raft group, otherwise 0.",
		raftGroupLabels, raftGroupGauge(func(g *scrapedReplica) float64 {
			return boolToFloat(g.status.Role == raftcore.Leader && g.status.Failure == "")
		})},
	{"group_term", "Current term of the Raft group, according to this node's replica.",
		raftGroupLabels, raftGroupGauge(func(g *scrapedReplica) float64 { return float64(g.status.Term) })},
	{"group_high_watermark", "High watermark of this node's replica: the offset after the last applied record.",
		raftGroupLabels, raftGroupGauge(func(g *scrapedReplica) float64 { return float64(g.status.HighWatermark) })},
	{"group_replication_lag_entries",
		"Highest follower lag in the Raft group, in log entries. Reported by the leader; 0 on other nodes.",
		raftGroupLabels, raftGroupGauge(func(g *scrapedReplica) float64 { return float64(g.status.Lag()) })},
	{"group_apply_lag_entries", "Log entries that are committed but not yet applied by this node's replica.",
		raftGroupLabels, raftGroupGauge(func(g *scrapedReplica) float64 {
			return float64(g.status.Commit - g.status.Applied)
		})},
	{"group_records_bytes", "Size of the records stored in this node's replica of the partition.",
		raftGroupLabels, raftGroupGauge(func(g *scrapedReplica) float64 { return float64(g.status.Bytes) })},
	{"group_mailbox_messages",
		"Messages waiting to be processed in the input queue (mailbox) of this node's replica of the Raft group.",
		raftGroupLabels, raftGroupGauge(func(g *scrapedReplica) float64 { return float64(g.mailboxLen) })},
}, mirrorGauges, queueGauges, tieringGauges, limitGauges, clientGauges, topicGauges)

func inFlightAppends(n *nodeMetrics) int64 {
	items, _ := n.broker.Admission.InFlight()
	return items
}

func inFlightAppendBytes(n *nodeMetrics) int64 {
	_, bytes := n.broker.Admission.InFlight()
	return bytes
}

// collectStoreBytes emits the store's disk usage. An in-memory store has none.
func collectStoreBytes(s *scrapeSnapshot, f emitSeriesFunc) {
	if kv, ok := s.nodeMetrics.kv.(interface{ DiskBytes() uint64 }); ok {
		f(float64(kv.DiskBytes()))
	}
}

func countTopicsWithLeaderPreference(s *scrapeSnapshot) (count float64) {
	if s.routingTable == nil {
		return 0
	}

	for t := range s.routingTable.Meta.TopicsAndCoordinators {
		if len(s.routingTable.Meta.LeaderPreference(t).Racks) > 0 {
			count++
		}
	}
	return count
}
