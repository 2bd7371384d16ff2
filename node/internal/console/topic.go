package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/internal/units"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/inspect"
)

// topicPage is the template data of a topic's page.
type topicPage struct {
	topicStats
	ID                uint64
	ReplicationFactor uint32
	Retention         string
	IsCompacted       bool
	IsFollowing       bool
	WasTiered         bool
	SchemaValidation  string // empty if the topic validates nothing
	Throughput        chart
	Use               *multiraftv1.DescribeTrafficResponse // set on the activity tab, unless UseProblem is
	UseProblem        string
	PartitionRows     pagedList[partitionStatus]
	LaggingGroups     []consumerGroupLag  // consumer groups that lag in this topic
	RecordResults     *recordQueryResults // nil if the visitor may not read records
	AppendForm        *formPage
	ReadDeniedReason  string // why the visitor may not read records
}

// partitionsMax is the maximum number of partitions of a topic.
const partitionsMax = 1000

type partitionStatus struct {
	inspect.GroupSummary
	PartitionNumber uint32
	Replicas        []replicaStatus
	InSyncCount     int
	HasStatus       bool
	hasLocalReplica bool
	isConfirmed     bool // the offsets come from the leader, in this request
	// OldestTransaction is the oldest open transaction, which keeps the partition's last stable
	// offset from advancing. It is nil if there is no such transaction.
	OldestTransaction *multiraftv1.OldestTransaction
	// lastStableOffsetLag is how far the partition's last stable offset is behind its end offset.
	// If this node has no replica of the partition, a cached status leaves the field 0.
	lastStableOffsetLag int64
	// BlockingID is the transactional ID of OldestTransaction. It is set only if the visitor has
	// the Describe permission for that ID.
	BlockingID string
	// Replication is "in sync", "under-replicated" or "no leader". It is empty if the status of the
	// replicas has not been queried yet.
	Replication string
}

type replicaStatus struct {
	Node    raftcore.NodeID
	Problem string // "down", "out of sync" or empty
}

// LiveFollowers returns the live nodes to which the partition's leadership can be transferred.
func (p partitionStatus) LiveFollowers() (all []raftcore.NodeID) {
	for _, r := range p.Replicas {
		if r.Node != p.Leader && r.Problem != "down" {
			all = append(all, r.Node)
		}
	}
	return all
}

func (p partitionStatus) isLeaderDown() bool {
	return slices.Contains(p.Replicas, replicaStatus{p.Leader, "down"})
}

func (p partitionStatus) hasLiveMajority() bool {
	live := 0
	for _, r := range p.Replicas {
		if r.Problem != "down" {
			live++
		}
	}
	return live > len(p.Replicas)/2
}

// requestedTopic returns the topic that a request names. A visitor without the Describe permission
// gets the same error whether or not the topic exists. If the request has a topic_id parameter, the
// topic must have that ID. This keeps an old form or link from affecting a newer topic with the
// same name.
func (c *Console) requestedTopic(r *http.Request, v *visitor) (*metav1.Topic, error) {
	name := cmp.Or(r.FormValue("name"), r.FormValue("topic"))
	if err := c.cfg.Authorizer.May(v.ctx, acl.Describe, acl.Resource{Kind: acl.Topic, Name: name}); err != nil {
		return nil, err
	}

	t, ok := c.cfg.Meta().TopicByName(name)
	if !ok {
		return nil, usageError(fmt.Sprintf("topic %.80q does not exist, or this node has not received its metadata yet",
			name))
	}
	if id := r.FormValue("topic_id"); id != "" && id != strconv.FormatUint(t.GetTopicId(), 10) {
		return nil, usageError(fmt.Sprintf(
			"topic %s was deleted and re-created after the page was loaded; open the topic again", name))
	}
	return t, nil
}

