package node

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node/internal/metrics"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// constantMetrics lists the gauges that are not expected to change.
var constantMetrics = []string{"build_info", "tls_certificate_expires_timestamp_seconds"}

// metricsTestedElsewhere maps a metric to the file and name of the test that covers it. It lists
// the metrics that are too hard or slow to trigger in TestEveryMetricChangesInSomeScenario.
var metricsTestedElsewhere = map[string]string{
	"client_quota_owed_seconds":      "metrics_clients_test.go TestClientMetricsNameUser",
	"user_connections":               "metrics_clients_test.go TestClientMetricsNameUser",
	"user_errors_per_second":         "metrics_clients_test.go TestClientMetricsNameUser",
	"user_received_bytes_per_second": "metrics_clients_test.go TestClientMetricsNameUser",
	"user_request_time_ratio":        "metrics_clients_test.go TestClientMetricsNameUser",
	"user_requests_per_second":       "metrics_clients_test.go TestClientMetricsNameUser",
	"user_sent_bytes_per_second":     "metrics_clients_test.go TestClientMetricsNameUser",

	"limit_used": "metrics_limits_test.go TestLimitMetricsFollowSmallestNode",
	"limit_max":  "metrics_limits_test.go TestLimitMetricsFollowSmallestNode",
	"consumer_lag_with_open_transactions_records": "../cmd/mrctl/consumer_transactions_test.go " +
		"TestLagIncludesOpenTransaction",
	"consumer_lag_with_open_transactions_seconds": "../cmd/mrctl/consumer_transactions_test.go " +
		"TestLagIncludesOpenTransaction",

	"remote_backlog_bytes":           "metrics_storage_test.go TestRemoteStorageMetrics",
	"topic_remote_bytes":             "metrics_storage_test.go TestRemoteStorageMetrics",
	"remote_bytes":                   "metrics_storage_test.go TestRemoteStorageMetrics",
	"remote_deleted_objects_total":   "metrics_storage_test.go TestRemoteStorageMetrics",
	"remote_failed_steps_total":      "metrics_storage_test.go TestRemoteStorageMetrics",
	"remote_failing_partitions":      "metrics_storage_test.go TestRemoteStorageMetrics",
	"remote_lagging_partitions":      "metrics_storage_test.go TestRemoteStorageMetrics",
	"remote_lost_objects":            "metrics_storage_test.go TestRemoteStorageMetrics",
	"remote_offloaded_objects_total": "metrics_storage_test.go TestRemoteStorageMetrics",
	"remote_read_bytes_total":        "metrics_storage_test.go TestRemoteStorageMetrics",
	"remote_read_errors_total":       "metrics_storage_test.go TestRemoteStorageMetrics",
	"remote_storage_failing":         "metrics_storage_test.go TestRemoteStorageMetrics",
	"remote_uploaded_bytes_total":    "metrics_storage_test.go TestRemoteStorageMetrics",
	"remote_uploaded_objects_total":  "metrics_storage_test.go TestRemoteStorageMetrics",

	"transport_peer_relayed":       "../test/network/metrics_test.go TestPeerMetrics",
	"transport_round_trip_seconds": "../test/network/metrics_test.go TestPeerMetrics",

	"schema_invalid_records_total":   "registry_validation_test.go TestSchemaValidationOnlyReports",
	"schema_unchecked_batches_total": "registry_validation_test.go TestSlowPayloadDelaysNoOtherTopic",

	"store_sealed_bytes":             "metrics_storage_test.go TestSealingGauges",
	"store_deleted_data_age_seconds": "erasure_test.go TestErasureMeetsDeadlineOnAllNodes",
	"store_sealed_files":             "metrics_storage_test.go TestSealingGauges",
	"store_sealing_backlog_bytes":    "metrics_storage_test.go TestSealingGauges",

	"mirror_lag_records":           "metrics_mirrors_test.go TestMirrorGauges",
	"mirror_lag_seconds":           "metrics_mirrors_test.go TestMirrorGauges",
	"mirror_report_age_seconds":    "metrics_mirrors_test.go TestMirrorGauges",
	"mirror_topics_without_series": "metrics_mirrors_test.go TestMirrorGauges",
	"mirror_offsets_age_seconds":   "metrics_mirrors_test.go TestMirrorGauges",
	"mirror_problems":              "metrics_mirrors_test.go TestMirrorGauges",
	"mirror_consumer_groups":       "metrics_mirrors_test.go TestMirrorGauges",

	"queue_records":               "metrics_queues_test.go TestQueueGauges",
	"queue_removed_records":       "metrics_queues_test.go TestQueueGauges",
	"queue_lag_seconds":           "metrics_queues_test.go TestQueueGauges",
	"queue_topics_without_series": "metrics_queues_test.go TestQueueGauges",
	"queue_warnings":              "metrics_queues_test.go TestQueueGauges",

	"store_write_stalls_total":              "../raftcore/store/disk/counters_test.go TestWriteStallIsCounted",
	"store_commit_failures_total":           "../raftcore/store/disk/counters_test.go TestFailedCommitIsCounted",
	"store_reclaims_total":                  "../raftcore/store/disk/counters_test.go TestReclaimedRangeIsCounted",
	"replica_messages_without_member_total": "../actors/telemetry_test.go TestMetricsCountMessageToUnknownMember",
	"transport_controls_folded_total":       "../transport/outbox_test.go TestOutboxCoalescesAndCapsControlMessages",
	"tls_reloads_total":                     "../transport/tlsfiles/files_test.go TestReloadAcceptsOnlyValidFiles",
	"tls_reload_failures_total":             "../transport/tlsfiles/files_test.go TestReloadAcceptsOnlyValidFiles",
	"stderr_lines_lost_total":               "../cmd/multiraftd/stderr_linux_test.go TestUnreadStderrDoesNotBlockNode",
	"log_rack_read_bytes_total":             "../client/rack_cluster_test.go TestReaderUsesFollowerInRealCluster",
	"audit_lines_lost_total":                "http_access_test.go TestAuditLogCountsLostLines",
	"router_replicas_damaged_total":         "corruption_test.go TestCorruptReplicaReplacedWithoutLoss",
	"replica_entries_repaired_total":        "corruption_test.go TestRepairTwoCorruptReplicas",
	"replicas_damaged":                      "corruption_test.go TestOnlyReplicaKeepsServingWhenCorrupt",
	"transactional_ids":                     "../router/kafka/transactions_admin_test.go TestTransactionAdmin",
	"transactions_open":                     "../router/kafka/transactions_admin_test.go TestTransactionAdmin",
	"transaction_oldest_open_seconds":       "../router/kafka/transactions_admin_test.go TestTransactionAdmin",
	"transactions_ended_total":              "../router/kafka/transactions_admin_test.go TestTransactionAdmin",
	"transactions_orphaned_total":           "../raftcore/transaction/counters_test.go TestCountersAreExported",
	"transactional_ids_expired_total":       "../raftcore/transaction/counters_test.go TestCountersAreExported",
	"transaction_requests_over_limit_total": "../raftcore/transaction/counters_test.go TestCountersAreExported",
	"groups_rack_dependent":                 "../cmd/mrctl/rebalance_test.go TestRebalanceCommands",
	"topics_with_leader_preference":         "../cmd/mrctl/leader_preference_test.go TestLeaderPreferenceCommands",
	"leader_transfers_total":                "../cmd/mrctl/leader_preference_test.go TestLeaderPreferenceCommands",
	"rebalance_moves":                       "../cmd/mrctl/rebalance_test.go TestRebalanceCommands",
	"rebalance_bytes":                       "../cmd/mrctl/rebalance_test.go TestRebalanceCommands",
	"kafka_requests_total":                  "../router/kafka/metrics_test.go TestMetricsCountKafkaActivity",
	"kafka_request_duration_seconds":        "../router/kafka/metrics_test.go TestMetricsCountKafkaActivity",
	"kafka_errors_total":                    "../router/kafka/metrics_test.go TestMetricsCountKafkaActivity",
	"kafka_rack_fetched_bytes_total":        "../router/kafka/fetch_rack_test.go TestFetchFromFollower",
	"kafka_rebalances_total":                "../router/kafka/metrics_test.go TestMetricsCountKafkaActivity",
	"kafka_connections":                     "../router/kafka/metrics_test.go TestMetricsCountKafkaActivity",
	"kafka_groups":                          "../router/kafka/metrics_test.go TestMetricsCountKafkaActivity",
	"kafka_group_members":                   "../router/kafka/metrics_test.go TestMetricsCountKafkaActivity",
	"consumer_lag_records":                  "../router/kafka/lag_test.go TestConsumerLagReportsCauseAndDuration",
	"consumer_lag_seconds":                  "../router/kafka/lag_test.go TestConsumerLagReportsCauseAndDuration",
	"consumer_groups_without_lag":           "metrics_consumers_test.go TestCountGroupsMissingLagMetrics",
	"raft_commits_learned_from_votes_total": "../raftcore/votes_test.go TestPiggybackedCommitRequiresMatchingEntry",
}

