package metadata

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// applyShareCommand executes the commands that change share groups. The Value of a successful
// outcome is the *ShareGroup.
func (t *machineState) applyShareCommand(command any, entryVersion raftcore.Version, b *store.Batch) raftcore.Outcome {
	if !entryVersion.Has(raftcore.FeatureShareGroups) {
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	}

	var g *ShareGroup
	var err error
	switch c := command.(type) {
	case *metav1.Command_AlterShareGroup:
		g, err = t.state.AlteredShareGroup(c.AlterShareGroup)
	case *metav1.Command_ResetShareGroup:
		g, err = t.state.resetShareGroup(c.ResetShareGroup)
	case *metav1.Command_DeleteShareGroup:
		return t.deleteShareGroup(c.DeleteShareGroup.GetName(), b)
	}
	if err != nil {
		return refusedOutcome(err)
	}

	old, exists := t.state.ShareGroup(g.GetName())
	if exists && proto.Equal(old.ShareGroup, g.ShareGroup) {
		return raftcore.Outcome{Unchanged: true, Value: old}
	}

	t.state = withoutShareGroup(t.state, g.GetName())
	t.state.shareGroups.add(g)
	putProtoMessage(b, t.storeKey(shareGroupKeySpace, []byte(g.GetName())), g.ShareGroup)
	return raftcore.Outcome{Unchanged: exists && differsOnlyInExpiry(old, g), Value: g}
}

func differsOnlyInExpiry(a, b *ShareGroup) bool {
	other := proto.CloneOf(b.ShareGroup)
	other.IsFromConsumer, other.IdleSinceMs = a.GetIsFromConsumer(), a.GetIdleSinceMs()
	return proto.Equal(a.ShareGroup, other)
}

func (t *machineState) deleteShareGroup(name string, b *store.Batch) raftcore.Outcome {
	g, ok := t.state.ShareGroup(name)
	if !ok {
		return refusedOutcome(fmt.Errorf("%w: %.80q", ErrUnknownShareGroup, name))
	}

	t.state = withoutShareGroup(t.state, name)
	b.Delete(t.storeKey(shareGroupKeySpace, []byte(name)))
	return raftcore.Outcome{Value: g}
}

// ValidateShareGroupName checks the length of a share group's name. The error is an *InvalidError.
func ValidateShareGroupName(name string) error {
	if name == "" || len(name) > ShareGroupNameBytesMax {
		return invalidFieldErrorf("group", "the queue name has %d bytes, but must have 1 to %d",
			len(name), ShareGroupNameBytesMax)
	}
	return nil
}

// AlteredShareGroup returns the group that c would produce, without storing it.
func (s *State) AlteredShareGroup(c *metav1.AlterShareGroup) (*ShareGroup, error) {
	if err := ValidateShareGroupName(c.GetName()); err != nil {
		return nil, err
	}

	g := &metav1.ShareGroup{Name: c.GetName(), Settings: map[string]string{}}
	old, exists := s.ShareGroup(c.GetName())
	switch {
	case exists && c.GetExclusive() && old.GetHasSubscribed():
		proto.Merge(g, old.ShareGroup)
		g.IsFromConsumer, g.IdleSinceMs = false, 0
		return newShareGroup(g), s.checkSameShareGroup(old, c)
	case exists && c.GetExclusive():
		// The command defines the whole group, so earlier settings do not carry over.
	case exists:
		proto.Merge(g, old.ShareGroup)
	case !c.GetCreate():
		return nil, fmt.Errorf("%w: %.80q", ErrUnknownShareGroup, c.GetName())
	case len(s.ShareGroups()) >= ShareGroupsMax:
		return nil, &LimitError{"queues", ShareGroupsMax}
	}

	for _, name := range c.GetRemoveSettings() {
		delete(g.Settings, name)
	}
	maps.Copy(g.Settings, c.GetSettings())

	otherSubscriptions := len(s.shareGroups.subscriptionIDs) - len(g.GetSubscriptions())
	for _, name := range c.GetUnsubscribe() {
		s.unsubscribe(g, name)
	}
	for _, subscription := range c.GetSubscribe() {
		if err := s.subscribe(g, subscription); err != nil {
			return nil, err
		}
	}

	g.IsFromConsumer, g.IdleSinceMs = c.GetIsFromConsumer() && (!exists || old.GetIsFromConsumer()), 0
	g.IsManaged = g.GetIsManaged() || c.GetMarksManaged()
	if approval := c.GetApproval(); approval != nil {
		for _, subscription := range g.GetSubscriptions() {
			subscription.DeadLettersUnapproved = !slices.Contains(approval.GetTopicIds(), subscription.GetTopicId())
		}
	}

	if otherSubscriptions+len(g.GetSubscriptions()) > ShareSubscriptionsMax {
		return nil, &LimitError{"subscriptions of queues to topics", ShareSubscriptionsMax}
	}
	return newShareGroup(g), s.validateShareSettings(g)
}