func (c *Console) serveTopic(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	t, err := c.requestedTopic(r, v)
	if err != nil {
		return nil, err
	}

	awaitRefreshes(r.Context(), c.statsCache.refreshIfStale(c), c.consumerLagCache.refreshIfStale(c))
	p := topicPage{
		ID:                t.GetTopicId(),
		ReplicationFactor: c.cfg.Meta().ReplicationFactorOf(t),
		Retention:         formatCleanupPolicy(t.GetConfig()),
		IsCompacted:       t.GetConfig().GetCompacting(),
		IsFollowing:       metadata.IsFollowing(t),
		WasTiered:         t.GetConfig().GetWasTiered(),
		SchemaValidation:  describeSchemaValidation(t.GetConfig().GetSettings()),
		AppendForm:        newAppendForm(t),
		Throughput:        c.charts.topicChart(t.GetTopicId(), v),
	}

	tab := requestedTopicTab(r)
	partitions := c.partitionStatuses(t)
	if tab == recordsTab {
		p.RecordResults, p.ReadDeniedReason = c.browseOrSearchRecords(r, v, t, partitions)
	} else if v.hasDataAndAdminAccess {
		topicReader{console: c, topic: t}.refreshOffsets(v.ctx, partitions)
	}

	if tab == activityTab {
		if p.Use, err = c.describeTraffic(v, &multiraftv1.DescribeTrafficRequest{Topic: t.GetName()}); err != nil {
			p.UseProblem = errorMessage(err)
		}
	}

	p.topicStats = sumPartitionStats(t, partitions)
	cached := c.statsCache.lastResult().Value.statsOf(t)
	p.RecordsPerSecond, p.RemoteBytes = cached.RecordsPerSecond, cached.RemoteBytes

	if s := c.consumerLagCache.lastResult().Value; s != nil {
		for _, l := range s.byTopic[t.GetName()] {
			if v.canSeeConsumerGroup(l.Group) && len(p.LaggingGroups) < laggingConsumerGroupsShownMax {
				p.LaggingGroups = append(p.LaggingGroups, l)
			}
		}
	}

	for i := range partitions {
		open := partitions[i].OldestTransaction
		if open != nil &&
			c.cfg.Authorizer.Sees(v.ctx, acl.Resource{Kind: acl.TransactionalID, Name: open.GetTransactionalId()}) {
			partitions[i].BlockingID = open.GetTransactionalId()
		}
	}

	p.PartitionRows = paginate(partitions, r, len(partitions))
	return &pageToRender{
		templateName: "topic",
		title:        t.GetName(),
		topicHeader:  newTopicHeader(r, v, t, tab),
		autoRefresh:  p.RecordResults.autoRefreshes(),
		templateData: p,
	}, nil
}

func sumPartitionStats(t *metav1.Topic, partitions []partitionStatus) topicStats {
	sum := topicStats{Name: t.GetName(), Partitions: len(partitions), ReplicationKnown: true}
	for _, p := range partitions {
		sum.Records += p.End - p.Start
		sum.Bytes += p.Bytes
		switch p.Replication {
		case "":
			sum.ReplicationKnown = false
		case "no leader":
			sum.LeaderlessPartitions++
		case "under-replicated":
			sum.UnderReplicatedPartitions++
		}
	}
	return sum
}

// partitionStatuses returns the status of a topic's partitions. For a partition without a local
// replica, it uses the cached cluster statistics.
func (c *Console) partitionStatuses(t *metav1.Topic) []partitionStatus {
	all := make([]partitionStatus, len(t.GetPartitions()))
	cached := cmp.Or(c.statsCache.lastResult().Value, &clusterStats{})
	live := c.liveNodes()
	queried := cached.statsOf(t)
	replicas := c.cfg.Meta().ReplicationFactorOf(t)

	for i, placed := range t.GetPartitions() {
		id := raftcore.GroupID(placed.GetGroupId())
		p := &all[i]
		p.PartitionNumber = uint32(i)
		p.GroupSummary, p.hasLocalReplica = c.cfg.Services.GroupSummary(id)
		p.HasStatus = p.hasLocalReplica
		if !p.HasStatus {
			p.GroupSummary, p.HasStatus = findRaftGroupStatus(cached.raftGroupStatuses, id)
			p.OldestTransaction = cached.oldestTransactions[id]
		} else if p.OldestTransaction = c.cfg.Services.OldestTransaction(id); p.OldestTransaction != nil {
			p.lastStableOffsetLag = max(p.End-p.OldestTransaction.GetLastStableOffset(), 0)
		}

		for _, m := range metadata.RaftGroupOfPartition(placed).Current {
			replica := replicaStatus{Node: m.Node}
			switch {
			case !slices.Contains(live, uint64(m.Node)):
				replica.Problem = "down"
			case slices.Contains(cached.outOfSyncNodes[id], m.Node):
				replica.Problem = "out of sync"
			default:
				p.InSyncCount++
			}
			p.Replicas = append(p.Replicas, replica)
		}

		slices.SortFunc(p.Replicas, func(a, b replicaStatus) int { return cmp.Compare(a.Node, b.Node) })
		wasQueried := queried.ReplicationKnown && i < queried.Partitions
		switch {
		case p.Leader == 0 && (p.HasStatus || wasQueried):
			p.Replication = "no leader"
		case p.InSyncCount < int(replicas):
			p.Replication = "under-replicated"
		case wasQueried:
			p.Replication = "in sync"
		}
	}

	return all
}

