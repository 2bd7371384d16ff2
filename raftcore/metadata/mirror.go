package metadata

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	sourceClusterIDBytesMax = 255
	sourceTopicIDBytes      = 16
	// NameFilterBytesMax limits the patterns of one stored filter, because every mirrored topic has
	// its own copy.
	NameFilterBytesMax = 2048
)

// MirrorNameReserved is the reason of the auto-creation block for a deleted following topic.
const MirrorNameReserved = "a mirrored topic was deleted, and its name is reserved for the copier"

// These are the values of MirrorFault.cause.
const (
	gapCauseCompacted  = 1
	gapCauseUnverified = 3
	gapCauseMax        = gapCauseUnverified
)

// IsFollowing reports whether t is a mirrored topic that has not been promoted. t may be nil.
func IsFollowing(t *metav1.Topic) bool { return t.GetMirror() != nil && !IsPromoted(t) }

// IsPromoted reports whether t is a mirrored topic that has been promoted. t may be nil.
func IsPromoted(t *metav1.Topic) bool { return len(t.GetMirror().GetCut()) > 0 }

// HasDiverged reports whether a divergence is recorded for a partition of t, which may be nil.
func HasDiverged(t *metav1.Topic, partition uint32) bool {
	return slices.ContainsFunc(t.GetMirror().GetFaults(), func(f *metav1.MirrorFault) bool {
		return f.GetDiverged() && f.GetPartition() == partition
	})
}

// AcceptsAppend reports whether t accepts an append from a copier (isCopy) or from a producer.
//
// Partitions store no mirror state, so each node decides by its own metadata. Stale metadata only
// prolongs the rejection of producers, and a late copy can land only at or above the cut.
func AcceptsAppend(t *metav1.Topic, isCopy bool) bool {
	if isCopy {
		return !IsPromoted(t)
	}
	return !IsFollowing(t)
}

// FollowingTopic returns the topic with the given ID, or an error unless that topic follows a source.
func (s *State) FollowingTopic(id uint64) (*metav1.Topic, error) {
	t, ok := s.Topic(id)
	if !ok {
		return nil, fmt.Errorf("%w: %d", ErrUnknownTopic, id)
	}
	if !IsFollowing(t) {
		return nil, invalidFieldErrorf("topic_id", "topic %s does not follow a source cluster", t.GetName())
	}
	return t, nil
}

func validateCreateMirror(c *metav1.CreateTopic, entryVersion raftcore.Version) error {
	if c.GetMirror() == nil {
		return nil
	}
	if !entryVersion.Has(raftcore.FeatureMirror) {
		return invalidFieldErrorf("mirror",
			"cluster version %d does not support mirrors; upgrade all nodes, then run mrctl cluster finalize",
			entryVersion)
	}
	return validateMirrorSource(c.GetMirror())
}

func validateMirrorSource(m *metav1.Mirror) error {
	if n := len(m.GetSourceClusterId()); n == 0 || n > sourceClusterIDBytesMax {
		return invalidFieldErrorf("cluster_id", "the source's cluster ID has %d bytes, but must have 1 to %d",
			n, sourceClusterIDBytesMax)
	}
	if n := len(m.GetSourceTopicId()); n != sourceTopicIDBytes {
		return invalidFieldErrorf("topic_id", "the source's topic ID has %d bytes, but must have %d",
			n, sourceTopicIDBytes)
	}

	s := m.GetSelection()
	if n := max(proto.Size(s.GetTopics()), proto.Size(s.GetGroups())); n > NameFilterBytesMax {
		return invalidFieldErrorf("selection", "a filter has %d bytes, but the limit is %d", n, NameFilterBytesMax)
	}
	return nil
}

