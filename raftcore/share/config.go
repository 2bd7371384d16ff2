package share

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	"github.com/multiraftd/multiraftd/internal/units"
)

// These group configs decide which data reaches the dead-letter topic.
const (
	ConfigDeadLetterTopic    = "errors.deadletterqueue.topic.name"
	ConfigDeadLetterContents = "errors.deadletterqueue.copy.record.enable"
)

// ConfigPaused stops all deliveries.
const ConfigPaused = queuecontrol.PausedSetting

const (
	configValueBytesMax = 249 // the longest topic name
	configHourMillis    = 3_600_000
	configDayMillis     = 24 * configHourMillis
	// lookbackAll is the lookback of share.auto.offset.reset=earliest.
	lookbackAll = 1 << 62
)

// Config holds the parsed configs of a share group.
type Config struct {
	Settings
	HeartbeatMillis, SessionMillis int64

	lookbackMillis int64 // how long before its creation a subscription starts
}

// StartMillis returns Subscription.StartMillis for a subscription that is created at nowMillis.
func (c *Config) StartMillis(nowMillis int64) int64 { return max(0, nowMillis-c.lookbackMillis) }

// StartsByDuration reports whether share.auto.offset.reset is neither earliest nor latest.
func (c *Config) StartsByDuration() bool {
	return c.lookbackMillis != 0 && c.lookbackMillis != lookbackAll
}

// ConfigType is the type of a group config.
type ConfigType int8

// The types have the codes of Kafka's DescribeConfigs response.
const (
	ConfigBoolean ConfigType = 1
	ConfigString  ConfigType = 2
	ConfigInt     ConfigType = 3
)

// ConfigKey describes a group config.
type ConfigKey struct {
	Name, Default, Doc string
	Type               ConfigType

	// parse changes the Config only if the value is valid.
	parse func(c *Config, value string) error
}

// ConfigKeys lists the group configs, sorted by name. The ranges of the heartbeat interval and the
// session timeout do not overlap, so that each config can be validated alone.
var ConfigKeys = []ConfigKey{
	choiceConfig(ConfigDeadLetterContents, ConfigBoolean, "false", "true",
		"Whether a dead letter includes the contents of the original record.",
		func(c *Config, value string) { c.DeadLetterHasContents = value == "true" }),
	{
		Name: ConfigDeadLetterTopic, Type: ConfigString, parse: parseDeadLetterTopic,
		Doc: "Topic that receives dead records. If it is empty, they stay in place.",
	},
	intConfig("share.assignment.interval.ms", 1000, 0, 15_000,
		"No effect, because every member gets every partition.", func(*Config, int64) {}),
	choiceConfig("share.assignor.offload.enable", ConfigBoolean, "true", "false",
		"No effect, because every member gets every partition.", func(*Config, string) {}),
	{
		Name: "share.auto.offset.reset", Default: "latest", Type: ConfigString, parse: parseOffsetReset,
		Doc: "Where a new subscription starts: earliest, latest or by_duration:PnDTnHnMn.nS.",
	},
	intConfig("share.delivery.count.limit", 5, 1, 1000,
		"Number of failed attempts after which a record is dead.",
		func(c *Config, n int64) { c.AttemptsMax = int(n) }),
	choiceConfig(ConfigPaused, ConfigBoolean, "false", "true",
		"Whether deliveries are stopped. Locked records can still be acknowledged.",
		func(c *Config, value string) { c.IsPaused = value == "true" }),
	intConfig("share.heartbeat.interval.ms", 5000, 100, 15_000,
		"Time between the heartbeats of a Kafka share consumer.",
		func(c *Config, n int64) { c.HeartbeatMillis = n }),
	choiceConfig("share.isolation.level", ConfigString, "read_uncommitted", "read_committed",
		"With read_committed, records of open and aborted transactions are not delivered.",
		func(c *Config, value string) { c.ReadCommitted = value == "read_committed" }),
	intConfig("share.partition.max.record.locks", 2000, 1, 20_000,
		"Maximum number of locked records per partition.",
		func(c *Config, n int64) { c.LocksMax = n }),
	intConfig("share.record.lock.duration.ms", 30_000, 1000, 12*configHourMillis,
		"Time in which a worker must acknowledge a record or renew its lock.",
		func(c *Config, n int64) { c.LockMillis = n }),
	choiceConfig("share.renew.acknowledge.enable", ConfigBoolean, "true", "false",
		"Whether workers may renew their locks.",
		func(c *Config, value string) { c.AllowsRenewal = value == "true" }),
	intConfig("share.retry.backoff.max.ms", 300_000, 0, 7*configDayMillis,
		"Delay at which the doubling stops. It never shortens the first delay.",
		func(c *Config, n int64) { c.BackoffMillisMax = n }),
	intConfig("share.retry.backoff.ms", 0, 0, 7*configDayMillis,
		"Delay after the first failed attempt. It doubles with each further attempt.",
		func(c *Config, n int64) { c.BackoffMillis = n }),
	intConfig("share.session.timeout.ms", 45_000, 20_000, configHourMillis,
		"Time without a heartbeat after which a Kafka share consumer is removed from its group.",
		func(c *Config, n int64) { c.SessionMillis = n }),
}

