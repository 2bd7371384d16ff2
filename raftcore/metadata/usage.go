package metadata

import (
	"cmp"

	"github.com/multiraftd/multiraftd/internal/capacity"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func replicaCountOf(t *metav1.Topic) int64 {
	return int64(len(t.GetPartitions())) * int64(t.GetReplicas())
}

func (s *State) replicaCount() (count int64) {
	for t := range s.Topics() {
		count += replicaCountOf(t)
	}
	return count
}

// checkReplicaMemory returns an error unless the nodes have memory for more replicas.
func (s *State) checkReplicaMemory(added int64, entryVersion raftcore.Version) error {
	limit := s.replicasMax(entryVersion)
	if !entryVersion.Has(raftcore.FeatureMemoryLimits) || limit == 0 || added <= 0 ||
		int64(s.partitionCount)*ReplicasMax+added <= limit {
		return nil
	}

	if count := s.replicaCount(); count+added > limit {
		return invalidFieldErrorf("partitions", "cannot add %d partition replicas: the cluster has %d, and the "+
			"nodes' memory allows %d; %s", added, count, limit, capacity.ReplicaCount.Remedy)
	}
	return nil
}

// Usage returns the state of the cluster's limits.
func (s *State) Usage() []capacity.Usage {
	byTopic := func(r *capacity.Ranking) {
		for t := range s.Topics() {
			r.Add(t.GetName(), replicaCountOf(t))
		}
	}
	byQueue := func(amount func(*ShareGroup) int) func(*capacity.Ranking) {
		return func(r *capacity.Ranking) {
			for _, g := range s.ShareGroups() {
				r.Add(g.GetName(), int64(amount(g)))
			}
		}
	}

	queues := &s.shareGroups
	return append(s.deletedTopicUsage(),
		capacity.ReplicaCount.Measure(s.replicaCount(), s.replicasMax(s.Version()), byTopic),
		capacity.PartitionCount.Measure(int64(s.partitionCount), ClusterPartitionsMax, byTopic),
		capacity.QueueCount.Measure(int64(len(queues.byName)), ShareGroupsMax,
			byQueue(func(*ShareGroup) int { return 1 })),
		capacity.QueueSubscriptionCount.Measure(int64(len(queues.subscriptionIDs)), ShareSubscriptionsMax,
			byQueue(func(g *ShareGroup) int { return len(g.GetSubscriptions()) })),
		capacity.QueueStartOffsetCount.Measure(int64(queues.startOffsetCount), ShareStartOffsetsMax,
			byQueue((*ShareGroup).startOffsetCount)),
		capacity.UserCount.Measure(int64(len(s.Access().Users())), UsersMax, func(r *capacity.Ranking) {
			for _, u := range s.Access().Users() {
				r.Add(u.GetName(), 1)
			}
		}),
		capacity.ACLCount.Measure(int64(s.Access().rules.Len()), RulesMax, func(r *capacity.Ranking) {
			for _, rule := range s.Access().rules.List() {
				r.Add(rule.Principal, 1)
			}
		}),
		capacity.QuotaCount.Measure(int64(len(s.Access().clientQuotas)), ClientQuotasMax, func(r *capacity.Ranking) {
			for _, q := range s.Access().ClientQuotas() {
				r.Add(cmp.Or(q.GetClientId(), q.GetUser()), 1)
			}
		}),
		capacity.BlockedNameCount.Measure(int64(len(s.autoCreateBlocks.Listed)), AutoCreateBlocksMax,
			func(r *capacity.Ranking) {
				for _, block := range s.autoCreateBlocks.Listed {
					r.Add(block.GetName(), 1)
				}
			}))
}

func (g *ShareGroup) startOffsetCount() (count int) {
	for _, s := range g.GetSubscriptions() {
		count += len(s.GetStartOffsets())
	}
	return count
}
