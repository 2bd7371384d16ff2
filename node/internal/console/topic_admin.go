package console

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/units"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/access"
)

// After a topic has been changed, the console waits up to metadataUpdateTimeout for the change to
// appear in this node's copy of the cluster metadata.
const (
	metadataUpdateTimeout = 2 * time.Second
	metadataPollInterval  = 5 * time.Millisecond
)

// topicAdminPages serves the pages and forms that change a topic.
type topicAdminPages struct{ console *Console }

// awaitTopicChange waits until this node's copy of the cluster metadata reflects a change to the
// topic with the given ID, so that the next page shows the change. It polls isApplied with the
// topic, or with nil if the topic does not exist. It gives up after metadataUpdateTimeout.
func (c *Console) awaitTopicChange(ctx context.Context, id uint64, isApplied func(*metav1.Topic) bool) {
	defer c.statsCache.invalidate()
	ctx, cancel := context.WithTimeout(ctx, metadataUpdateTimeout)
	defer cancel()

	poll := time.NewTicker(metadataPollInterval)
	defer poll.Stop()

	for {
		if t, _ := c.cfg.Meta().Topic(id); isApplied(t) {
			return
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
			return
		}
	}
}

// topicFromForm returns the topic that a submitted form changes. The form must include the topic's
// ID.
func (a topicAdminPages) topicFromForm(r *http.Request, v *visitor) (*metav1.Topic, error) {
	if _, err := parseFormInt(r, "topic_id", 1, math.MaxInt64); err != nil {
		return nil, err
	}

	return a.console.requestedTopicForChange(r, v)
}

// requestedTopicForChange is requestedTopic for a submitted form. It also audits a denial.
func (c *Console) requestedTopicForChange(r *http.Request, v *visitor) (*metav1.Topic, error) {
	t, err := c.requestedTopic(r, v)
	if access.IsDeniedByACL(err) {
		// Record the denial in the audit log here. The gRPC services normally do that, but this
		// request never reaches them.
		c.cfg.Authorizer.Note(access.Event{
			Who:       v.caller,
			Act:       "submit-form " + r.URL.Path,
			Decision:  access.Refused,
			Why:       err,
			Operation: "submit-form",
			Target:    r.URL.Path,
		})
	}

	return t, err
}

// topicURL returns the URL of a console page about topic t. The URL includes the topic ID, so it
// does not apply to a later topic of the same name. pairs holds further query parameters as
// alternating names and values.
func topicURL(path string, t *metav1.Topic, pairs ...any) string {
	return pageURL(path, append(pairs, "name", t.GetName(), "topic_id", t.GetTopicId())...)
}

func (a topicAdminPages) addPartitionsForm(r *http.Request, v *visitor) (*formPage, error) {
	t, err := a.console.requestedTopic(r, v)
	if err != nil {
		return nil, err
	}

	n := len(t.GetPartitions())
	return &formPage{
		Title:       "Add partitions",
		Subject:     t.GetName(),
		ConfirmName: t.GetName(),
		SubmitURL:   topicURL(r.URL.Path, t),
		CancelURL:   pageURL("/topic", "name", t.GetName()),
		Text: []string{
			"The topic has " + pluralize(n, "partition") +
				". Partitions cannot be removed. After the change, new records with an existing key can go to a " +
				"different partition.",
		},
		Fields: []formField{{
			Name:     "partitions",
			Label:    "Total number of partitions",
			Type:     "number",
			Value:    strconv.Itoa(n + 1),
			Required: true,
		}},
	}, nil
}

func (a topicAdminPages) addPartitions(r *http.Request, v *visitor) (string, error) {
	t, err := a.topicFromForm(r, v)
	if err != nil {
		return "", err
	}

	n, err := parseFormInt(r, "partitions", 1, partitionsMax)
	if err = cmp.Or(err, checkConfirmation(r, t.GetName())); err != nil {
		return "", err
	}

	resp, err := a.console.adminClient.AddPartitions(v.ctx, &multiraftv1.AddPartitionsRequest{
		Topic:      &multiraftv1.AddPartitionsRequest_TopicId{TopicId: t.GetTopicId()},
		Partitions: uint32(n),
	})
	if err != nil {
		return "", err
	}
	if resp.GetUnchanged() {
		return "", usageError(fmt.Sprintf("no partitions were added: the topic already has %s",
			pluralize(n, "partition")))
	}

	a.console.awaitTopicChange(v.ctx, t.GetTopicId(), func(t *metav1.Topic) bool {
		return len(t.GetPartitions()) >= int(n)
	})
	return pageURL("/topic", "name", t.GetName(), "tab", partitionsTab, "done", "partitions-added"), nil
}

func (a topicAdminPages) deleteTopicForm(r *http.Request, v *visitor) (*formPage, error) {
	t, err := a.console.requestedTopic(r, v)
	if err != nil {
		return nil, err
	}

	deleted, err := a.console.adminClient.ListDeletedTopics(v.ctx, &multiraftv1.ListDeletedTopicsRequest{})
	if err != nil {
		return nil, err
	}

	undo := "The deletion is permanent, because this cluster does not keep deleted topics."
	if deleted.GetKeepMs() > 0 {
		undo = "You can undelete the topic for " + units.FormatMillis(deleted.GetKeepMs()) + "."
	}

	return &formPage{
		Title:       "Delete topic",
		Subject:     t.GetName(),
		ConfirmName: t.GetName(),
		SubmitURL:   topicURL(r.URL.Path, t),
		CancelURL:   pageURL("/topic", "name", t.GetName()),
		Text: []string{
			"The topic and all its records are deleted, and clients can no longer use the topic. " + undo,
		},
	}, nil
}