// metricsFixture runs scenarios on a cluster and records which metrics change.
type metricsFixture struct {
	*proxiedCluster
	mu                   sync.Mutex
	lastValues           map[string]float64 // keyed by node, metric name and labels
	changedMetrics       map[string]bool    // set of the names of the metrics that have changed
	seenMetrics          map[string]bool
	storeCounters        store.Counters // shared by the stores that the test opens for the nodes
	freeDiskBytes        [5]atomic.Uint64
	faultInjectingStores [5]*faultInjectingKV
}

// faultInjectingKV wraps a store to block commits or inject errors.
type faultInjectingKV struct {
	store.KV
	// unblockCommits optionally points to a channel. Commit blocks until that channel is
	// closed.
	unblockCommits atomic.Pointer[chan struct{}]
	failReads      atomic.Bool
	failCommits    atomic.Bool
}

var errInjected = errors.New("injected error")

func (k *faultInjectingKV) Commit(b *store.Batch, sync bool) error {
	if held := k.unblockCommits.Load(); held != nil {
		<-*held
	}
	if k.failCommits.Load() {
		return errInjected
	}
	return k.KV.Commit(b, sync)
}

func (k *faultInjectingKV) View() (store.View, error) {
	if k.failReads.Load() {
		return nil, errInjected
	}
	return k.KV.View()
}

