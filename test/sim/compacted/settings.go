package compacted

import (
	"slices"
	"strconv"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// Values of cleanup.policy.
const (
	Delete           = "delete"
	Compact          = "compact"
	CompactAndDelete = "compact,delete"
)

// hourMillis is a duration that outlasts every simulation.
const hourMillis = 3600 * 1000

// Settings holds the settings of a topic that decide which records may be removed.
type Settings struct {
	CleanupPolicy                                                         string
	RetentionMillis, RetentionBytes                                       int64 // 0 means no limit
	DeleteRetentionMillis, MinCompactionLagMillis, MaxCompactionLagMillis int64
	SegmentMillis, SegmentBytes                                           int64
	DirtyPercentMin                                                       int64
}

// SettingsChange is a request to replace all settings of a topic.
type SettingsChange struct {
	Settings
	Compacting *bool // if not nil, turns compaction on or off, overriding the cleanup policy
}

// kafkaSettings returns s as Kafka's topic settings, sorted by name.
func (s *Settings) kafkaSettings() []*metav1.TopicSetting {
	number := func(n int64) *string { return new(strconv.FormatInt(n, 10)) }
	return []*metav1.TopicSetting{
		{Name: "cleanup.policy", Value: new(s.CleanupPolicy)},
		{Name: "delete.retention.ms", Value: number(s.DeleteRetentionMillis)},
		{Name: "max.compaction.lag.ms", Value: number(s.MaxCompactionLagMillis)},
		{
			Name:  "min.cleanable.dirty.ratio",
			Value: new(strconv.FormatFloat(float64(s.DirtyPercentMin)/100, 'f', 2, 64)),
		},
		{Name: "min.compaction.lag.ms", Value: number(s.MinCompactionLagMillis)},
		{Name: "segment.bytes", Value: number(s.SegmentBytes)},
		{Name: "segment.ms", Value: number(s.SegmentMillis)},
	}
}

// AllowsFullCompaction reports whether an idle partition with these settings is fully compacted,
// and loses its tombstones, before the simulation ends. That requires a short tombstone retention
// and short compaction lags.
func (s *Settings) AllowsFullCompaction() bool {
	return max(s.DeleteRetentionMillis, s.MinCompactionLagMillis, s.MaxCompactionLagMillis) < hourMillis
}

// compactableAgeMillisMin returns how old a record must be before compaction may remove the earlier
// records that have the same key.
func (s *Settings) compactableAgeMillisMin() int64 {
	if s.SegmentBytes < largeSegmentBytes {
		return s.MinCompactionLagMillis
	}
	// Compaction skips the newest records, as Kafka skips the active segment. With this large
	// segment size, a simulated partition never fills a segment. Compaction therefore reaches a
	// record only when the record is old enough.
	return max(s.MinCompactionLagMillis, min(s.SegmentMillis, s.MaxCompactionLagMillis/2))
}

// settingsVersion is the state of a topic's settings after one entry of the metadata log.
type settingsVersion struct {
	Settings
	isCompacting  bool
	metadataIndex raftcore.Index
}

// Topic is the model of a topic's settings and partitions.
type Topic struct {
	Partitions []*Partition
	// settingsVersions holds every version of the topic settings that a partition leader may be
	// using: the latest acknowledged version and all later versions. It is never empty.
	settingsVersions []settingsVersion
	// requestedChanges holds the proposed settings changes, keyed by their encoded metadata
	// command.
	requestedChanges map[string]SettingsChange
}

// NewTopic returns the model of a new topic with settings s, and the TopicConfig with which to
// create the real topic. If s is nil, the model uses the delete cleanup policy and the TopicConfig
// is nil.
func NewTopic(s *Settings, isCompacting bool) (*Topic, *metav1.TopicConfig) {
	t := &Topic{
		settingsVersions: []settingsVersion{{Settings: Settings{CleanupPolicy: Delete}}},
		requestedChanges: map[string]SettingsChange{},
	}
	if s == nil {
		return t, nil
	}

	t.settingsVersions[0] = settingsVersion{Settings: *s, isCompacting: isCompacting}
	return t, &metav1.TopicConfig{
		RetentionMs:    s.RetentionMillis,
		RetentionBytes: s.RetentionBytes,
		Settings:       s.kafkaSettings(),
		Compacting:     isCompacting,
	}
}

// LatestSettings returns the latest committed settings, and whether they enable compaction.
func (t *Topic) LatestSettings() (s Settings, isCompacting bool) {
	v := &t.settingsVersions[len(t.settingsVersions)-1]
	return v.Settings, v.isCompacting
}

// AlterCommand returns the AlterTopic metadata command that applies settings change c. Before it
// proposes the command, the caller must pass the encoded command to Topic.ExpectSettingsChange.
func (c *SettingsChange) AlterCommand(topicID uint64) *metav1.Command {
	return &metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: &metav1.AlterTopic{
		TopicId:        topicID,
		RetentionMs:    new(c.RetentionMillis),
		RetentionBytes: new(c.RetentionBytes),
		Settings:       c.kafkaSettings(),
		Compacting:     c.Compacting,
	}}}
}

// ExpectSettingsChange registers the encoded command of a change, so that ApplyMetadata recognizes
// it.
func (t *Topic) ExpectSettingsChange(payload []byte, c SettingsChange) {
	t.requestedChanges[string(payload)] = c
}

// ApplyMetadata updates the settings from one applied entry of the metadata log.
func (t *Topic) ApplyMetadata(index raftcore.Index, e *raftcore.Entry, outcomes []raftcore.Outcome) {
	for i, payload := range e.Payloads {
		c, ok := t.requestedChanges[string(payload)]
		if !ok || outcomes[i].Verdict != raftcore.Accepted {
			continue
		}

		before, isCompacting := t.LatestSettings()
		switch {
		case c.Compacting != nil:
			isCompacting = *c.Compacting
		case c.CleanupPolicy != before.CleanupPolicy:
			isCompacting = c.CleanupPolicy != Delete
		}

		t.settingsVersions = append(t.settingsVersions, settingsVersion{c.Settings, isCompacting, index})
	}
}

// AcknowledgeSettingsChange records that the change in the metadata entry at index was
// acknowledged. Leaders must no longer use the settings of earlier entries.
func (t *Topic) AcknowledgeSettingsChange(index raftcore.Index) {
	i := slices.IndexFunc(t.settingsVersions, func(v settingsVersion) bool { return v.metadataIndex >= index })
	if i > 0 {
		t.settingsVersions = t.settingsVersions[i:]
	}
}

// anySettingsVersionMatches reports whether f is true for any settings that a leader may be using.
func (t *Topic) anySettingsVersionMatches(f func(settingsVersion) bool) bool {
	return slices.ContainsFunc(t.settingsVersions, f)
}
