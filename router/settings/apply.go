package settings

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// RefusedError says why a setting can't be had.
type RefusedError struct{ Name, Why string }

func (e *RefusedError) Error() string { return e.Name + " " + e.Why }

func refused(name, format string, args ...any) error {
	return &RefusedError{name, fmt.Sprintf(format, args...)}
}

// Find returns a setting by Kafka's name.
func Find(name string) (*Setting, bool) {
	i, ok := slices.BinarySearchFunc(All, name, func(s Setting, name string) int { return strings.Compare(s.Name, name) })
	if !ok {
		return nil, false
	}
	return &All[i], true
}

// Of returns the value that holds for a topic, and whether somebody has set it there.
func (s *Setting) Of(t Topic) (value string, set bool) {
	value, set = metadata.SettingOf(t.Config, s.Name)
	held := s.holds(t)
	switch s.Name {
	case RetentionMs:
		value = limitText(t.Config.GetRetentionMs())
	case RetentionBytes:
		value = limitText(t.Config.GetRetentionBytes())
	default:
		if !set {
			value = held
		}
	}
	return value, set || value != held
}

// Default is what holds for a topic where nobody has set it.
func (s *Setting) Default(t Topic) string { return s.holds(t) }

// MessageBytesMax is the largest batch that a topic takes; 0 = as large as nodes take them.
func MessageBytesMax(c *metav1.TopicConfig) int {
	if v, ok := metadata.SettingOf(c, MaxMessageBytes); ok {
		return int(number(v))
	}
	return 0
}

// Apply returns the config that t gets when some settings change; a change without a value takes one back. An error is a
// *RefusedError, and then nothing changes. min.insync.replicas is judged even if it stays: t may have another number of replicas.
func Apply(t Topic, changes []*metav1.TopicSetting) (*metav1.TopicConfig, error) {
	for i, c := range changes {
		if _, ok := Find(c.GetName()); !ok {
			return nil, refused(c.GetName(), "is not a Kafka 4.1 topic setting")
		}
		if slices.ContainsFunc(changes[:i], func(o *metav1.TopicSetting) bool { return o.GetName() == c.GetName() }) {
			return nil, refused(c.GetName(), "is specified more than once")
		}
	}
	next := proto.CloneOf(t.Config)
	if next == nil {
		next = &metav1.TopicConfig{}
	}
	next.Settings = metadata.WithSettings(next.GetSettings(), changes)
	after := t
	after.Config = next
	for _, s := range next.GetSettings() {
		named := slices.ContainsFunc(changes, func(o *metav1.TopicSetting) bool { return o.GetName() == s.GetName() })
		if !named && s.GetName() != MinInsync {
			continue
		}
		if err := after.mayBe(s.GetName(), s.GetValue()); err != nil {
			return nil, err
		}
	}
	keep(t.Config, next, changes)
	if policy, _ := metadata.SettingOf(next, metadata.CleanupPolicy); policy == metadata.CompactedPolicy && (next.GetRetentionMs() != 0 || next.GetRetentionBytes() != 0) {
		return nil, refused(metadata.CleanupPolicy, "cannot be set to compact while the topic has a retention limit; to use cleanup.policy=compact, also set %s=-1 and %s=-1", RetentionMs, RetentionBytes)
	}
	return next, nil
}

// mayBe says why a value can't be had; nil = it can.
func (t Topic) mayBe(name, value string) error {
	s, ok := Find(name)
	if !ok || value == s.holds(t) || s.takes != nil && s.takes(t, value) { // !ok: a later build has taken it
		return nil
	}
	if s.Standing == Refused {
		return refused(name, "cannot be set to %.40q; the only supported value is %q. %s", value, s.holds(t), s.Means)
	}
	return refused(name, "cannot be set to %.40q. %s", value, s.Means)
}

// keep sets how long records are kept, which has fields of its own. Where nobody has said it, that goes by the policy.
func keep(before, next *metav1.TopicConfig, changes []*metav1.TopicSetting) {
	_, aged := metadata.SettingOf(before, RetentionMs)
	if !aged && limitText(before.GetRetentionMs()) == defaultAge(before) {
		next.RetentionMs = limitOf(defaultAge(next))
	}
	for _, c := range changes {
		switch {
		case c.GetName() == RetentionMs && c.Value == nil:
			next.RetentionMs = limitOf(defaultAge(next))
		case c.GetName() == RetentionMs:
			next.RetentionMs = limitOf(c.GetValue())
		case c.GetName() == RetentionBytes:
			next.RetentionBytes = limitOf(c.GetValue())
		}
	}
}

// limitOf is a limit as it is stored, where 0 is none; Kafka says -1.
func limitOf(v string) int64 { return max(0, number(v)) }

func limitText(n int64) string {
	if n == 0 {
		return unlimited
	}
	return strconv.FormatInt(n, 10)
}
