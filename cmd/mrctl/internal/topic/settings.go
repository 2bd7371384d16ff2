package topic

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/internal/units"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// retentionFlagBySetting maps the Kafka settings for retention to the flags that set the same limits.
var retentionFlagBySetting = map[string]string{
	topicsetting.RetentionMs:    "retention",
	topicsetting.RetentionBytes: "retention-bytes",
}

// topicSettingsFlags holds the values of --config and --reset-config.
type topicSettingsFlags struct{ assignments, settingsToReset []string }

// defineFlags defines the --config flag. The flag is a StringArray, which does not split at commas,
// because a value such as "compact,delete" contains one.
func (f *topicSettingsFlags) defineFlags(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&f.assignments, "config", nil,
		"set a Kafka topic setting, given as `NAME=VALUE`, such as cleanup.policy=compact; can be repeated")
	defineLocalRetentionFlags(cmd)
}

// parse returns the topic settings that the --config flags assign. It converts durations and
// sizes to plain numbers. The cluster validates the names and values.
func (f *topicSettingsFlags) parse(cmd *cobra.Command) (topicSettings, error) {
	settings := topicSettings{}
	names := slices.Clone(f.settingsToReset)
	for _, assignment := range f.assignments {
		name, value, ok := strings.Cut(assignment, "=")
		if !ok || name == "" {
			return nil, cli.UsageError(fmt.Errorf("invalid --config %q: the value must have the form NAME=VALUE",
				assignment))
		}

		value, err := units.ParseSetting(name, value)
		if err != nil {
			return nil, err // the same exit code as for a value that the cluster rejects
		}

		settings[name] = value
		names = append(names, name)
	}

	slices.Sort(names)
	for i, name := range names {
		switch flag := retentionFlagBySetting[name]; {
		case name == "" || strings.ContainsAny(name, "=,"):
			return nil, cli.UsageError(fmt.Errorf(
				"%q is not the name of a setting; repeat --config or --reset-config for each setting, "+
					"and give --reset-config no value", name))
		case i > 0 && name == names[i-1]:
			return nil, cli.UsageError(fmt.Errorf("the setting %q is given more than once", name))
		case flag != "" && cmd.Flags().Changed(flag):
			return nil, cli.UsageError(fmt.Errorf(
				"--%s and the setting %s cannot be used together, because they set the same limit", flag, name))
		}
	}

	return settings, settings.addLocalRetention(cmd, f.settingsToReset)
}

// topicSettings holds the Kafka topic settings that are set explicitly, by name.
type topicSettings map[string]string

func settingsFromProto(all []*multiraftv1.TopicSetting) topicSettings {
	settings := topicSettings{}
	for _, s := range all {
		settings[s.GetName()] = s.GetValue()
	}
	return settings
}

// hasCompactPolicy reports whether cleanup.policy includes compact.
func (s topicSettings) hasCompactPolicy() bool { return s.listsPolicy("compact") }

func (s topicSettings) listsPolicy(policy string) bool {
	items := strings.Split(s[topicsetting.CleanupPolicy], ",")
	return slices.ContainsFunc(items, func(item string) bool { return strings.TrimSpace(item) == policy })
}

// writeText prints one line per topic setting. If the cleanup policy allows compaction, it first
// prints whether compaction is on or off.
func (s topicSettings) writeText(w io.Writer, compacting bool) {
	if compacting {
		fmt.Fprintln(w, "COMPACTION\ton")
	} else if s.hasCompactPolicy() {
		fmt.Fprintln(w, "COMPACTION\toff")
	}
	for _, name := range slices.Sorted(maps.Keys(s)) {
		fmt.Fprintf(w, "%s\t%s\n", name, s[name])
	}
}
