package node

import (
	"cmp"
	"runtime"
	"strconv"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/api"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// groupSeriesMax is of how many groups a node shows series of their own: those with the lowest ids, so that a
// series stays. /debug/groups shows all of them.
const groupSeriesMax = 256

func (f *figures) groupSeries() int { return cmp.Or(f.cfg.groupSeries, groupSeriesMax) }

// gaugeMetric is one row of gauges: what it is called, and what it shows of what a scrape sees.
type gaugeMetric struct {
	name, help string
	labels     []string
	show       func(s *sight, f func(v float64, values ...string))
}

// sight is what the gauges of one scrape look at.
type sight struct {
	n      *figures
	table  *dispatch.Table // nil = the node is not that far
	live   *dispatch.Liveness
	groups []groupSight

	leading, leaderless, failed, damaged, quiet, underReplicated int
	replicationLag, applyLag                                     raftcore.Index
	mailbox                                                      int
	consumerGroups, consumers                                    int
}

// groupSight is one replica here.
type groupSight struct {
	id      raftcore.GroupID
	status  *actors.Status // nil = it has not opened
	waiting int            // messages
}

func (f *figures) sight() *sight {
	s := &sight{n: f}
	if !f.started.Load() {
		return s
	}
	s.table, s.live = f.core.Table(), f.core.Liveness()
	for _, g := range s.table.Groups() {
		h, _ := s.table.Hosted(g)
		s.groups = append(s.groups, groupSight{g, h.Board.Load(), h.Board.Waiting()})
		s.count(&s.groups[len(s.groups)-1])
	}
	return s
}

// count adds one replica to what the node's gauges say of all.
func (s *sight) count(g *groupSight) {
	s.mailbox += g.waiting
	st := g.status
	if st != nil && st.Damage != "" {
		s.damaged++
	}
	switch {
	case st == nil:
		s.leaderless++
		return
	case st.Failure != "":
		s.failed++
		return
	case !hearsLeader(st, s.live):
		s.leaderless++
	case st.Role == raftcore.Leader:
		s.leading++
		s.replicationLag = max(s.replicationLag, st.Lag())
		if st.UnderReplicated() {
			s.underReplicated++
		}
	}
	if st.Quiet {
		s.quiet++
	}
	s.consumerGroups, s.consumers = s.consumerGroups+st.ConsumerGroups, s.consumers+st.Consumers
	s.applyLag = max(s.applyLag, st.Commit-st.Applied)
}

// addGauges adds all gauges, those that have nothing to show yet without points.
func (f *figures) addGauges(set *metricSet) {
	s := f.sight()
	for _, g := range gauges {
		set.declare(gauge, g.name, g.help, g.labels)
		g.show(s, func(v float64, values ...string) {
			set.add(gauge, g.name, g.help, g.labels, point{values: values, value: v})
		})
	}
}

type shows = func(v float64, values ...string)

// always is for a gauge that has one value from the start of the replicas on.
func always(value func(s *sight) float64) func(*sight, shows) {
	return func(s *sight, f shows) {
		if s.table != nil {
			f(value(s))
		}
	}
}

// perGroup is for a gauge with one value per replica, of the first groupSeriesMax.
func perGroup(value func(g *groupSight) float64) func(*sight, shows) {
	return func(s *sight, f shows) {
		for i := range s.groups[:min(len(s.groups), s.n.groupSeries())] {
			g := &s.groups[i]
			if g.status == nil {
				continue
			}
			topic, partition := "", ""
			if t, p, ok := s.table.Meta.Partition(g.id); ok {
				topic, partition = t.GetName(), strconv.Itoa(int(p))
			}
			f(value(g), strconv.FormatUint(uint64(g.id), 10), topic, partition)
		}
	}
}

// ofDisk is for a gauge of the data directory's disk, where one is watched.
func ofDisk(value func(free, total uint64, level actors.SpaceLevel) float64) func(*sight, shows) {
	return func(s *sight, f shows) {
		if free, total := s.n.space.Bytes(); total > 0 {
			f(value(free, total, s.n.space.Level()))
		}
	}
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

var groupLabels = []string{"group", "topic", "partition"}

// gauges is the table of all gauges.
var gauges = []gaugeMetric{
	{"build_info", "Always 1. The labels hold the multiraftd version and the Go version of this build.", []string{"version", "go"}, func(s *sight, f shows) { f(1, s.n.cfg.Version, runtime.Version()) }},
	{"tls_certificate_expires_timestamp_seconds", "Expiry time of this node's client or peer TLS certificate, in Unix seconds; 0 if TLS is disabled.", []string{"address"}, func(s *sight, f shows) {
		f(float64(s.n.certs.client.Expires()), "client")
		f(float64(s.n.certs.peer.Expires()), "peer")
	}},
	{"node_ready", "1 if /readyz reports ready for this node, otherwise 0. A ready node has started its replicas and knows the leader of the metadata Raft group.", nil, func(s *sight, f shows) { f(oneIf(s.n.registration.unready() == nil)) }},
	{"node_start_number", "Number of times this node has started with its current data directory.", nil, always(func(s *sight) float64 { return float64(s.n.self.Start) })},
	{"nodes", "Nodes in the cluster, according to this node's copy of the metadata.", nil, always(func(s *sight) float64 { return float64(len(s.table.Meta.Nodes())) })},
	{"topics", "Topics in the cluster, according to this node's copy of the metadata.", nil, always(func(s *sight) float64 { return float64(len(s.table.Meta.Topics())) })},

	{"replicas", "Number of replicas on this node.", nil, always(func(s *sight) float64 { return float64(len(s.groups)) })},
	{"replicas_leading", "Raft groups that this node leads.", nil, always(func(s *sight) float64 { return float64(s.leading) })},
	{"replicas_without_leader", "Replicas on this node that have no known leader or no recent contact with their leader.", nil, always(func(s *sight) float64 { return float64(s.leaderless) })},
	{"replicas_failed", "Replicas on this node that have failed and stopped.", nil, always(func(s *sight) float64 { return float64(s.failed) })},
	{"replicas_damaged", "Replicas on this node that have corrupt data and are not yet repaired or replaced.", nil, always(func(s *sight) float64 { return float64(s.damaged) })},
	{"replicas_quiet", "Quiesced replicas on this node. A Raft group quiesces (stops ticks and heartbeats) when it is idle and no follower lags.", nil, always(func(s *sight) float64 { return float64(s.quiet) })},
	{"groups_under_replicated", "Raft groups led by this node in which a replica is unreachable or is missing committed entries.", nil, always(func(s *sight) float64 { return float64(s.underReplicated) })},
	{"groups_without_series", "Raft groups on this node that have no multiraft_group_* metrics. A node exports those metrics for at most 256 Raft groups.", nil, always(func(s *sight) float64 { return float64(max(0, len(s.groups)-s.n.groupSeries())) })},
	{"replication_lag_entries", "Highest follower lag, in log entries, across all Raft groups that this node leads.", nil, always(func(s *sight) float64 { return float64(s.replicationLag) })},
	{"apply_lag_entries", "Highest apply lag of any replica on this node, in log entries that are committed but not yet applied.", nil, always(func(s *sight) float64 { return float64(s.applyLag) })},

	{"admitted_appends", "Write requests (record appends and other Raft proposals) that this node has accepted and not yet completed.", nil, always(func(s *sight) float64 { return float64(admittedItems(s.n)) })},
	{"admitted_bytes", "Size of the write requests (record appends and other Raft proposals) that this node has accepted and not yet completed.", nil, always(func(s *sight) float64 { return float64(admittedBytes(s.n)) })},
	{"held_for_clients_bytes", "Bytes of records and responses that this node holds in memory while they wait to be sent to clients.", nil, always(func(s *sight) float64 { return float64(s.n.services.HeldBytes()) })},
	{"mailbox_messages", "Messages waiting to be processed, summed over the input queues (mailboxes) of all replicas on this node.", nil, always(func(s *sight) float64 { return float64(s.mailbox) })},
	{"log_queue_writes", "Raft log writes on this node that are queued or being written to disk.", nil, always(func(s *sight) float64 { return float64(s.n.counters.actors.QueueWrites.Load()) })},
	{"log_queue_bytes", "Size of the Raft log writes on this node that are queued or being written to disk.", nil, always(func(s *sight) float64 { return float64(s.n.counters.actors.QueueBytes.Load()) })},
	{"log_recent_bytes", "Size of the recent log entries that this node caches in memory for lagging followers.", nil, always(func(s *sight) float64 { return float64(s.n.recent.Bytes()) })},
	{"transport_peer_connected", "1 if this node's replication stream to the peer is open, otherwise 0.", []string{"peer"}, showPeersConnected},
	{"transport_queue_bytes", "Size of the messages that this node has queued for sending to the peer node.", []string{"peer"}, showPeersQueued},

	{"kafka_connections", "Open Kafka client connections.", nil, always(func(s *sight) float64 { return float64(s.n.counters.kafka.Connections.Load()) })},
	{"kafka_groups", "Consumer groups that this node coordinates and that have at least one member.", nil, always(func(s *sight) float64 { return float64(s.consumerGroups) })},
	{"kafka_group_members", "Members of the consumer groups that this node coordinates.", nil, always(func(s *sight) float64 { return float64(s.consumers) })},

	{"quota_owed_seconds", "Seconds until a user who exceeded a quota is no longer throttled, assuming that the user sends no more requests. Reported for the 100 most throttled users.", slowedLabels, slowed},
	{"consumer_lag_records", "Highest lag of the consumer group on any partition of the topic, in records. Reported by the consumer group's coordinator.", lagLabels, perLag(func(l *api.TopicLag) float64 { return float64(l.Records) })},
	{"consumer_lag_seconds", "Consumer lag in seconds: the age of the oldest record in the topic that the consumer group has not yet committed; 0 if there is no lag. Updated every 10 s.", lagLabels, perLag(func(l *api.TopicLag) float64 { return l.Age.Seconds() })},
	{"consumer_groups_without_lag", "Consumer groups whose multiraft_consumer_lag_* metrics are missing or incomplete because this node, their coordinator, reached a limit. A node computes lag for at most 50,000 committed offsets, active consumer groups first. It exports at most 1,000 series per lag metric, in name order.", nil, always(func(s *sight) float64 { return float64(withoutLag(s.n.services.ConsumerLag())) })},

	{"disk_bytes", "Total size of the disk that holds the data directory.", nil, ofDisk(func(_, total uint64, _ actors.SpaceLevel) float64 { return float64(total) })},
	{"disk_free_bytes", "Free space available to the node on the disk that holds the data directory.", nil, ofDisk(func(free, _ uint64, _ actors.SpaceLevel) float64 { return float64(free) })},
	{"disk_space_level", "Free space level of the data disk: 0 = enough, 1 = low (client appends are rejected), 2 = critical (followers on this node also reject large Raft entries from their leaders).", nil, ofDisk(func(_, _ uint64, l actors.SpaceLevel) float64 { return float64(l) })},
	{"store_disk_bytes", "Disk space used by this node's stored data, including Raft logs and records.", nil, showStoreBytes},

	{"group_leading", "1 if this node leads the Raft group, otherwise 0.", groupLabels, perGroup(func(g *groupSight) float64 { return oneIf(g.status.Role == raftcore.Leader && g.status.Failure == "") })},
	{"group_term", "Current term of the Raft group, according to this node's replica.", groupLabels, perGroup(func(g *groupSight) float64 { return float64(g.status.Term) })},
	{"group_high_watermark", "High watermark of this node's replica: the offset after the last applied record.", groupLabels, perGroup(func(g *groupSight) float64 { return float64(g.status.HighWatermark) })},
	{"group_replication_lag_entries", "Highest follower lag in the Raft group, in log entries. Reported by the leader; 0 on other nodes.", groupLabels, perGroup(func(g *groupSight) float64 { return float64(g.status.Lag()) })},
	{"group_apply_lag_entries", "Log entries that are committed but not yet applied by this node's replica.", groupLabels, perGroup(func(g *groupSight) float64 { return float64(g.status.Commit - g.status.Applied) })},
	{"group_records_bytes", "Size of the records stored in this node's replica of the partition.", groupLabels, perGroup(func(g *groupSight) float64 { return float64(g.status.Bytes) })},
	{"group_mailbox_messages", "Messages waiting to be processed in the input queue (mailbox) of this node's replica of the Raft group.", groupLabels, perGroup(func(g *groupSight) float64 { return float64(g.waiting) })},
}

func admittedItems(n *figures) int64 {
	items, _ := n.services.Admitted()
	return items
}

func admittedBytes(n *figures) int64 {
	_, bytes := n.services.Admitted()
	return bytes
}

func showPeersConnected(s *sight, f shows) {
	s.n.peers.EachPeer(func(node uint64, connected bool, _ int) { f(oneIf(connected), strconv.FormatUint(node, 10)) })
}

func showPeersQueued(s *sight, f shows) {
	s.n.peers.EachPeer(func(node uint64, _ bool, bytes int) { f(float64(bytes), strconv.FormatUint(node, 10)) })
}

// showStoreBytes asks a store that knows: one in memory takes up no disk.
func showStoreBytes(s *sight, f shows) {
	if kv, ok := s.n.kv.(interface{ DiskBytes() uint64 }); ok {
		f(float64(kv.DiskBytes()))
	}
}