func (k *faultInjectingKV) DiskBytes() uint64 {
	return k.KV.(interface{ DiskBytes() uint64 }).DiskBytes()
}

// blockCommits makes the store's Commit calls block until the returned function is called.
func (k *faultInjectingKV) blockCommits() (release func()) {
	gate := make(chan struct{})
	k.unblockCommits.Store(&gate)
	return sync.OnceFunc(func() {
		k.unblockCommits.Store(nil)
		close(gate)
	})
}

// fakeDiskBytes is the size of the simulated disk. A small disk keeps the node's reserve file (a
// placeholder for emergency disk space) small.
const fakeDiskBytes = 64 << 20

func newMetricsFixture(t *testing.T) *metricsFixture {
	m := &metricsFixture{
		lastValues:     map[string]float64{},
		changedMetrics: map[string]bool{},
		seenMetrics:    map[string]bool{},
	}
	for i := range m.freeDiskBytes {
		m.freeDiskBytes[i].Store(fakeDiskBytes)
	}

	dirs := [5]string{}
	for i := range dirs {
		dirs[i] = t.TempDir()
	}

	m.proxiedCluster = newProxiedCluster(t, func(a *proxiedCluster) {
		a.storeOptions = disk.PebbleOptions{Counters: &m.storeCounters}
		a.configureNode = func(cfg *Config) {
			id := cfg.ID
			cfg.raftGroupMetricSeriesMax = 16 + 8 // the coordinators come before the partitions
			cfg.ClientConnectionsMax = 600
			cfg.metadataLogRetention = actors.LogRetention{Entries: 10, Bytes: 1 << 20}
			cfg.CompactionBytesPerSecond = slowCompactionBytesPerSecond
			m.mu.Lock()
			defer m.mu.Unlock()

			if cfg.DataDir == "" {
				cfg.DataDir = dirs[id]
			}

			cfg.FreeSpace = func(string) (uint64, uint64, error) {
				free := m.freeDiskBytes[id].Load()
				return free, fakeDiskBytes + free%2, nil
			}
			if cfg.KV != nil {
				m.faultInjectingStores[id] = &faultInjectingKV{KV: cfg.KV}
				cfg.KV = m.faultInjectingStores[id]
			}
		}
	})
	return m
}

