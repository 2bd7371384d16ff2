package metadata

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	// TopicClientsMax is how many producers are stored with a topic, and how many consumers.
	TopicClientsMax = 16
	// TopicClientsPerCommandMax limits the uses in one command.
	TopicClientsPerCommandMax = 512
	// topicClientBytesMax limits a user name and a client ID together.
	topicClientBytesMax = 2048
)

// TopicClients returns the stored producers and consumers of a topic, latest first.
func (s *State) TopicClients(topicID uint64) []*metav1.TopicClient {
	clients, _ := s.topicClients.Get(topicID)
	return clients
}

// ValidateTopicClients checks the uses of one command.
func ValidateTopicClients(clients []*metav1.TopicClient) error {
	if len(clients) > TopicClientsPerCommandMax {
		return errors.New("too many uses in one request")
	}
	for _, c := range clients {
		if len(c.GetUser())+len(c.GetClientId()) > topicClientBytesMax {
			return errors.New("a user name or client ID is too long")
		}
	}
	return nil
}

// LatestTopicClients returns the last use by each client of one topic, latest first. Beyond TopicClientsMax,
// the users keep their clients in turn, so that a user with many client IDs does not hide another.
func LatestTopicClients(uses ...[]*metav1.TopicClient) []*metav1.TopicClient {
	type role struct {
		user       string
		isConsumer bool
	}
	type rankedUse struct {
		*metav1.TopicClient
		turn int // how many later clients the user has
	}

	var ranked []rankedUse
	clientIDs := map[role][]string{}
	for _, c := range slices.SortedFunc(slices.Values(slices.Concat(uses...)), compareUses) {
		r := role{c.GetUser(), c.GetIsConsumer()}
		if later := clientIDs[r]; len(later) < TopicClientsMax && !slices.Contains(later, c.GetClientId()) {
			ranked = append(ranked, rankedUse{c, len(later)})
			clientIDs[r] = append(later, c.GetClientId())
		}
	}
	slices.SortStableFunc(ranked, func(a, b rankedUse) int { return cmp.Compare(a.turn, b.turn) })

	var kept []*metav1.TopicClient
	counts := map[bool]int{}
	for _, c := range ranked {
		if counts[c.GetIsConsumer()]++; counts[c.GetIsConsumer()] <= TopicClientsMax {
			kept = append(kept, c.TopicClient)
		}
	}
	slices.SortFunc(kept, compareUses)
	return kept
}

func compareUses(a, b *metav1.TopicClient) int {
	order := cmp.Or(cmp.Compare(b.GetTimeMs(), a.GetTimeMs()), strings.Compare(a.GetUser(), b.GetUser()),
		strings.Compare(a.GetClientId(), b.GetClientId()))
	switch {
	case order != 0 || a.GetIsConsumer() == b.GetIsConsumer():
		return order
	case a.GetIsConsumer():
		return 1
	}
	return -1
}

func (t *machineState) recordTopicUse(
	c *metav1.TopicClients, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	if !entryVersion.Has(raftcore.FeatureTopicUse) || ValidateTopicClients(c.GetClients()) != nil {
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	}

	byTopic := map[uint64][]*metav1.TopicClient{}
	for _, use := range c.GetClients() {
		if _, exists := t.state.Topic(use.GetTopicId()); exists {
			byTopic[use.GetTopicId()] = append(byTopic[use.GetTopicId()], use)
		}
	}

	next := *t.state
	for _, id := range slices.Sorted(maps.Keys(byTopic)) {
		clients := LatestTopicClients(next.TopicClients(id), byTopic[id])
		next.topicClients = next.topicClients.With(id, clients)
		putProtoMessage(b, t.storeKeyForIDs(topicUseKeySpace, id), &metav1.TopicClients{Clients: clients})
	}
	t.state = &next
	return raftcore.Outcome{}
}

func (t *machineState) dropTopicUse(topic *metav1.Topic, b *store.Batch) {
	if t.state.TopicClients(topic.GetTopicId()) == nil {
		return
	}

	next := *t.state
	next.topicClients = next.topicClients.Without(topic.GetTopicId())
	t.state = &next
	b.Delete(t.storeKeyForIDs(topicUseKeySpace, topic.GetTopicId()))
}

func (m *stateLoader) loadTopicUse(ids []uint64, value []byte) error {
	if len(ids) != 1 {
		return corruptErrorf("the database key of a topic's clients has the unexpected suffix %d", ids)
	}

	stored := new(metav1.TopicClients)
	if err := decodeStoredMessage(value, stored); err != nil {
		return err
	}
	m.state.topicClients = m.state.topicClients.With(ids[0], stored.GetClients())
	return nil
}
