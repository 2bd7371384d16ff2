package invalidrecords

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
)

const (
	// A producer is forgotten after producerLifetime without an invalid record, or when a topic has
	// producersMax newer ones.
	producerLifetime = time.Hour
	producersMax     = 8
	// statusTopicsMax limits the topics in a node's status.
	statusTopicsMax = 50
	// logInterval is the least time between two log lines about a topic.
	logInterval = time.Minute
)

// Tracker is safe for concurrent use. It keeps an entry for each existing topic with an invalid record.
type Tracker struct {
	meta   func() *metadata.State
	logger *slog.Logger

	mu     sync.Mutex
	topics map[uint64]*topic // by ID
}

// Counts holds a topic's totals since the node started.
type Counts struct {
	Topic              string
	Rejected, Reported [topicsetting.CauseCount]uint64
	UncheckedBatches   uint64
}

type topic struct {
	Counts
	producers []*multiraftv1.InvalidRecordProducer // the latest one first; an element never changes
	loggedAt  time.Time
}

// NewTracker returns an empty Tracker.
func NewTracker(meta func() *metadata.State, logger *slog.Logger) *Tracker {
	return &Tracker{meta: meta, logger: logger, topics: map[uint64]*topic{}}
}

// Add records a batch with at least one invalid record. wasStored is true if the topic only reports.
func (k *Tracker) Add(t *metav1.Topic, wasStored bool, caller access.Caller, result *topicsetting.ValidationResult) {
	now := time.Now()
	producer := &multiraftv1.InvalidRecordProducer{
		Topic: t.GetName(), User: strings.ToValidUTF8(caller.User, "?"), Host: caller.Host, ClientId: caller.ClientID,
		WereStored: wasStored, Cause: result.Violations[0].Summary, LatestMs: now.UnixMilli(),
	}

	if k.add(t, producer, result, now) {
		k.logger.Warn("a producer sends records that fail schema validation", "topic", producer.GetTopic(),
			"user", producer.GetUser(), "host", producer.GetHost(), "client_id", producer.GetClientId(),
			"stored", wasStored, "records", producer.GetRecords(), "cause", "a record "+producer.GetCause())
	}
}

func (k *Tracker) add(
	t *metav1.Topic, producer *multiraftv1.InvalidRecordProducer, result *topicsetting.ValidationResult, now time.Time,
) (shouldLog bool) {
	k.mu.Lock()
	defer k.mu.Unlock()

	entry := k.entryOf(t)
	totals := &entry.Rejected
	if producer.GetWereStored() {
		totals = &entry.Reported
	}
	for cause, count := range result.Counts {
		totals[cause] += count
		producer.Records += count
	}

	producers := []*multiraftv1.InvalidRecordProducer{producer}
	for _, p := range entry.producers {
		switch {
		case hasExpired(p, now):
		case IsSameProducer(p, producer):
			producer.Records += p.GetRecords()
		case len(producers) < producersMax:
			producers = append(producers, p)
		}
	}
	entry.producers = producers

	if now.Sub(entry.loggedAt) < logInterval {
		return false
	}
	entry.loggedAt = now
	return true
}

// IsSameProducer reports whether two entries describe the same client, topic and mode.
func IsSameProducer(a, b *multiraftv1.InvalidRecordProducer) bool {
	return a.GetTopic() == b.GetTopic() && a.GetUser() == b.GetUser() && a.GetHost() == b.GetHost() &&
		a.GetClientId() == b.GetClientId() && a.GetWereStored() == b.GetWereStored()
}

func hasExpired(p *multiraftv1.InvalidRecordProducer, now time.Time) bool {
	return now.Sub(time.UnixMilli(p.GetLatestMs())) > producerLifetime
}

// AddUncheckedBatch records a batch that a topic in report mode has stored without a complete check.
func (k *Tracker) AddUncheckedBatch(t *metav1.Topic) {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.entryOf(t).UncheckedBatches++
}

func (k *Tracker) entryOf(t *metav1.Topic) *topic {
	entry := k.topics[t.GetTopicId()]
	if entry == nil {
		k.forgetDeletedTopics()
		entry = &topic{Counts: Counts{Topic: t.GetName()}}
		k.topics[t.GetTopicId()] = entry
	}
	return entry
}

func (k *Tracker) forgetDeletedTopics() {
	maps.DeleteFunc(k.topics, func(id uint64, _ *topic) bool {
		_, exists := k.meta().Topic(id)
		return !exists
	})
}

// sortedTopics returns a copy of the entries of the existing topics, sorted by name.
func (k *Tracker) sortedTopics() (topics []topic) {
	k.mu.Lock()
	defer k.mu.Unlock()

	k.forgetDeletedTopics()
	for _, t := range k.topics {
		topics = append(topics, *t)
	}
	slices.SortFunc(topics, func(a, b topic) int { return cmp.Compare(a.Topic, b.Topic) })
	return topics
}

// Totals returns the counts of each topic, sorted by name.
func (k *Tracker) Totals() (totals []Counts) {
	for _, t := range k.sortedTopics() {
		totals = append(totals, t.Counts)
	}
	return totals
}

// RecentProducers returns the producers that have sent an invalid record within producerLifetime.
func (k *Tracker) RecentProducers() (recent []*multiraftv1.InvalidRecordProducer) {
	now, topicCount := time.Now(), 0
	for _, t := range k.sortedTopics() {
		if len(t.producers) == 0 || hasExpired(t.producers[0], now) {
			continue
		}

		for _, p := range t.producers {
			if !hasExpired(p, now) {
				recent = append(recent, p)
			}
		}
		if topicCount++; topicCount == statusTopicsMax {
			break
		}
	}
	return recent
}
