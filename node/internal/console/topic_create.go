package console

import (
	"cmp"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/internal/units"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/settings"
)

func (c *Console) defaultReplicationFactor() int64 {
	return int64(settings.DefaultsOf(c.cfg.Meta()).ReplicationFactor(max(len(c.liveNodes()), 1)))
}

func (c *Console) createTopicForm(*http.Request, *visitor) (*formPage, error) {
	return c.newCreateTopicForm(), nil
}

func (c *Console) newCreateTopicForm() *formPage {
	defaults := settings.DefaultsOf(c.cfg.Meta())
	retention := formField{Name: "retention", Label: "Retention", Placeholder: "unlimited, or such as 7 days"}
	if age, _ := defaults.Retention(nil); age > 0 {
		retention.Value = units.FormatMillis(age.Milliseconds())
	}

	replicas := strconv.FormatInt(c.defaultReplicationFactor(), 10)
	return &formPage{
		Title:       "Create topic",
		SubmitLabel: "Create",
		SubmitURL:   "/create",
		CancelURL:   "/topics",
		Fields: []formField{
			{Name: "name", Label: "Name", Required: true},
			{Name: "partitions", Label: "Partitions", Type: "number", Value: fmt.Sprint(defaults.PartitionCount())},
			{Name: "replicas", Label: "Replication factor", Type: "number", Value: replicas},
			retention,
			{Name: "cleanup", Label: "Cleanup policy", Options: []string{"delete", "compact", "compact,delete"}},
		},
	}
}

func (c *Console) createTopic(r *http.Request, v *visitor) (string, error) {
	partitions, partitionsErr := parseFormInt(r, "partitions", 1, partitionsMax)
	replicas, replicasErr := parseFormInt(r, "replicas", 1, 7)
	retention, retentionErr := parseRetentionField(r)
	if err := cmp.Or(partitionsErr, replicasErr, retentionErr); err != nil {
		return "", err
	}

	policy := cmp.Or(r.FormValue("cleanup"), metadata.DeletePolicy)
	_, bytes := settings.DefaultsOf(c.cfg.Meta()).Retention(map[string]string{topicsetting.CleanupPolicy: policy})

	var settings []*multiraftv1.TopicSetting
	if policy == metadata.CompactPolicy && retention > 0 {
		return "", usageError(
			"the cleanup policy compact ignores the retention: leave the retention empty, or select compact,delete")
	} else if policy != metadata.DeletePolicy {
		settings = []*multiraftv1.TopicSetting{{Name: topicsetting.CleanupPolicy, Value: &policy}}
	}

	name, id := strings.TrimSpace(r.FormValue("name")), submissionIDOf(r)
	resp, err := c.adminClient.CreateTopic(v.ctx, &multiraftv1.CreateTopicRequest{
		Name:       name,
		Partitions: uint32(partitions),
		Replicas:   uint32(replicas),
		RequestId:  id[:16],
		Settings:   settings,
		Retention:  &multiraftv1.Retention{RetentionMs: retention.Milliseconds(), RetentionBytes: bytes},

		// The form starts with the defaults, so only another value is a choice.
		ExactReplicas:   replicas != c.defaultReplicationFactor(),
		InheritedLimits: metadata.RetentionLimits,
	})
	if err != nil {
		return "", err
	}

	c.awaitTopicChange(v.ctx, resp.GetTopicId(), func(t *metav1.Topic) bool { return t != nil })
	return pageURL("/topic", "name", name, "done", "topic-created"), nil
}

// parseRetentionField returns the retention time of a new topic, or 0 for unlimited.
func parseRetentionField(r *http.Request) (time.Duration, error) {
	text := strings.TrimSpace(r.FormValue("retention"))
	if text == "" {
		return 0, nil
	}

	retention, err := units.ParseRetentionTime(text)
	if err != nil {
		return 0, usageError(fmt.Sprintf("invalid retention %.40q: %v", text, err))
	}
	return retention, nil
}
