package settings

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
)

func TestClusterDefaultNamesHaveRules(t *testing.T) {
	if got := slices.Sorted(maps.Keys(clusterDefaultRules)); !slices.Equal(got, ClusterDefaultNames) {
		t.Errorf("clusterDefaultRules has %v, want %v", got, ClusterDefaultNames)
	}
}

func TestParseDefault(t *testing.T) {
	for _, c := range []struct{ name, text, want, wantErr string }{
		{NumPartitions, " +12\r", "12", ""},
		{NumPartitions, "1001", "", "from 1 to 1000"},
		{DefaultReplicationFactor, "0", "", "from 1 to 7"},
		{LogRetentionMs, "3 Days", "259200000", ""},
		{LogRetentionMs, "Unlimited", "-1", ""},
		{LogRetentionMs, "-2", "", "at least -1"},
		{LogRetentionMs, "", "", "invalid log.retention.ms"},
		{LogRetentionBytes, "1GiB", "1073741824", ""},
		{MessageMaxBytes, "16MB", "16000000", ""},
		{MessageMaxBytes, "2GiB", "", "32-bit"},
		{OffsetsRetentionMinutes, "30d", "43200", ""},
		{OffsetsRetentionMinutes, "90s", "", "whole number of minutes"},
		{"log.retention.hours", "1", "", LogRetentionMs},
	} {
		got, err := ParseDefault(c.name, c.text)
		if got != c.want || (err == nil) != (c.wantErr == "") ||
			err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("ParseDefault(%s, %q) = %q, %v, want %q and the error %q",
				c.name, c.text, got, err, c.want, c.wantErr)
		}
	}
}

func FuzzParseDefault(f *testing.F) {
	for i, text := range []string{"5", "10Gi", "unlimited", "16 MB", "12", "30d"} {
		f.Add(uint8(i), text)
	}

	f.Fuzz(func(t *testing.T, index uint8, text string) {
		name := ClusterDefaultNames[int(index)%len(ClusterDefaultNames)]
		value, err := ParseDefault(name, text)
		if err != nil {
			return
		}
		if again, err := normalizeDefault(name, value); again != value || err != nil {
			t.Errorf("normalizeDefault(%s, %q) = %q, %v, want the same value", name, value, again, err)
		}
	})
}

// A topic returns to the limits under which it was created.
func TestResetUsesStoredDefaults(t *testing.T) {
	topic := TopicProperties{
		Config:            ClusterDefaults{LogRetentionMs: "5000", LogRetentionBytes: "900"}.KafkaTopicConfig(),
		ReplicationFactor: 3,
	}

	const policy = topicsetting.CleanupPolicy
	for _, step := range []struct {
		set           map[string]string
		reset         []string
		millis, bytes int64
	}{
		{nil, []string{topicsetting.RetentionMs, topicsetting.RetentionBytes}, 5000, 900},
		{map[string]string{topicsetting.RetentionMs: "7", topicsetting.RetentionBytes: "-1"}, nil, 7, 0},
		{nil, []string{topicsetting.RetentionMs, topicsetting.RetentionBytes}, 5000, 900},
		{map[string]string{policy: "compact"}, nil, 0, 0},
		{map[string]string{policy: "compact,delete"}, nil, 5000, 900},
	} {
		after, err := Predict(topic, step.set, step.reset)
		if err != nil || after.GetRetentionMs() != step.millis || after.GetRetentionBytes() != step.bytes {
			t.Fatalf("Predict(set %v, reset %v) = %v, %v, want %d ms and %d bytes",
				step.set, step.reset, after, err, step.millis, step.bytes)
		}
		topic.Config = after
	}
}