// checkSameShareGroup returns ErrShareGroupExists unless g has exactly the topics and settings of
// c.
func (s *State) checkSameShareGroup(g *ShareGroup, c *metav1.AlterShareGroup) error {
	topics := slices.DeleteFunc(s.SubscribedTopics(g), func(t *metav1.Topic) bool {
		return g.IsConsumersOnly(t.GetTopicId())
	})
	isNew := func(subscription *metav1.ShareSubscription) bool {
		return !g.Reads(subscription.GetTopicId()) || g.IsConsumersOnly(subscription.GetTopicId())
	}

	settings := maps.Clone(g.GetSettings())
	if _, isGiven := c.GetSettings()[share.ConfigPaused]; !isGiven {
		delete(settings, share.ConfigPaused) // a deploy script can create the queue again during a pause
	}

	if len(topics) != len(c.GetSubscribe()) || slices.ContainsFunc(c.GetSubscribe(), isNew) ||
		!maps.Equal(settings, c.GetSettings()) {
		return fmt.Errorf("%w: %.80q", ErrShareGroupExists, g.GetName())
	}
	return nil
}

func (s *State) validateShareSettings(g *metav1.ShareGroup) error {
	isTooLarge := len(g.GetSettings()) > SettingsMax
	for name, value := range g.GetSettings() { // the order does not affect the result
		isTooLarge = isTooLarge || len(name)+len(value) > SettingBytesMax
	}
	if isTooLarge {
		return invalidFieldErrorf("settings", "a queue can have at most %d settings of %d bytes each",
			SettingsMax, SettingBytesMax)
	}

	deadLetters, _ := s.TopicByName(g.GetSettings()[share.ConfigDeadLetterTopic])
	if _, reads := findSubscription(g, deadLetters.GetTopicId()); reads {
		return invalidFieldErrorf("settings", "queue %.80q cannot read its own dead-letter topic %s",
			g.GetName(), deadLetters.GetName())
	}
	return nil
}

func (s *State) unsubscribe(g *metav1.ShareGroup, topicName string) {
	g.PurgedTopics = withoutName(g.GetPurgedTopics(), topicName)
	g.Subscriptions = slices.DeleteFunc(g.GetSubscriptions(), func(subscription *metav1.ShareSubscription) bool {
		topic, _ := s.Known(subscription.GetTopicId())
		return topic.GetName() == topicName
	})
}

func withoutName(names []string, name string) []string {
	return slices.DeleteFunc(names, func(other string) bool { return other == name })
}

func (s *State) subscribe(g *metav1.ShareGroup, c *metav1.ShareSubscription) error {
	topic, ok := s.Topic(c.GetTopicId())
	if !ok {
		return fmt.Errorf("%w: %d", ErrUnknownTopic, c.GetTopicId())
	}

	i, isSubscribed := findSubscription(g, c.GetTopicId())
	if !c.GetConsumersOnly() && (!isSubscribed || g.GetSubscriptions()[i].GetConsumersOnly()) {
		g.PurgedTopics = withoutName(g.GetPurgedTopics(), topic.GetName())
	}

	id := c.GetSubscriptionId()
	hasSameID := func(other *metav1.ShareSubscription) bool { return other.GetSubscriptionId() == id }
	switch {
	case isSubscribed:
		g.Subscriptions[i].ConsumersOnly = g.GetSubscriptions()[i].GetConsumersOnly() && c.GetConsumersOnly()
		return nil
	case len(g.GetSubscriptions()) >= ShareGroupTopicsMax:
		return &LimitError{"topics per queue", ShareGroupTopicsMax}
	case id == 0 || s.HasShareSubscription(id) || slices.ContainsFunc(g.GetSubscriptions(), hasSameID) ||
		len(c.GetReceiptKey()) != ReceiptKeyBytes:
		return invalidFieldErrorf("subscribe", "a subscription needs an unused ID and a key of %d bytes",
			ReceiptKeyBytes)
	}

	g.HasSubscribed = true
	g.Subscriptions = slices.Insert(g.GetSubscriptions(), i, &metav1.ShareSubscription{
		TopicId:        c.GetTopicId(),
		SubscriptionId: id,
		ReceiptKey:     c.GetReceiptKey(),
		StartMs:        c.GetStartMs(),
		Partitions:     uint32(len(topic.GetPartitions())),
		Epoch:          FirstShareEpoch,
		ConsumersOnly:  c.GetConsumersOnly(),

		DeadLettersUnapproved: c.GetDeadLettersUnapproved(),
	})
	return nil
}

