package traffic

import (
	"maps"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
)

const (
	// TopicsMax is how many topics have totals of their own.
	TopicsMax = 4096
	// UsersMax is how many users have totals of their own.
	UsersMax = 1024
	// Other is the name under which the traffic of all further topics or users is summed. No topic can
	// have this name.
	Other = "(other)"

	// userIdleTimeMax is how long a user without traffic keeps its totals.
	userIdleTimeMax = 24 * time.Hour
)

// totals holds counts that only grow. A total that is dropped is not added to Other, because the rate of
// that sum would then be wrong.
type totals struct {
	byTopicID               map[uint64]*Counts
	byUser                  map[string]*userTotal
	otherTopics, otherUsers Counts
}

type userTotal struct {
	Counts
	changedAt time.Time
}

func newTotals() totals {
	return totals{byTopicID: map[uint64]*Counts{}, byUser: map[string]*userTotal{}}
}

// add takes the ID 0 for a deleted topic.
func (t *totals) add(topicID uint64, user string, c Counts, now time.Time) {
	if t.byTopicID[topicID] == nil && topicID != 0 && len(t.byTopicID) < TopicsMax {
		t.byTopicID[topicID] = new(Counts)
	}
	if sum := t.byTopicID[topicID]; sum != nil {
		sum.add(c)
	} else {
		t.otherTopics.add(c)
	}

	if t.byUser[user] == nil && user != Other && len(t.byUser) < UsersMax {
		t.byUser[user] = new(userTotal)
	}
	if sum := t.byUser[user]; sum != nil {
		sum.add(c)
		sum.changedAt = now
	} else {
		t.otherUsers.add(c)
	}
}

func (t *totals) prune(meta *metadata.State, now time.Time) {
	maps.DeleteFunc(t.byTopicID, func(id uint64, _ *Counts) bool {
		_, exists := meta.Topic(id)
		return !exists
	})
	maps.DeleteFunc(t.byUser, func(_ string, u *userTotal) bool { return now.Sub(u.changedAt) > userIdleTimeMax })
}

// Totals returns the traffic since the node started, by topic name and by user. While there is room, the
// node's idle topics and the cluster's idle users are listed too, because a rate misses what a series
// has counted before its first scrape.
func (t *Tracker) Totals() (byTopic, byUser map[string]Counts) {
	t.mu.Lock()
	defer t.mu.Unlock()

	table := t.collect()
	t.totals.prune(table.Meta, time.Now())
	byTopic = map[string]Counts{Other: t.totals.otherTopics}
	byUser = map[string]Counts{Other: t.totals.otherUsers}

	for id, c := range t.totals.byTopicID { // the result is a map, so order does not matter
		topic, _ := table.Meta.Topic(id) // prune has kept only those that exist
		byTopic[topic.GetName()] = *c
	}
	for name, u := range t.totals.byUser { // the result is a map, so order does not matter
		byUser[name] = u.Counts
	}

	for _, group := range table.Groups() {
		if topic, _, _ := table.Meta.Partition(group); topic.GetTopicId() != 0 {
			addIfRoom(byTopic, topic.GetName(), TopicsMax)
		}
	}
	for _, u := range table.Meta.Access().Users() {
		addIfRoom(byUser, access.ClientText(u.GetName()), UsersMax)
	}
	return byTopic, byUser
}

// addIfRoom adds an empty total, unless all has that name, or limit names besides Other.
func addIfRoom(all map[string]Counts, name string, limit int) {
	if _, exists := all[name]; !exists && len(all) <= limit {
		all[name] = Counts{}
	}
}
