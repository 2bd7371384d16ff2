package traffic

import (
	"cmp"
	"maps"
	"slices"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

const (
	// saveInterval is the time between two writes to the metadata for the same client and topic.
	saveInterval = 10 * time.Minute
	// A node remembers this many uses. As many further ones lose their client ID, and the rest their
	// user too.
	usesPerNodeMax    = 4096
	usesPerReplicaMax = 8
)

// uses holds the recent uses of topics, and the older ones that are not stored yet.
type uses map[useKey]*use

type useKey struct {
	topicID uint64
	Client
	isConsumer bool
}

type use struct {
	at, savedAt time.Time
	isSaved     bool // the metadata has the time at
}

func (all uses) add(key useKey, now time.Time, limit int) {
	if all[key] == nil && len(all) >= limit {
		key.clientID = ""
	}
	if all[key] == nil && len(all) >= 2*limit {
		key.user = Other
	}
	if all[key] == nil {
		all[key] = new(use)
	}
	all[key].at, all[key].isSaved = now, false
}

func (all uses) prune(meta *metadata.State, now time.Time) {
	maps.DeleteFunc(all, func(key useKey, u *use) bool {
		_, exists := meta.Topic(key.topicID)
		return !exists || u.isSaved && now.Sub(u.savedAt) >= saveInterval
	})
}

func (k useKey) toAPI(at time.Time) *multiraftv1.TopicClient {
	return &multiraftv1.TopicClient{
		TopicId: k.topicID, User: k.user, ClientId: k.clientID, IsConsumer: k.isConsumer, TimeMs: at.UnixMilli(),
	}
}

// Uses returns the recent clients of a topic, in no order. With the ID 0, it returns only the latest two
// times of each topic.
func (t *Tracker) Uses(topicID uint64) (clients []*multiraftv1.TopicClient) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.collect()

	latest := map[useKey]time.Time{}
	for key, u := range t.uses { // the latest time wins, so order does not matter
		if topicID == 0 {
			key.Client = Client{}
		}
		if (topicID == 0 || key.topicID == topicID) && u.at.After(latest[key]) {
			latest[key] = u.at
		}
	}

	for key, at := range latest { // the caller sorts the result, so order does not matter
		clients = append(clients, key.toAPI(at))
	}
	return clients
}

// SaveUses passes to save the uses that the metadata lacks: a client's first one at once, and the later
// ones at intervals, unless isFinal is set. What save has failed to store stays due.
func (t *Tracker) SaveUses(isFinal bool, save func([]*multiraftv1.TopicClient) error) error {
	for chunk := range slices.Chunk(t.dueUses(isFinal), metadata.TopicClientsPerCommandMax) {
		if err := save(chunk); err != nil {
			return err
		}
		t.markSaved(chunk)
	}
	return nil
}

func (t *Tracker) dueUses(isFinal bool) (due []*multiraftv1.TopicClient) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.collect()

	now := time.Now()
	for key, u := range t.uses { // the result is sorted, so order does not matter
		if !u.isSaved && (isFinal || u.savedAt.IsZero() || now.Sub(u.savedAt) >= saveInterval) {
			due = append(due, key.toAPI(u.at))
		}
	}

	// A command rewrites all clients of each topic that it names.
	slices.SortFunc(due, func(a, b *multiraftv1.TopicClient) int { return cmp.Compare(a.GetTopicId(), b.GetTopicId()) })
	return due
}

func (t *Tracker) markSaved(saved []*multiraftv1.TopicClient) {
	t.mu.Lock()
	defer t.mu.Unlock()

	now := time.Now()
	for _, c := range saved {
		if u := t.uses[useKey{c.GetTopicId(), Client{c.GetUser(), c.GetClientId()}, c.GetIsConsumer()}]; u != nil {
			u.savedAt, u.isSaved = now, u.at.UnixMilli() == c.GetTimeMs()
		}
	}
}

// ToMetadata converts uses to their stored form.
func ToMetadata(clients []*multiraftv1.TopicClient) []*metav1.TopicClient {
	stored := make([]*metav1.TopicClient, len(clients))
	for i, c := range clients {
		stored[i] = &metav1.TopicClient{
			TopicId: c.GetTopicId(), User: c.GetUser(), ClientId: c.GetClientId(), IsConsumer: c.GetIsConsumer(),
			TimeMs: c.GetTimeMs(),
		}
	}
	return stored
}