// liveNodes returns the IDs of this node and of the nodes that have been in contact recently.
func (c *Console) liveNodes() (all []uint64) {
	for _, n := range c.cfg.Meta().Nodes() {
		if id := raftcore.NodeID(n.GetNodeId()); id == c.cfg.Node || c.cfg.Alive(id) {
			all = append(all, n.GetNodeId())
		}
	}
	return all
}

// formatCleanupPolicy describes which records a topic keeps.
func formatCleanupPolicy(cfg *metav1.TopicConfig) string {
	switch policy := metadata.CleanupPolicyOf(cfg); {
	case cfg.GetCompacting() && policy.Delete:
		return formatRetention(cfg) + ", compacted"
	case cfg.GetCompacting():
		return "latest record per key"
	case !policy.Delete:
		return "unlimited, compaction is off"
	}
	return formatRetention(cfg)
}

// formatRetention describes a topic's retention limits.
func formatRetention(cfg *metav1.TopicConfig) string {
	age := units.FormatMillis(cfg.GetRetentionMs())
	bytes := units.FormatSize(cfg.GetRetentionBytes())
	limitsAge := cfg.GetRetentionMs() != 0 && cfg.GetRetentionMs() != math.MaxInt64
	limitsBytes := cfg.GetRetentionBytes() != 0 && cfg.GetRetentionBytes() != math.MaxInt64

	switch {
	case !limitsAge && !limitsBytes:
		return units.Unlimited
	case !limitsBytes:
		return age
	case !limitsAge:
		return bytes + " per partition"
	}
	return age + ", up to " + bytes + " per partition"
}

// numberFieldLabels holds the wording that errors use for the visible number fields.
var numberFieldLabels = map[string]string{
	"partition":  "the partition",
	"node":       "the node",
	"version":    "the version",
	"base":       "the version",
	"partitions": "the number of partitions",
	"replicas":   "the replication factor",
}

// parseFormInt parses an integer form field and checks its range. An empty field is 0.
func parseFormInt(r *http.Request, field string, minValue, maxValue int64) (int64, error) {
	text := removeThousandsSeparators(strings.TrimSpace(r.FormValue(field)))
	n, err := strconv.ParseInt(cmp.Or(text, "0"), 10, 64)
	if err != nil || n < minValue || n > maxValue {
		return 0, usageError(fmt.Sprintf("%s must be a number from %d to %d, not %.40q",
			cmp.Or(numberFieldLabels[field], "the field "+field), minValue, maxValue, r.FormValue(field)))
	}
	return n, nil
}

var errTooManyReads = errors.New("the web console is serving too many record reads; try again")

// acquireReadSlot waits for one of the concurrentReadsMax slots, which bound the memory used for
// reading records.
func (c *Console) acquireReadSlot(ctx context.Context) (done func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, readSlotTimeout)
	defer cancel()
	select {
	case c.recordReadSemaphore <- struct{}{}:
		return func() { <-c.recordReadSemaphore }, nil
	case <-ctx.Done():
		return nil, errTooManyReads
	}
}