// CheckConfigName returns an error unless name is in ConfigKeys.
func CheckConfigName(name string) error {
	if !slices.ContainsFunc(ConfigKeys, func(k ConfigKey) bool { return k.Name == name }) {
		return fmt.Errorf("unknown queue setting %.80q", name)
	}
	return nil
}

// ParseConfig parses group configs, and returns the first error. The Config is usable even then: a
// config that is missing or invalid has its default value.
func ParseConfig(values map[string]string) (Config, error) {
	var firstErr error
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if firstErr == nil {
			firstErr = CheckConfigName(name)
		}
	}

	c := defaultConfig
	for _, key := range ConfigKeys {
		value, isSet := values[key.Name]
		if !isSet {
			continue
		}

		err := errConfigTooLong
		if len(value) <= configValueBytesMax {
			err = key.parse(&c, value)
		}
		if err != nil && firstErr == nil {
			firstErr = fmt.Errorf("invalid value %.80q for %s: %w", value, key.Name, err)
		}
	}

	c.BackoffMillisMax = max(c.BackoffMillisMax, c.BackoffMillis)
	return c, firstErr
}

var errConfigTooLong = fmt.Errorf("expected at most %d bytes", configValueBytesMax)

var defaultConfig = func() (c Config) {
	for _, key := range ConfigKeys {
		if err := key.parse(&c, key.Default); err != nil {
			panic(fmt.Sprintf("share: invalid default for %s: %v", key.Name, err))
		}
	}
	return c
}()

func intConfig(name string, initial, low, high int64, doc string, set func(*Config, int64)) ConfigKey {
	parse := func(c *Config, value string) error {
		n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
		if err != nil || n < low || n > high {
			return fmt.Errorf("expected an integer from %d to %d", low, high)
		}

		set(c, n)
		return nil
	}
	return ConfigKey{Name: name, Default: strconv.FormatInt(initial, 10), Doc: doc, Type: ConfigInt, parse: parse}
}

// choiceConfig returns a config that has two possible values.
func choiceConfig(name string, kind ConfigType, initial, other, doc string, set func(*Config, string)) ConfigKey {
	parse := func(c *Config, value string) error {
		value = strings.ToLower(strings.TrimSpace(value))
		if value != initial && value != other {
			return fmt.Errorf("expected %s or %s", initial, other)
		}

		set(c, value)
		return nil
	}
	return ConfigKey{Name: name, Default: initial, Doc: doc, Type: kind, parse: parse}
}

var topicNamePattern = regexp.MustCompile(`^[a-zA-Z0-9._-]*$`)

func parseDeadLetterTopic(c *Config, value string) error {
	if !topicNamePattern.MatchString(value) || value == "." || value == ".." || strings.HasPrefix(value, "__") {
		return errors.New("expected a topic name that does not start with two underscores")
	}

	c.DeadLetterTopic = value
	return nil
}

func parseOffsetReset(c *Config, value string) error {
	value = strings.ToLower(strings.TrimSpace(value))
	switch value {
	case "earliest":
		c.lookbackMillis = lookbackAll
		return nil
	case "latest":
		c.lookbackMillis = 0
		return nil
	}

	duration, hasPrefix := strings.CutPrefix(value, "by_duration:")
	total, ok := units.ParseISOMillis(duration)
	if !hasPrefix || !ok {
		return errors.New("expected earliest, latest or an ISO 8601 duration such as by_duration:PT1H")
	}

	c.lookbackMillis = total
	return nil
}
