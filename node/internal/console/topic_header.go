package console

import (
	"html/template"
	"net/http"
	"strconv"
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
	Name, Tab      string
	ID             uint64
	Partition      string // the selected partition, or empty for all
	partitionCount int
	// Query names the topic and holds the search, so that the search survives a visit to another tab.
	Query            template.URL
	HasSearch        bool
	CanRead          bool
	CanDeleteRecords bool // false for a topic that rejects the deletion of records
}

func newTopicHeader(r *http.Request, v *visitor, t *metav1.Topic, tab string) *topicHeader {
	keepsEveryKey := t.GetConfig().GetCompacting() && !metadata.CleanupPolicyOf(t.GetConfig()).Delete
	return &topicHeader{
		Name:           t.GetName(),
		Tab:            tab,
		ID:             t.GetTopicId(),
		Partition:      r.FormValue("partition"),
		partitionCount: len(t.GetPartitions()),
		Query: encodeQuery("name", t.GetName(), "partition", r.FormValue("partition"), "from", r.FormValue("from"),
			"find", r.FormValue("find"), "filter", r.FormValue("filter")),
		HasSearch:        r.FormValue("find") != "" || r.FormValue("filter") != "",
		CanRead:          v.canReadTopic(t.GetName()),
		CanDeleteRecords: !metadata.IsFollowing(t) && !keepsEveryKey,
	}
}

// PartitionNumbers returns the topic's partition numbers as strings, for a form.
func (h *topicHeader) PartitionNumbers() []string {
	all := make([]string, h.partitionCount)
	for i := range all {
		all[i] = strconv.Itoa(i)
	}
	return all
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