// scrape reads the metrics of all nodes and records the changes.
func (m *metricsFixture) scrape() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, n := range m.Nodes { // nodes are independent: the order does not matter
		m.recordChangedMetrics(fmt.Sprint(id), n.collectMetrics())
	}
	s := metrics.NewSet()
	s.AddCounters(&m.storeCounters)
	m.recordChangedMetrics("store", s.Sorted())
}

func (m *metricsFixture) recordChangedMetrics(source string, all []*metrics.Metric) {
	for _, x := range all {
		m.seenMetrics[x.Name] = true
		for _, p := range x.Points {
			now := p.Value
			if x.Kind == metrics.KindHistogram {
				now = float64(p.Histogram.Count())
			}

			key := fmt.Sprint(source, x.Name, p.LabelValues)
			before, seen := m.lastValues[key]
			m.lastValues[key] = now
			if x.Kind != metrics.KindGauge && now > 0 || x.Kind == metrics.KindGauge && seen && now != before {
				m.changedMetrics[x.Name] = true
			}
		}
	}
}

func (m *metricsFixture) metricsChangedCondition(names ...string) func() bool {
	return func() bool {
		m.scrape()
		return !slices.ContainsFunc(names, func(n string) bool { return !m.changedMetrics[n] })
	}
}

// runScenario runs a scenario, and waits until the named metrics have changed.
func (m *metricsFixture) runScenario(what string, scenario func(), names ...string) {
	m.t.Helper()
	m.scrape()
	began := time.Now()
	scenario()
	m.t.Logf("%s: %v", what, time.Since(began).Round(time.Millisecond))
	testkit.Eventually(m.t, what+" has changed its metrics", func() error {
		if m.metricsChangedCondition(names...)() {
			return nil
		}
		return fmt.Errorf("unchanged metrics: %v", slices.DeleteFunc(slices.Clone(names), func(n string) bool {
			return m.changedMetrics[n]
		}))
	}, testkit.WaitTimeout(metricChangeTimeout))
}

// metricChangeTimeout is how long after a scenario its metrics may take to change.
const metricChangeTimeout = 20 * time.Second