// applyMirrorCommand executes the commands that change Topic.mirror. It rejects any other command as
// invalid.
func (m *topicCommandHandler) applyMirrorCommand(
	command any, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	if !entryVersion.Has(raftcore.FeatureMirror) {
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	}

	switch c := command.(type) {
	case *metav1.Command_StartMirror:
		return m.startMirror(c.StartMirror, entryVersion, b)
	case *metav1.Command_PromoteMirrors:
		return m.promoteMirrors(c.PromoteMirrors, entryVersion, b)
	case *metav1.Command_RecordMirrorFault:
		return m.recordMirrorFault(c.RecordMirrorFault, b)
	default:
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	}
}

func (m *topicCommandHandler) startMirror(
	c *metav1.StartMirror, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	t, ok := m.state.Topic(c.GetTopicId())
	if !ok {
		return refusedOutcome(fmt.Errorf("%w: %d", ErrUnknownTopic, c.GetTopicId()))
	}

	wanted := c.GetMirror()
	if err := cmp.Or(CheckNotOffsetsTopic(t, "mirror into"), validateMirrorSource(wanted)); err != nil {
		return refusedOutcome(err)
	}

	if _, err := m.state.FollowingTopic(t.GetTopicId()); err != nil && c.GetOnlyIfFollowing() {
		return refusedOutcome(err)
	}

	next := proto.CloneOf(t.GetMirror())
	switch {
	case !IsFollowing(t):
		next = proto.CloneOf(wanted)
		next.Existed = true
		next.Faults = nil
	case next.GetSourceClusterId() != wanted.GetSourceClusterId(),
		!bytes.Equal(next.GetSourceTopicId(), wanted.GetSourceTopicId()):
		return refusedOutcome(invalidFieldErrorf("source", "topic %s already follows another source", t.GetName()))
	}

	if entryVersion.Has(raftcore.FeatureMirrorRepair) {
		next.Selection = cmp.Or(wanted.GetSelection(), next.GetSelection())
		next.Faults = slices.DeleteFunc(next.Faults, func(f *metav1.MirrorFault) bool {
			return (f.GetDiverged() || f.GetCause() == gapCauseCompacted || f.GetCause() == gapCauseUnverified) &&
				f.GetTimeMs() <= c.GetResolvesFaultsUntilMs() && c.GetResolvesFaultsUntilMs() > 0
		})

		for _, f := range wanted.GetFaults() {
			if err := addMirrorFault(t, next, f); err != nil {
				return refusedOutcome(err)
			}
		}
	}

	if proto.Equal(next, t.GetMirror()) {
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}
	m.storeMirror(t, next, b)
	return raftcore.Outcome{}
}

func (m *topicCommandHandler) promoteMirrors(
	c *metav1.PromoteMirrors, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	for _, e := range c.GetTopics() {
		if err := m.validatePromotion(e); err != nil {
			return refusedOutcome(err)
		}
	}

	outcome := raftcore.Outcome{Verdict: raftcore.Duplicate}
	for _, e := range c.GetTopics() {
		t, _ := m.state.Topic(e.GetTopicId())
		next := proto.CloneOf(t.GetMirror())
		switch {
		case c.GetReturned() && entryVersion.Has(raftcore.FeatureMirrorRepair):
			next.Returned = IsPromoted(t)
		case IsFollowing(t):
			next.Cut = e.GetCut()
			next.Forced = c.GetForced()
			if entryVersion.Has(raftcore.FeatureMirrorRepair) {
				next.PromotedMs = c.GetTimeMs()
			}
		case c.GetForced() && next.GetReturned():
			next.Returned, next.Forced = false, true
		}

		if !proto.Equal(next, t.GetMirror()) {
			m.storeMirror(t, next, b)
			outcome.Verdict = raftcore.Accepted
		}
	}
	return outcome
}

func (m *topicCommandHandler) validatePromotion(e *metav1.PromoteMirrors_Entry) error {
	if t, _ := m.state.Topic(e.GetTopicId()); IsPromoted(t) {
		return nil
	}

	t, err := m.state.FollowingTopic(e.GetTopicId())
	if err != nil {
		return err
	}
	if len(e.GetCut()) != len(t.GetPartitions()) || slices.Min(e.GetCut()) < 0 {
		return invalidFieldErrorf("offsets",
			"the cut of topic %s needs an offset of 0 or more for each of %d partitions",
			t.GetName(), len(t.GetPartitions()))
	}
	return nil
}

