package settings

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
)

// preferenceErrors returns the result of setting a leader preference in each possible way.
func preferenceErrors(value string) map[string]error {
	var topic TopicProperties
	_, own := topic.parseSetting(topicsetting.LeadersPreference, value)
	_, redpanda := topic.parseSetting(topicsetting.RedpandaLeadersPreference, value)
	_, clusterDefault := normalizeDefault(topicsetting.LeadersPreference, value)
	return map[string]error{"the setting": own, "Redpanda's setting": redpanda, "the default": clusterDefault}
}

func TestPreferenceRejectsControlCharacters(t *testing.T) {
	for _, value := range []string{"racks:a\nb", "racks:a,\tb", "racks:\x1b[2Ja", "racks:a\x7f", "racks:a\u009bb"} {
		for what, err := range preferenceErrors(value) {
			if err == nil || !strings.Contains(err.Error(), "control characters") {
				t.Errorf("setting %s to %q = %v, want an error about control characters", what, value, err)
			}
		}
	}

	// As for every setting, a line ending after the value is ignored.
	for _, value := range []string{"racks:a, b\r\n", "racks:z\u00fcrich"} {
		for what, err := range preferenceErrors(value) {
			if err != nil {
				t.Errorf("setting %s to %q = %v, want no error", what, value, err)
			}
		}
	}
}

func TestPreferenceErrorGivesSyntaxOnce(t *testing.T) {
	for what, err := range preferenceErrors("rack:a") {
		if err == nil || strings.Count(err.Error(), "none, racks:A,B or ordered_racks:A,B") != 1 {
			t.Errorf("setting %s to rack:a = %v, want an error that gives the syntax once", what, err)
		}
	}
}
