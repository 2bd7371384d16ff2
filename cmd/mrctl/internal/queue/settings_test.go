package queue

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/queuespec"
)

// FuzzSettingFlags checks that accepted flag values reach the cluster in a canonical form.
func FuzzSettingFlags(f *testing.F) {
	for _, text := range []string{"010", " 5\r", "1.5 Min", "-1s", "a, b,,a", " a.ms = 1s", "=x"} {
		f.Add(text)
	}

	digits := regexp.MustCompile(`^(0|[1-9]\d*)$`)
	f.Fuzz(func(t *testing.T, text string) {
		for _, o := range queuespec.Options {
			isNumber := o.Flag != "from" && o.Flag != "dead-letter-topic"
			if value, err := o.Parse(text); isNumber && err == nil && !digits.MatchString(value) {
				t.Errorf("--%s %q = %q, want a decimal number", o.Flag, text, value)
			}
		}

		settings := queueSettings{}
		if err := settings.addAssignment(text); (err == nil) != (len(settings) == 1) {
			t.Errorf("addAssignment(%q) = %v with settings %v, want an error or one setting", text, err, settings)
		}

		for _, name := range slices.AppendSeq(splitNames([]string{text}), maps.Keys(settings)) {
			if name == "" || name != strings.TrimSpace(name) {
				t.Errorf("%q yields the name %q, want it trimmed and not empty", text, name)
			}
		}
	})
}
