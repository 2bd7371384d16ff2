package dispatch

import (
	"iter"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// subscribableTopics returns the topics that consumer groups can subscribe to, according to the
// local metadata.
func (r *routerState) subscribableTopics() coordinator.Topics {
	return metadataTopicLookup{r.cfg.Tables.Load().Meta}
}

// metadataTopicLookup adapts the cluster metadata to coordinator.Topics.
type metadataTopicLookup struct{ meta *metadata.State }

func (r metadataTopicLookup) ByName(name string) (coordinator.Topic, bool) {
	t, ok := r.meta.TopicByName(name)
	return toCoordinatorTopic(t), ok
}

func (r metadataTopicLookup) ByID(id uint64) (coordinator.Topic, bool) {
	t, ok := r.meta.Topic(id)
	return toCoordinatorTopic(t), ok
}

func (r metadataTopicLookup) All() iter.Seq[coordinator.Topic] {
	return func(yield func(coordinator.Topic) bool) {
		for t := range r.meta.TopicsByName() {
			if !yield(toCoordinatorTopic(t)) {
				return
			}
		}
	}
}

func toCoordinatorTopic(t *metav1.Topic) coordinator.Topic {
	return coordinator.Topic{
		ID: t.GetTopicId(), Name: t.GetName(), Partitions: len(t.GetPartitions()),
		OriginalPartitions: int(t.GetOriginalPartitions()),
	}
}