func TestEveryMetricChangesInSomeScenario(t *testing.T) {
	// This test runs on real time, because it needs Pebble's metrics and a connection flood.
	testkit.SkipUnlessLong(t, "18 scenarios in a row")
	m := newMetricsFixture(t)
	m.runScenario("traffic", m.appendAndRead, "append_duration_seconds", "append_stage_duration_seconds",
		"replica_entry_appends", "replica_replication_duration_seconds",
		"log_read_duration_seconds", "log_read_end_duration_seconds", "store_fsync_duration_seconds",
		"router_forwarded_total")
	m.runScenario("a reader that follows a producer", m.followProducer, "log_memory_read_bytes_total")
	m.runScenario("more than a quota", m.exceedQuota, "quota_slowed_bytes_total", "quota_wait_duration_seconds")
	m.runScenario("rest", func() {}, "replicas_quiet", "replica_quiet_starts_total")
	m.runScenario("a node that was away", m.catchUpFromSnapshot, "replica_snapshots_installed_total",
		"replica_truncations_proposed_total", "replica_log_discards_total",
		"transport_snapshot_streams_resumed_total", "replica_snapshot_duration_seconds",
		"transport_losses_reported_total",
		"transport_connections_lost_total", "transport_peer_connected", "node_start_number", "groups_under_replicated")

	m.runScenario("a long life of the metadata group",
		m.createManyTopics, "replica_entries_discarded_total", "groups_without_series")
	m.runScenario("many snapshots at once, and a leader that ends",
		m.exceedConcurrentSnapshotLimit, "transport_snapshots_refused_total", "transport_snapshots_broken_total")
	m.runScenario("full disks", m.fillDisks, "disk_bytes", "disk_free_bytes", "disk_space_level",
		"router_appends_failed_total", "replica_appends_short_of_space_total",
		"transport_controls_dropped_total")
	m.runScenario("a follower's slow disk",
		m.stallFollowerDisk, "apply_lag_entries", "group_apply_lag_entries", "replica_transfers_failed_total")
	m.runScenario("a leader's slow disk", m.stallLeaderDisk, "replica_leader_messages_held_total",
		"replica_stall_handovers_total", "group_leading", "group_term")
	m.runScenario("compaction", m.runThrottledCompaction, "compaction_passes_total", "compaction_failures_total",
		"compaction_read_bytes_total", "compaction_written_bytes_total",
		"compaction_removed_records_total", "compaction_partitions_due", "compaction_delay_seconds", "disk_dead_bytes")
	m.runScenario("a node that comes and goes", m.joinAndDrainNode, "nodes", "controller_commands_total",
		"controller_transfers_total", "replica_membership_changes_total", "router_replicas_deleted_total")
	m.runScenario("a lost leader of the metadata group", m.loseMetadataLeader, "transport_reports_dropped_total",
		"transport_reports_folded_total", "replica_leaders_gone_total")
	m.runScenario("a replica that does not open",
		m.makeReplicaFailToOpen, "router_replicas_failed_total", "replicas_failed")
	m.runScenario("a crowd", m.exceedConnectionLimit, "transport_shed_total", "router_shed_total")
	m.runScenario("a reader that does not read", m.stallReader, "held_for_clients_bytes")
	m.runScenario("an impostor", m.impersonateNode, "raft_messages_refused_total", "raft_quarantines_total",
		"replica_entries_undecodable_total", "router_peer_replica_failed_total",
		"transport_rpcs_total", "replica_snapshots_dropped_total", "replica_snapshot_chunks_refused_total")
	m.runScenario("a node that is stopped with a stalled disk",
		m.closeWithStalledDisk, "router_proposals_abandoned_total")
	m.runScenario("a disk that fails", m.failStoreCommit, "log_write_failures_total")
	m.assertAllMetricsChanged(t)
}

// assertAllMetricsChanged fails for every metric that is undocumented or that no scenario has
// changed.
func (m *metricsFixture) assertAllMetricsChanged(t *testing.T) {
	m.scrape()
	page, err := os.ReadFile(metricsDocPath)
	must(t, err)
	for name := range m.seenMetrics {
		if !strings.Contains(string(page), "| `"+metrics.Prefix+name+"` | ") {
			t.Errorf("metric %s is not documented in %s", name, metricsDocPath)
		}
	}

	for line := range strings.Lines(string(page)) {
		name, ok := strings.CutPrefix(line, "| `"+metrics.Prefix)
		if !ok || strings.Count(line, " | ") < 4 {
			continue
		}

		name, _, _ = strings.Cut(name, "`")
		where, elsewhere := metricsTestedElsewhere[name]
		switch {
		case elsewhere:
			assertMetricTestExists(t, name, where)
		case !m.changedMetrics[name] && !slices.Contains(constantMetrics, name):
			t.Errorf("metric %s never changed, want a scenario that changes it", name)
		}
	}
}

