package mirrors

import (
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/compaction"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// NewMirror returns the metadata of a topic that starts to follow source.
func NewMirror(source *multiraftv1.MirrorSource, nowMillis int64) *metav1.Mirror {
	m := &metav1.Mirror{
		SourceClusterId: source.GetClusterId(),
		SourceTopicId:   source.GetTopicId(),
		StartMs:         nowMillis,
	}

	if s := source.GetSelection(); s != nil {
		m.Selection = &metav1.MirrorSelection{
			Topics: toStoredFilter(s.GetTopics()),
			Groups: toStoredFilter(s.GetGroups()),
		}
	}
	return m
}

func toStoredFilter(f *multiraftv1.NameFilter) *metav1.NameFilter {
	if f == nil {
		return nil
	}
	return &metav1.NameFilter{Include: f.GetInclude(), Exclude: f.GetExclude()}
}

func toStoredFault(f *multiraftv1.MirrorFault, nowMillis int64) *metav1.MirrorFault {
	stored := &metav1.MirrorFault{
		Partition:  f.GetPartition(),
		Diverged:   f.GetDiverged(),
		FromOffset: f.GetFromOffset(),
		ToOffset:   f.GetToOffset(),
		TimeMs:     nowMillis,
	}

	if !f.GetDiverged() {
		stored.Cause = uint32(f.GetCause())
	}
	return stored
}

func describeTopic(t *metav1.Topic) *multiraftv1.MirroredTopic {
	m := t.GetMirror()
	d := &multiraftv1.MirroredTopic{
		Name:       t.GetName(),
		TopicId:    t.GetTopicId(),
		Partitions: uint32(len(t.GetPartitions())),
		Source:     &multiraftv1.MirrorSource{ClusterId: m.GetSourceClusterId(), TopicId: m.GetSourceTopicId()},
		StartMs:    m.GetStartMs(),
		Promoted:   metadata.IsPromoted(t),
		Cut:        m.GetCut(),
		Forced:     m.GetForced(),
		Returned:   m.GetReturned(),
		PromotedMs: m.GetPromotedMs(),
	}

	if s := m.GetSelection(); s != nil {
		d.Source.Selection = &multiraftv1.MirrorSelection{
			Topics: describeFilter(s.GetTopics()),
			Groups: describeFilter(s.GetGroups()),
		}
	}
	if policy := compaction.PolicyOf(t.GetConfig()); policy.Enabled {
		d.DeleteRetentionMs = &policy.DeleteRetentionMillis
	}

	for _, f := range m.GetFaults() {
		d.Faults = append(d.Faults, &multiraftv1.MirrorFault{
			Partition:  f.GetPartition(),
			Diverged:   f.GetDiverged(),
			FromOffset: f.GetFromOffset(),
			ToOffset:   f.GetToOffset(),
			TimeMs:     f.GetTimeMs(),
			Cause:      multiraftv1.MirrorGapCause(f.GetCause()),
		})
	}
	return d
}

func describeFilter(f *metav1.NameFilter) *multiraftv1.NameFilter {
	if f == nil {
		return nil
	}
	return &multiraftv1.NameFilter{Include: f.GetInclude(), Exclude: f.GetExclude()}
}
