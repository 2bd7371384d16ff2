package mirror

import (
	"context"
	"slices"

	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// noteQueues adds a note for each queue that reads a selected topic.
func (r *rollback) noteQueues(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	isSelected := map[uint64]bool{}
	for _, t := range r.topics {
		isSelected[t.GetTopicId()] = true
	}

	queues, err := r.Local.Queues().List(ctx)
	for _, q := range queues {
		if slices.ContainsFunc(q.GetTopics(), func(t *multiraftv1.QueueTopic) bool {
			return isSelected[t.GetTopicId()]
		}) {
			r.result.addNote("queue "+q.GetGroup(),
				"the delivery state stays here, so the source's share group repeats the jobs that were finished here",
				"finish all jobs here. After the last mrctl mirror back, and before the source's producers start, "+
					"reset the share group there with kafka-share-groups.sh --reset-offsets --to-latest --execute")
		}
	}
	return err
}
