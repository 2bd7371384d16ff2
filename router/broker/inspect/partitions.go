package inspect

import (
	"context"
	"slices"
	"sync"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// PartitionInfos returns the leader, replicas and offsets of the given partitions. For partitions
// without a local replica it queries other nodes, unless another node forwarded the request.
func (s *Collector) PartitionInfos(
	ctx context.Context, topic *metav1.Topic, partitions []uint32,
) []*multiraftv1.PartitionInfo {
	unknown := map[uint64]*multiraftv1.PartitionInfo{}
	infos := s.localPartitionInfos(topic, partitions, unknown)
	if request.OriginFromContext(ctx).ForwardedHops == 0 {
		s.FillLeadersFromPeers(ctx, s.backend.Table(), unknown)
	}
	return infos
}

// localPartitionInfos describes partitions without querying other nodes. It adds each partition
// that has no running local replica to the unresolved map, keyed by Raft group ID.
func (s *Collector) localPartitionInfos(
	topic *metav1.Topic, partitions []uint32, unresolved map[uint64]*multiraftv1.PartitionInfo,
) []*multiraftv1.PartitionInfo {
	infos := make([]*multiraftv1.PartitionInfo, len(partitions))
	t := s.backend.Table()
	for i, p := range partitions {
		placed := topic.GetPartitions()[p]
		infos[i] = &multiraftv1.PartitionInfo{
			Partition:     p,
			GroupId:       placed.GetGroupId(),
			HighWatermark: -1,
			LogStart:      -1,
			Pinned:        placed.GetPinned(),
		}

		group := metadata.RaftGroupOfPartition(placed)
		for _, m := range group.Current {
			infos[i].Replicas = append(infos[i].Replicas, uint64(m.Node))
		}

		if st := s.LocalReplicaStatus(t, raftcore.GroupID(placed.GetGroupId())); st != nil && st.GetFailure() == "" {
			// Use the running local replica's status without querying peers.
			mergeReplicaStatus(infos[i], st)
		} else {
			unresolved[placed.GetGroupId()] = infos[i]
		}
	}
	return infos
}

// mergeReplicaStatus updates info from a replica's status, unless the replica has failed or has an
// older term.
func mergeReplicaStatus(info *multiraftv1.PartitionInfo, st *multiraftv1.ReplicaStatus) {
	if st.GetFailure() != "" || st.GetTerm() < info.GetTerm() {
		return
	}

	info.Leader = st.GetLeader()
	info.Term = st.GetTerm()
	info.HighWatermark = max(info.GetHighWatermark(), st.GetHighWatermark())
	info.LogStart = st.GetLogStart()
	info.Tiering = st.GetTiering()
	if len(st.GetVoters()) > 0 {
		info.Replicas = st.GetVoters()
		info.Learners = st.GetLearners()
	}
}

// FillLeadersFromPeers fills in the leader and offsets of each unresolved partition, by querying
// the other nodes that have a replica of it.
func (s *Collector) FillLeadersFromPeers(
	ctx context.Context, t *dispatch.Table, unresolved map[uint64]*multiraftv1.PartitionInfo,
) {
	if len(unresolved) == 0 {
		return
	}

	var nodes []raftcore.NodeID
	var groups []uint64
	for g, info := range unresolved {
		groups = append(groups, g)
		for _, n := range info.GetReplicas() {
			if raftcore.NodeID(n) != s.backend.Node() {
				nodes = append(nodes, raftcore.NodeID(n))
			}
		}
	}

	slices.Sort(groups)
	slices.Sort(nodes)
	for _, status := range s.QueryRaftGroupStatus(ctx, slices.Compact(nodes), groups) {
		for _, st := range status.GetReplicas() {
			if info := unresolved[st.GetGroupId()]; info != nil && st.GetLeader() != 0 {
				mergeReplicaStatus(info, st)
			}
		}
	}
}

// FillLinearizableOffsets sets each partition's log start offset and high watermark to values that
// its leader has confirmed with ReadIndex. It sends one request to each remote leader, and fails if
// any partition fails. If reloadSettings is true, the leaders also reload the topic's settings.
func (s *Collector) FillLinearizableOffsets(
	ctx context.Context, topic *metav1.Topic, infos []*multiraftv1.PartitionInfo, reloadSettings bool,
) error {
	var here []*multiraftv1.PartitionInfo
	elsewhere := map[raftcore.NodeID][]*multiraftv1.PartitionInfo{}
	o := request.OriginFromContext(ctx)
	for _, info := range infos {
		switch n := raftcore.NodeID(info.GetLeader()); {
		case n == 0:
			return reason.Errorf(reason.NoLeader, "partition %d of topic %s has no leader",
				info.GetPartition(), topic.GetName())
		case n == s.backend.Node():
			here = append(here, info)
		case !o.MayForward():
			return request.NotLeader(n, info.GetTerm(), s.backend.Table().Meta)
		default:
			elsewhere[n] = append(elsewhere[n], info)
		}
	}

	var wg sync.WaitGroup
	failures := make(chan error, len(elsewhere)+1)
	wg.Go(func() { failures <- s.fillOffsetsFromLocalLeaders(ctx, here, reloadSettings) })
	for n, infos := range elsewhere {
		wg.Go(func() {
			failures <- s.fillOffsetsFromRemoteLeader(ctx, o, n, topic.GetTopicId(), infos, reloadSettings)
		})
	}

	wg.Wait()
	close(failures)
	for err := range failures {
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Collector) fillOffsetsFromLocalLeaders(
	ctx context.Context, infos []*multiraftv1.PartitionInfo, reloadSettings bool,
) error {
	groups := make([]raftcore.GroupID, len(infos))
	for i, info := range infos {
		groups[i] = raftcore.GroupID(info.GetGroupId())
	}

	ends, err := s.proposer.LinearizableLogBounds(ctx, reloadSettings, groups...)
	for i, b := range ends {
		infos[i].HighWatermark, infos[i].LogStart, infos[i].Term = int64(b.HighWatermark), int64(b.LogStart), b.Term
		infos[i].CleanEnd, infos[i].LastStableOffset = int64(b.CompactedUpToOffset), new(int64(b.LastStableOffset))
	}
	return err
}

func (s *Collector) fillOffsetsFromRemoteLeader(
	ctx context.Context,
	o request.Origin,
	n raftcore.NodeID,
	topic uint64,
	infos []*multiraftv1.PartitionInfo,
	reloadSettings bool,
) error {
	req := &multiraftv1.DescribeRequest{
		Topic:         &multiraftv1.DescribeRequest_TopicId{TopicId: topic},
		Linearizable:  true,
		RenewSettings: reloadSettings,
	}

	for _, info := range infos {
		req.Partitions = append(req.Partitions, info.GetPartition())
	}

	resp, err := request.ForwardToNode[multiraftv1.DescribeResponse](access.ContextWithoutCaller(ctx),
		s.routeFinder, o, n,
		request.ConnLostSafeToRetry, req)
	if err != nil {
		return err
	}

	if len(resp.GetPartitions()) != len(infos) {
		return reason.Errorf(reason.NoLeader,
			"unexpected response: node %d returned offsets for %d of the %d requested partitions",
			n, len(resp.GetPartitions()), len(infos))
	}

	for i, p := range resp.GetPartitions() {
		infos[i].Leader, infos[i].Term = p.GetLeader(), p.GetTerm()
		infos[i].HighWatermark, infos[i].LogStart, infos[i].CleanEnd =
			p.GetHighWatermark(), p.GetLogStart(), p.GetCleanEnd()
		infos[i].LastStableOffset = new(p.CommittedEnd())
		infos[i].Tiering = p.GetTiering()
	}

	return nil
}