// resetShareGroup returns the group that c produces, without storing it.
func (s *State) resetShareGroup(c *metav1.ResetShareGroup) (*ShareGroup, error) {
	subscribe := &metav1.AlterShareGroup{Name: c.GetName()}
	if c.GetSubscribe() != nil {
		subscribe.Subscribe = []*metav1.ShareSubscription{c.GetSubscribe()}
	}
	g, err := s.AlteredShareGroup(subscribe) // a copy, which is safe to modify
	if err != nil {
		return nil, err
	}

	topic, ok := s.Topic(c.GetTopicId())
	if !ok {
		return nil, fmt.Errorf("%w: %d", ErrUnknownTopic, c.GetTopicId())
	}
	i, ok := findSubscription(g.ShareGroup, c.GetTopicId())
	if !ok {
		return nil, invalidFieldErrorf("topic", "queue %.80q does not read topic %s", c.GetName(), topic.GetName())
	}

	subscription := g.GetSubscriptions()[i]
	otherStartOffsets := s.shareGroups.startOffsetCount - len(subscription.GetStartOffsets())
	if err := resetSubscription(subscription, uint32(len(topic.GetPartitions())), c); err != nil {
		return nil, err
	}

	if otherStartOffsets+len(subscription.GetStartOffsets()) > ShareStartOffsetsMax {
		return nil, &LimitError{"queue partitions that were reset to an offset", ShareStartOffsetsMax}
	}
	return g, nil
}

func resetSubscription(s *metav1.ShareSubscription, partitions uint32, c *metav1.ResetShareGroup) error {
	epoch := max(s.GetEpoch()+1, uint64(max(0, c.GetTimeMs())))
	for _, start := range s.GetStartOffsets() {
		epoch = max(epoch, start.GetEpoch()+1)
	}

	s.IsFromRestore = c.GetIsFromRestore()
	if len(c.GetStartOffsets()) == 0 {
		s.Epoch = epoch
		s.StartMs = c.GetStartMs()
		s.Partitions = partitions
		s.StartOffsets = nil
	}

	for _, start := range c.GetStartOffsets() {
		if start.GetPartition() >= partitions {
			return invalidFieldErrorf("offsets", "the topic has no partition %d", start.GetPartition())
		}

		i, ok := findStartOffset(s, start.GetPartition())
		if !ok {
			s.StartOffsets = slices.Insert(s.StartOffsets, i, &metav1.ShareStartOffset{Partition: start.GetPartition()})
		}
		s.StartOffsets[i].Offset = max(0, start.GetOffset())
		s.StartOffsets[i].Epoch = epoch
	}
	return nil
}

// dropShareSubscriptions ends all subscriptions to a topic that can no longer be undeleted.
func (t *machineState) dropShareSubscriptions(topic *metav1.Topic, b *store.Batch) {
	if !slices.ContainsFunc(t.state.ShareGroups(), func(g *ShareGroup) bool { return g.Reads(topic.GetTopicId()) }) {
		return
	}

	groups := slices.Clone(t.state.ShareGroups())
	for i, old := range groups {
		j, ok := findSubscription(old.ShareGroup, topic.GetTopicId())
		if !ok {
			continue
		}

		g := proto.CloneOf(old.ShareGroup)
		g.Subscriptions = slices.Delete(g.GetSubscriptions(), j, j+1)
		g.PurgedTopics = append(withoutName(g.GetPurgedTopics(), topic.GetName()), topic.GetName())
		g.PurgedTopics = g.GetPurgedTopics()[max(0, len(g.GetPurgedTopics())-sharePurgedTopicsMax):]

		groups[i] = &ShareGroup{g, old.Config}
		putProtoMessage(b, t.storeKey(shareGroupKeySpace, []byte(g.GetName())), g)
	}

	t.state = withShareGroups(t.state, groups)
}

// clampShareStartOffsets lowers the reset offsets that a disaster recovery has put beyond the end
// of the log. A partition that lost the reset too would otherwise skip the new records at the
// reused offsets.
func (t *machineState) clampShareStartOffsets(c *metav1.Recover, b *store.Batch) {
	cuts := map[uint64]*metav1.Cut{}
	for _, recovered := range slices.Concat(c.GetGroups(), c.GetDeletedGroups()) {
		cuts[recovered.GetGroupId()] = recovered.GetCut()
	}

	groups := slices.Clone(t.state.ShareGroups())
	for i, old := range groups {
		g := proto.CloneOf(old.ShareGroup)
		for _, subscription := range g.GetSubscriptions() {
			topic, _ := t.state.Known(subscription.GetTopicId())
			for _, start := range subscription.GetStartOffsets() {
				if cut := cuts[topic.GetPartitions()[start.GetPartition()].GetGroupId()]; cut != nil {
					start.Offset = min(start.GetOffset(), cut.GetEnd())
				}
			}
		}

		if !proto.Equal(g, old.ShareGroup) {
			groups[i] = &ShareGroup{g, old.Config}
			putProtoMessage(b, t.storeKey(shareGroupKeySpace, []byte(g.GetName())), g)
		}
	}

	t.state = withShareGroups(t.state, groups)
}
