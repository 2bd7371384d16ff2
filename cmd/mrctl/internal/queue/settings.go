package queue

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/internal/units"
)

const (
	settingAttempts           = "share.delivery.count.limit"
	settingBackoff            = "share.retry.backoff.ms"
	settingBackoffMax         = "share.retry.backoff.max.ms"
	settingLock               = "share.record.lock.duration.ms"
	settingStart              = "share.auto.offset.reset"
	settingIsolation          = "share.isolation.level"
	settingDeadLetterTopic    = "errors.deadletterqueue.topic.name"
	settingDeadLetterContents = "errors.deadletterqueue.copy.record.enable"
)

// createDefaults replaces those Kafka defaults that would skip existing jobs, run aborted ones, use
// up all attempts within milliseconds, or write empty dead letters.
var createDefaults = map[string]string{
	settingStart:              "earliest",
	settingIsolation:          "read_committed",
	settingBackoff:            "1000",
	settingDeadLetterContents: "true",
}

// settingFlags lists the settings that have their own flags.
var settingFlags = []struct {
	name, setting string
	parse         func(string) (string, error)
	usage         string
}{
	{"attempts", settingAttempts, parseCount, "`number` of attempts before a record is dead (5 in a new queue)"},
	{"backoff", settingBackoff, parseMillis,
		"`duration` before the first retry, which doubles with each attempt (1s in a new queue)"},
	{"backoff-max", settingBackoffMax, parseMillis, "longest `duration` before a retry (5m in a new queue)"},
	{"lock", settingLock, parseMillis,
		"`duration` after which the job of an unresponsive worker fails (30s in a new queue)"},
	{"from", settingStart, parseStart,
		"`position` at which the queue starts in a topic: start or end (start in a new queue)"},
	{"dead-letter-topic", settingDeadLetterTopic, func(name string) (string, error) { return name, nil },
		"move dead records to this `topic`, which is created if needed, instead of keeping them in the queue"},
}

func parseCount(text string) (string, error) {
	var n number
	err := n.Set(text)
	return n.String(), err
}

func parseMillis(text string) (string, error) {
	d, err := cliutil.ParseDuration(text)
	if err == nil && (d < 0 || d%time.Millisecond != 0) {
		err = errors.New("the duration must be a whole number of milliseconds, and not negative")
	}
	return strconv.FormatInt(d.Milliseconds(), 10), err
}

func parseStart(text string) (string, error) {
	switch flagvalue.NormalizeReadPosition(text) {
	case "start":
		return "earliest", nil
	case "end":
		return "latest", nil
	}
	return "", errors.New("want start (or earliest) or end (or latest); for other positions, use mrctl queue reset")
}

// queueSettings holds the settings from the command line by name. The cluster validates them.
type queueSettings map[string]string

func (s queueSettings) defineFlags(cmd *cobra.Command) {
	for _, f := range settingFlags {
		cmd.Flags().Func(f.name, f.usage, func(text string) error {
			value, err := f.parse(strings.TrimSpace(text))
			if err != nil {
				return err
			}
			return s.add(f.setting, value)
		})
	}

	cmd.Flags().Func("config", "set a Kafka share group setting, given as `NAME=VALUE`; can be repeated",
		s.addAssignment)
}

func (s queueSettings) addAssignment(text string) error {
	name, value, ok := strings.Cut(text, "=")
	name = strings.TrimSpace(name)
	if !ok || name == "" {
		return errors.New("the value must have the form NAME=VALUE")
	}

	value, err := units.ParseSetting(name, strings.TrimSpace(value))
	if err != nil {
		return err
	}
	return s.add(name, value)
}

func (s queueSettings) add(name, value string) error {
	if earlier, ok := s[name]; ok && earlier != value {
		return fmt.Errorf("an earlier flag sets %s to %q", name, earlier)
	}

	s[name] = value
	return nil
}

// splitNames returns the distinct names in flag values, which may be lists with commas or spaces.
func splitNames(values []string) []string {
	names := strings.Fields(strings.ReplaceAll(strings.Join(values, ","), ",", " "))
	slices.Sort(names)
	return slices.Compact(names)
}
