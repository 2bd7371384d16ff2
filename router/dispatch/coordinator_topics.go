package dispatch

import (
	"iter"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// coordinatorTopics returns the topics that consumer groups can subscribe to, according to the
// local metadata.
func (r *routerState) coordinatorTopics() coordinator.Topics {
	return metadataTopics{r.cfg.Tables.Load().Meta}
}

// metadataTopics adapts the cluster metadata to coordinator.Topics.
type metadataTopics struct{ meta *metadata.State }

func (r metadataTopics) ByName(name string) (coordinator.Topic, bool) {
	t, ok := r.meta.TopicByName(name)
	return toCoordinatorTopic(t), ok
}

func (r metadataTopics) ByID(id uint64) (coordinator.Topic, bool) {
	t, ok := r.meta.Topic(id)
	return toCoordinatorTopic(t), ok
}

func (r metadataTopics) All() iter.Seq[coordinator.Topic] {
	return func(yield func(coordinator.Topic) bool) {
		for _, t := range r.meta.TopicsByName() {
			if !yield(toCoordinatorTopic(t)) {
				return
			}
		}
	}
}

func toCoordinatorTopic(t *metav1.Topic) coordinator.Topic {
	return coordinator.Topic{ID: t.GetTopicId(), Name: t.GetName(), Partitions: len(t.GetPartitions())}
}