func (m *topicCommandHandler) recordMirrorFault(c *metav1.RecordMirrorFault, b *store.Batch) raftcore.Outcome {
	t, err := m.state.FollowingTopic(c.GetTopicId())
	if err != nil {
		return refusedOutcome(err)
	}

	next := proto.CloneOf(t.GetMirror())
	if err := addMirrorFault(t, next, c.GetFault()); err != nil {
		return refusedOutcome(err)
	}

	m.storeMirror(t, next, b)
	return raftcore.Outcome{}
}

// addMirrorFault adds f to next, which is a copy of t's mirror. It merges f with an earlier fault of
// the same kind and partition, which bounds the size of a topic's metadata.
func addMirrorFault(t *metav1.Topic, next *metav1.Mirror, f *metav1.MirrorFault) error {
	if int(f.GetPartition()) >= len(t.GetPartitions()) || f.GetFromOffset() < 0 ||
		f.GetFromOffset() >= f.GetToOffset() || f.GetCause() > gapCauseMax {
		return invalidFieldErrorf("fault",
			"the fault must name a partition of topic %s, a range of at least one offset and a known cause",
			t.GetName())
	}

	i := slices.IndexFunc(next.Faults, func(other *metav1.MirrorFault) bool {
		return other.GetPartition() == f.GetPartition() && other.GetDiverged() == f.GetDiverged() &&
			other.GetCause() == f.GetCause()
	})
	if i >= 0 {
		f.FromOffset = min(f.FromOffset, next.Faults[i].GetFromOffset())
		f.ToOffset = max(f.ToOffset, next.Faults[i].GetToOffset())
		next.Faults[i] = f
		return nil
	}

	next.Faults = append(next.Faults, f)
	slices.SortStableFunc(next.Faults, func(a, b *metav1.MirrorFault) int {
		return cmp.Compare(a.GetPartition(), b.GetPartition())
	})
	return nil
}

// mirrorAfterAlter returns t's mirror for the new config. A lower retention limit ends the retention
// hold, because the operator then wants to free space.
func mirrorAfterAlter(t *metav1.Topic, after *metav1.TopicConfig) *metav1.Mirror {
	isLower := func(limit, previous int64) bool { return limit > 0 && (previous == 0 || limit < previous) }
	before := t.GetConfig()
	if t.GetMirror().GetPromotedMs() == 0 || !isLower(after.GetRetentionMs(), before.GetRetentionMs()) &&
		!isLower(after.GetRetentionBytes(), before.GetRetentionBytes()) {
		return t.GetMirror()
	}

	next := proto.CloneOf(t.GetMirror())
	next.HoldEnded = true
	return next
}

// reserveMirrorName keeps a consumer from auto-creating a deleted following topic before the copier
// creates it again. It leaves a full list alone, whose overflow would block all names.
func (m *topicCommandHandler) reserveMirrorName(t *metav1.Topic, entryVersion raftcore.Version, b *store.Batch) {
	if IsFollowing(t) && entryVersion.Has(raftcore.FeatureMirrorRepair) &&
		len(m.state.autoCreateBlocks.Listed) < AutoCreateBlocksMax {
		m.blockAutoCreate(&metav1.BlockAutoCreate{Blocks: []*metav1.AutoCreateBlock{{
			Name:   t.GetName(),
			Reason: MirrorNameReserved,
		}}}, b)
	}
}

func (m *topicCommandHandler) storeMirror(t *metav1.Topic, mirror *metav1.Mirror, b *store.Batch) {
	next := shallowCopyTopic(t)
	next.Mirror = mirror
	m.state = withTopicReplaced(m.state, next)
	putProtoMessage(b, m.storeKeyForIDs(topicKeySpace, t.GetTopicId()), next)
}