func (a topicAdminPages) deleteTopic(r *http.Request, v *visitor) (string, error) {
	t, err := a.topicFromForm(r, v)
	if err != nil {
		return "", err
	}
	if err := checkConfirmation(r, t.GetName()); err != nil {
		return "", err
	}

	resp, err := a.console.adminClient.DeleteTopic(v.ctx, &multiraftv1.DeleteTopicRequest{
		Topic: &multiraftv1.DeleteTopicRequest_TopicId{TopicId: t.GetTopicId()},
	})
	if err != nil {
		return "", err
	}

	a.console.awaitTopicChange(v.ctx, t.GetTopicId(), func(t *metav1.Topic) bool { return t == nil })
	if _, kept := a.console.cfg.Meta().DeletedTopic(t.GetTopicId()); kept || resp.GetKeptMs() > 0 {
		return pageURL("/deleted", "q", t.GetName(), "done", "topic-deleted"), nil
	}
	return pageURL("/", "done", "topic-purged"), nil
}

func (a topicAdminPages) serveDeletedTopics(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	resp, err := a.console.adminClient.ListDeletedTopics(v.ctx, &multiraftv1.ListDeletedTopicsRequest{})
	if err != nil {
		return nil, err
	}

	return &pageToRender{
		templateName: "deleted",
		title:        "Deleted topics",
		templateData: searchAndPaginate(resp.GetTopics(), r, (*multiraftv1.DeletedTopicSummary).GetName),
	}, nil
}

func (a topicAdminPages) undeleteTopicForm(r *http.Request, v *visitor) (*formPage, error) {
	resp, err := a.console.adminClient.ListDeletedTopics(v.ctx, &multiraftv1.ListDeletedTopicsRequest{})
	if err != nil {
		return nil, err
	}

	for _, t := range resp.GetTopics() {
		if strconv.FormatUint(t.GetTopicId(), 10) == r.FormValue("topic_id") {
			return &formPage{Title: "Undelete topic", Subject: t.GetName(), CancelURL: "/deleted",
				Text: []string{"The topic returns with its records, settings and committed offsets."},
				Fields: []formField{{
					Name:  "new_name",
					Label: "New name",
					Hint:  "Leave empty to keep the name. A new name is required if another topic has taken the name.",
				}}}, nil
		}
	}

	return nil, usageError("cannot undelete the topic: the topic is not in the list of deleted topics")
}

func (a topicAdminPages) undeleteTopic(r *http.Request, v *visitor) (string, error) {
	id, err := parseFormInt(r, "topic_id", 1, math.MaxInt64)
	if err != nil {
		return "", err
	}

	resp, err := a.console.adminClient.UndeleteTopic(v.ctx, &multiraftv1.UndeleteTopicRequest{
		Topic:   &multiraftv1.UndeleteTopicRequest_TopicId{TopicId: uint64(id)},
		NewName: strings.TrimSpace(r.FormValue("new_name")),
	})
	if err != nil {
		return "", err
	}

	a.console.awaitTopicChange(v.ctx, resp.GetTopicId(), func(t *metav1.Topic) bool { return t != nil })
	if resp.GetRulesLeft() > 0 {
		// The topic was restored under a new name, but some of its ACLs were not copied to that
		// name. The visitor may therefore not be allowed to see the topic, so show the home page
		// instead.
		return pageURL("/", "done", "undeleted-no-acls"), nil
	}

	return pageURL("/topic", "name", resp.GetName(), "done", "topic-undeleted"), nil
}

// transferLeaderForm is the form behind the buttons on a topic's tab Partitions.
func (c *Console) transferLeaderForm(r *http.Request, v *visitor) (*formPage, error) {
	t, err := c.requestedTopic(r, v)
	if err != nil {
		return nil, err
	}

	return &formPage{
		Title:     "Transfer leadership",
		Subject:   t.GetName(),
		SubmitURL: topicURL("/lead", t),
		CancelURL: pageURL("/topic", "name", t.GetName(), "tab", partitionsTab),
		Fields: []formField{
			{Name: "partition", Label: "Partition", Type: "number", Required: true},
			{Name: "node", Label: "Node of the new leader", Type: "number", Required: true},
		},
	}, nil
}

func (c *Console) transferLeader(r *http.Request, v *visitor) (string, error) {
	number, partitionErr := parseFormInt(r, "partition", 0, math.MaxInt32)
	node, nodeErr := parseFormInt(r, "node", 0, 1<<62)
	if err := cmp.Or(partitionErr, nodeErr); err != nil {
		return "", err
	}

	if r.FormValue("topic_id") != "" {
		if _, err := c.requestedTopic(r, v); err != nil {
			return "", err
		}
	}

	name := cmp.Or(r.FormValue("name"), r.FormValue("topic"))
	req := &multiraftv1.TransferLeaderRequest{Topic: name, Partition: uint32(number), NodeId: uint64(node)}
	if _, err := c.adminClient.TransferLeader(v.ctx, req); err != nil {
		return "", err
	}

	c.statsCache.invalidate()
	return pageURL("/topic", "name", name, "tab", partitionsTab, "done", "leader-transferred"), nil
}
