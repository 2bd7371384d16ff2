package share

import (
	"slices"
	"strings"
	"testing"
)

func TestConfigHasKafkaDefaults(t *testing.T) {
	want := Config{HeartbeatMillis: 5000, SessionMillis: 45_000, Settings: Settings{
		LockMillis: 30_000, LocksMax: 2000, AttemptsMax: 5, BackoffMillisMax: 300_000, AllowsRenewal: true,
	}}
	if got, err := ParseConfig(nil); got != want || err != nil {
		t.Errorf("ParseConfig(nil) = %+v, %v, want %+v", got, err, want)
	}

	if !slices.IsSortedFunc(ConfigKeys, func(a, b ConfigKey) int { return strings.Compare(a.Name, b.Name) }) {
		t.Error("ConfigKeys is not sorted by name")
	}
}

func TestConfigSetsEveryField(t *testing.T) {
	got, err := ParseConfig(map[string]string{
		ConfigDeadLetterTopic:              "dlq.jobs",
		ConfigDeadLetterContents:           "TRUE",
		"share.delivery.count.limit":       "1000",
		"share.heartbeat.interval.ms":      " 200",
		"share.isolation.level":            "read_committed",
		"share.partition.max.record.locks": "20000",
		"share.record.lock.duration.ms":    "1000",
		"share.renew.acknowledge.enable":   "false",
		"share.retry.backoff.max.ms":       "9",
		"share.retry.backoff.ms":           "7",
		"share.session.timeout.ms":         "60000",
	})

	want := Config{HeartbeatMillis: 200, SessionMillis: 60_000, Settings: Settings{
		LockMillis: 1000, LocksMax: 20_000, AttemptsMax: 1000, BackoffMillis: 7, BackoffMillisMax: 9,
		ReadCommitted: true, DeadLetterTopic: "dlq.jobs", DeadLetterHasContents: true,
	}}
	if got != want || err != nil {
		t.Errorf("ParseConfig() = %+v, %v, want %+v", got, err, want)
	}
}

func TestConfigOffsetReset(t *testing.T) {
	const now = 100_000_000
	for value, want := range map[string]int64{
		"latest":                   now,
		"earliest":                 0,
		"by_duration:P1DT1H1M1.5S": now - 90_061_500,
		"by_duration:PT0.0019S":    now - 1,
		"by_duration:P999999999D":  0,
	} {
		c, err := ParseConfig(map[string]string{"share.auto.offset.reset": value})
		if got := c.StartMillis(now); got != want || err != nil {
			t.Errorf("StartMillis() with %s = %d, %v, want %d", value, got, err, want)
		}
	}
}

func TestConfigRejectsInvalidValues(t *testing.T) {
	for name, values := range map[string][]string{
		"share.unknown":                    {"1"},
		"share.delivery.count.limit":       {"0", "1001", "", "five"},
		"share.record.lock.duration.ms":    {"999"},
		"share.partition.max.record.locks": {"0", "20001"},
		"share.isolation.level":            {"true"},
		"share.auto.offset.reset":          {"none", "by_duration:P", "by_duration:P1DT", "by_duration:-PT1H"},
		ConfigDeadLetterTopic:              {"__internal", "a b", "..", strings.Repeat("a", 250)},
	} {
		for _, value := range values {
			_, err := ParseConfig(map[string]string{name: value})
			if err == nil || !strings.Contains(err.Error(), name) {
				t.Errorf("ParseConfig(%s=%s) = %v, want an error that names the setting", name, value, err)
			}
		}
	}
}

// FuzzParseConfig checks that every result is usable, and that an invalid value has no effect.
func FuzzParseConfig(f *testing.F) {
	for i := range ConfigKeys {
		f.Add(uint8(i), "600000")
		f.Add(uint8(i), "by_duration:P1DT2H3M4.5S")
	}

	f.Fuzz(func(t *testing.T, key uint8, value string) {
		name := ConfigKeys[int(key)%len(ConfigKeys)].Name
		c, err := ParseConfig(map[string]string{name: value})

		isUsable := c.LockMillis >= 1000 && c.LocksMax > 0 && c.AttemptsMax > 0 && c.BackoffMillis >= 0 &&
			c.BackoffMillis <= c.BackoffMillisMax && c.HeartbeatMillis < c.SessionMillis && c.lookbackMillis >= 0
		if !isUsable || err != nil && c != defaultConfig {
			t.Errorf("ParseConfig(%s=%q) = %+v, %v", name, value, c, err)
		}
	})
}
