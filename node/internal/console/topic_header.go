package console

import (
	"net/http"
	"strings"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// The tabs of a topic. The first three are values of the parameter "tab" of /topic.
const (
	recordsTab    = "records"
	partitionsTab = "partitions"
	activityTab   = "activity"
	tailTab       = "tail"
	settingsTab   = "settings"
)

// topicHeader is the template data of the heading, actions and tabs that a topic's pages share.
type topicHeader struct {
	Name, Tab        string
	ID               uint64
	Partition        string // the selected partition, or empty for all
	CanRead          bool
	CanDeleteRecords bool // false for a topic that rejects the deletion of records
}

func newTopicHeader(r *http.Request, v *visitor, t *metav1.Topic, tab string) *topicHeader {
	keepsEveryKey := t.GetConfig().GetCompacting() && !metadata.CleanupPolicyOf(t.GetConfig()).Delete
	return &topicHeader{
		Name:             t.GetName(),
		Tab:              tab,
		ID:               t.GetTopicId(),
		Partition:        r.FormValue("partition"),
		CanRead:          v.canReadTopic(t.GetName()),
		CanDeleteRecords: !metadata.IsFollowing(t) && !keepsEveryKey,
	}
}

// requestedTopicTab returns the tab of /topic to show.
func requestedTopicTab(r *http.Request) string {
	if tab := r.FormValue("tab"); tab == partitionsTab || tab == activityTab {
		return tab
	}
	return recordsTab
}

// describeSchemaValidation returns what a topic validates, or "" if it validates nothing.
func describeSchemaValidation(settings []*metav1.TopicSetting) string {
	rules := topicsetting.SchemaRulesOf(settings)
	if !rules.IsEnabled() {
		return ""
	}

	var parts []string
	for part, partRules := range rules.Parts {
		if partRules.IsValidated {
			parts = append(parts, topicsetting.Part(part).String()+"s")
		}
	}

	text := "IDs of " + strings.Join(parts, " and ")
	if rules.ChecksPayload {
		text = "IDs and payloads of " + strings.Join(parts, " and ")
	}
	if rules.OnlyReports {
		text += ", report only"
	}
	return text
}