// assertMetricTestExists checks one entry of metricsTestedElsewhere, whose value has the form "FILE
// TEST". The file must define that test and mention the metric.
func assertMetricTestExists(t *testing.T, name, where string) {
	file, test, _ := strings.Cut(where, " ")
	data, err := os.ReadFile(file)
	if err != nil || !strings.Contains(string(data), "func "+test+"(") || !strings.Contains(string(data), name) {
		t.Errorf("metricsTestedElsewhere[%s]: %s must define %s and mention the metric, but does not (read error: %v)",
			name, file, test, err)
	}
}

// clientFor returns a client whose only initial address is that of node id.
func (m *metricsFixture) clientFor(id raftcore.NodeID) *client.Client {
	m.t.Helper()
	c, err := client.Open(client.Config{Addrs: []string{m.Configs[id].ClientAddr}})
	must(m.t, err)
	m.t.Cleanup(func() { must(m.t, c.Close()) })
	return c
}

// slowCompactionBytesPerSecond is a log compaction rate limit that is low enough for the
// runThrottledCompaction scenario to take several seconds.
const slowCompactionBytesPerSecond = 1 << 10

// runThrottledCompaction first makes a log compaction fail for lack of disk space. It then frees
// the space and runs a compaction that is slowed down by the rate limit.
func (m *metricsFixture) runThrottledCompaction() {
	_, _, err := m.client.CreateTopicOf(m.ctx, [client.RequestIDBytes]byte{1}, client.NewTopic{
		Name:       "compacted",
		Partitions: 1,
		Replicas:   3,
		Settings:   map[string]string{"cleanup.policy": "compact", "max.compaction.lag.ms": "1"},
		Compacting: new(false),
	})
	must(m.t, err)

	p, err := m.client.NewProducer(m.ctx, "compacted", client.ProducerConfig{})
	must(m.t, err)
	writeKeyTwice := func(valueBytes int) {
		for i := range 2 {
			_, err := p.Append(m.ctx, 0, client.Record{Key: []byte("k"), Value: recordValue(i, valueBytes)})
			must(m.t, errors.Join(err, p.Flush(m.ctx)))
		}
	}

	writeKeyTwice(3 * slowCompactionBytesPerSecond)
	setFreeSpace := func(bytes uint64, want actors.SpaceLevel) {
		for id := raftcore.NodeID(1); id <= 3; id++ {
			m.freeDiskBytes[id].Store(bytes)
			testkit.Eventually(m.t, "the node has measured its disk", func() bool {
				return m.Nodes[id].diskSpace.Level() == want
			})
		}
	}

	setFreeSpace(fakeDiskBytes/32, actors.DiskSpaceCritical)
	must(m.t, m.client.SetCompaction(m.ctx, "compacted", true))
	testkit.Eventually(m.t, "a compaction has failed", m.metricsChangedCondition("compaction_failures_total"))

	// Turn compaction off and on, so that the failed compaction is retried without a delay.
	must(m.t, m.client.SetCompaction(m.ctx, "compacted", false))
	setFreeSpace(fakeDiskBytes, actors.DiskSpaceEnough)

	// The leader keeps the replaced entries that the stopped follower has missed.
	m.stopNode(3)
	writeKeyTwice(100)
	must(m.t, p.Close(m.ctx))
	must(m.t, m.client.SetCompaction(m.ctx, "compacted", true))
	testkit.Eventually(m.t, "the leader holds dead entries",
		m.metricsChangedCondition("disk_dead_bytes", "compaction_passes_total"))
	m.startNodes(3)
}
