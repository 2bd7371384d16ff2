package api

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	grpcmeta "google.golang.org/grpc/metadata"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/reason"
)

// renewSettings has the leaders of all partitions of a topic ask for its settings anew before they drop another record, and
// says which have not been reached in time (actors.RenewSettings). Leaders of builds from before only confirm that they lead:
// there the settings hold as soon as their node has heard of them.
func (s *topicService) renewSettings(ctx context.Context, topic *metav1.Topic) error {
	own := grpcmeta.NewIncomingContext(ctx, nil) // these are questions of this node, forwarded for nobody
	ctx, cancel := context.WithTimeout(own, min(renewTimeoutMax, renewElectionTimeouts*s.cfg.ElectionTimeout))
	defer cancel()
	left, err := partitionsOf(topic, nil)
	if err != nil {
		return err
	}
	if s.poll(ctx, func() bool {
		left = s.renewOnce(ctx, topic, left)
		return len(left) == 0
	}) {
		return nil
	}
	return fail(reason.NoLeader, "the retention of topic %s was changed, but the leaders of some partitions have not confirmed the change (%s). Until they do, those partitions may still delete records under the previous retention",
		topic.GetName(), partitionList(left))
}

// Leaders are waited for as long as an election may take, and shorter than clients wait for one attempt, so that they hear
// which partitions are left.
const (
	renewElectionTimeouts = 3
	renewTimeoutMax       = 3 * time.Second
)

// renewOnce asks each node once, for all that it leads, and returns the partitions that are left.
func (s *topicService) renewOnce(ctx context.Context, topic *metav1.Topic, partitions []uint32) (left []uint32) {
	led := map[uint64][]*multiraftv1.PartitionInfo{}
	for _, info := range s.partitionInfos(ctx, topic, partitions) {
		led[info.GetLeader()] = append(led[info.GetLeader()], info)
	}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, infos := range led {
		wg.Go(func() {
			if s.confirm(ctx, topic, infos, true) == nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, info := range infos {
				left = append(left, info.GetPartition())
			}
		})
	}
	wg.Wait()
	slices.Sort(left)
	return left
}

// partitionList names some partitions.
func partitionList(all []uint32) string {
	if len(all) <= reasonsPerKindMax {
		return fmt.Sprintf("partitions %v", all)
	}
	return fmt.Sprintf("partitions %v and %d more", all[:reasonsPerKindMax], len(all)-reasonsPerKindMax)
}
