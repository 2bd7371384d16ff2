package queue

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/queuespec"
	"github.com/multiraftd/multiraftd/internal/units"
)

// queueSettings holds the settings from the command line by name. The cluster validates them.
type queueSettings map[string]string

func (s queueSettings) defineFlags(cmd *cobra.Command) {
	for _, f := range queuespec.Options {
		cmd.Flags().Func(f.Flag, f.Usage, func(text string) error {
			value, err := f.Parse(strings.TrimSpace(text))
			if err != nil {
				return err
			}
			return s.add(f.Setting, value)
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
