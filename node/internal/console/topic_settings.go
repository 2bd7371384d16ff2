package console

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/internal/units"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/settings"
)

// settingRow is a topic setting with its value in one topic.
type settingRow struct {
	*settings.Setting
	Value, DefaultValue string // formatted for display
	IsSet               bool
	EditURL             string // empty if the setting cannot be changed
}

// topicProperties returns what the values and defaults of the settings of topic t depend on.
func (a topicAdminPages) topicProperties(v *visitor, t *metav1.Topic) (settings.TopicProperties, error) {
	// The default of max.message.bytes is the node's record size limit, which Describe returns.
	described, err := a.console.logClient.Describe(v.ctx, &multiraftv1.DescribeRequest{
		Topic:      &multiraftv1.DescribeRequest_TopicId{TopicId: t.GetTopicId()},
		Partitions: []uint32{0},
	})

	defaults := settings.DefaultsOf(a.console.cfg.Meta())
	return settings.TopicProperties{
		Config:            t.GetConfig(),
		ReplicationFactor: int(t.GetReplicas()),
		RecordBytesMax:    int(described.GetRecordBytesMax()),
		MessageMaxBytes:   defaults[settings.MessageMaxBytes],
		LeadersPreference: defaults[topicsetting.LeadersPreference],
	}, err
}

// settingRows returns the rows of the settings page of topic t. Each row holds one Kafka topic
// setting and its value in t.
func (a topicAdminPages) settingRows(v *visitor, t *metav1.Topic) (rows []settingRow, err error) {
	properties, err := a.topicProperties(v, t)
	if err != nil {
		return nil, err
	}

	isEditable := v.isOffered("/edit-setting", t.GetName())
	for i := range settings.KafkaTopicSettings {
		s := &settings.KafkaTopicSettings[i]
		value, isSet := s.EffectiveValue(properties)
		row := settingRow{
			Setting:      s,
			Value:        units.FormatSetting(s.Name, value),
			DefaultValue: units.FormatSetting(s.Name, s.Default(properties)),
			IsSet:        isSet,
		}

		if isEditable && (s.Support != settings.Unsupported || row.IsSet) {
			row.EditURL = topicURL("/edit-setting", t, "setting", s.Name)
		}

		// Kafka clients get the settings that Kafka lacks only once they are set. Of those, the console
		// omits only Redpanda's aliases.
		if s.IsListed(properties) || s.Support == settings.TakesEffect && !strings.HasPrefix(s.Name, "redpanda.") {
			rows = append(rows, row)
		}
	}

	return rows, nil
}

func (a topicAdminPages) serveSettings(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	t, err := a.console.requestedTopic(r, v)
	if err != nil {
		return nil, err
	}

	rows, err := a.settingRows(v, t)
	if err != nil {
		return nil, err
	}

	var p struct{ Main, Ignored []settingRow }
	page := &pageToRender{templateName: "settings", title: "Settings of " + t.GetName(), templateData: &p}
	page.topicHeader = newTopicHeader(r, v, t, settingsTab)
	for _, row := range rows {
		if row.Name == r.FormValue("setting") {
			page.noticeDetail = fmt.Sprintf("%s is now %s.", row.Name, cmp.Or(row.Value, "empty"))
		}

		if row.Support == settings.TakesEffect || row.Support == settings.TakesEffectPerCluster || row.IsSet {
			p.Main = append(p.Main, row)
		} else {
			p.Ignored = append(p.Ignored, row)
		}
	}

	return page, nil
}

func errUnknownSetting(name string) error {
	return usageError(fmt.Sprintf("there is no topic setting named %.80q", name))
}

func (a topicAdminPages) editSettingForm(r *http.Request, v *visitor) (*formPage, error) {
	t, err := a.console.requestedTopic(r, v)
	if err != nil {
		return nil, err
	}

	rows, err := a.settingRows(v, t)
	if err != nil {
		return nil, err
	}

	i := slices.IndexFunc(rows, func(row settingRow) bool { return row.Name == r.FormValue("setting") })
	if i < 0 {
		return nil, errUnknownSetting(r.FormValue("setting"))
	}

	s := rows[i]
	if r.URL.Query().Has("reviewed") {
		return a.confirmSettingForm(r, v, t, s)
	}

	f := &formPage{
		Title:      "Change setting",
		Subject:    s.Name + " of " + t.GetName(),
		Text:       []string{s.Description},
		ResetLabel: "Reset to default",
		Fields: []formField{{
			Name:  "value",
			Label: s.Name,
			Value: s.Value,
			Hint:  unitHint(s.Name) + "Default: " + cmp.Or(s.DefaultValue, "empty"),
		}},
		SubmitURL: topicURL(r.URL.Path, t, "setting", s.Name),
		CancelURL: pageURL("/settings", "name", t.GetName()),
	}

	if settings.CanDeleteRecords(s.Name) {
		f.SubmitLabel = "Review change"
		f.SubmitURL = topicURL(r.URL.Path, t, "setting", s.Name, "review", 1)
		f.Text = append(f.Text, "Changing or resetting this setting can delete records permanently.")
		f.Text = append(f.Text, implicitRetentionWarnings(t, s.Name)...)
	}
	return f, nil
}

// unitHint describes the values of a setting that is a duration or a size.
func unitHint(setting string) string {
	switch {
	case strings.HasSuffix(setting, ".ms"):
		return "A duration such as 7 days or 12h. A number without a unit means milliseconds. "
	case strings.HasSuffix(setting, ".bytes"):
		return "A size such as 512 MiB or 1Gi. A number without a unit means bytes. "
	}
	return ""
}

// confirmSettingURL returns the URL that shows, and on POST applies, a change that was reviewed.
func confirmSettingURL(r *http.Request, t *metav1.Topic, change *multiraftv1.TopicSetting) string {
	return topicURL(r.URL.Path, t, "setting", change.GetName(), "value", change.GetValue(),
		"reset", r.FormValue("reset"), "reviewed", 1)
}

// confirmSettingForm returns the second form for a change that can delete records. It states the
// value that the setting will have, before the user confirms the change.
func (a topicAdminPages) confirmSettingForm(
	r *http.Request, v *visitor, t *metav1.Topic, current settingRow,
) (*formPage, error) {
	change, err := settingChangeFromForm(r)
	if err != nil {
		return nil, err
	}

	after, err := a.previewSetting(v, t, change)
	if err != nil {
		return nil, err
	}

	value, _ := current.EffectiveValue(after)
	f := &formPage{
		Title:   "Change setting",
		Subject: current.Name + " of " + t.GetName(),
		Summary: fmt.Sprintf("%s changes from %s to %s.", current.Name, cmp.Or(current.Value, "empty"),
			cmp.Or(units.FormatSetting(current.Name, value), "empty")),
		Text:        []string{"This change can delete records permanently."},
		ConfirmName: t.GetName(),
		SubmitURL:   confirmSettingURL(r, t, change),
		CancelURL:   pageURL("/settings", "name", t.GetName()),
	}

	if text := describeDeletions(t.GetConfig(), after.Config); len(text) > 0 {
		f.Text = append(text, a.describeDeletionCount(v, t, after.Config))
	}
	return f, nil
}

// previewSetting validates a change as the cluster will, and returns the topic after the change.
func (a topicAdminPages) previewSetting(
	v *visitor, t *metav1.Topic, change *multiraftv1.TopicSetting,
) (settings.TopicProperties, error) {
	topic, err := a.topicProperties(v, t)
	if err != nil {
		return topic, err
	}

	if change.Value == nil {
		topic.Config, err = settings.Predict(topic, nil, []string{change.GetName()})
	} else {
		topic.Config, err = settings.Predict(topic, map[string]string{change.GetName(): change.GetValue()}, nil)
	}
	if err != nil {
		return topic, usageError(err.Error())
	}
	return topic, nil
}

// settingChangeFromForm returns the change that a submitted form describes.
func settingChangeFromForm(r *http.Request) (*multiraftv1.TopicSetting, error) {
	change := &multiraftv1.TopicSetting{Name: r.FormValue("setting")}
	if _, ok := settings.FindByName(change.GetName()); !ok {
		// Reject the name here, because the server silently ignores a request to reset an unknown
		// setting.
		return nil, errUnknownSetting(change.GetName())
	}
	if r.FormValue("reset") != "" {
		return change, nil
	}

	value, err := units.ParseSetting(change.GetName(), r.FormValue("value"))
	if err != nil {
		return nil, usageError(err.Error())
	}

	change.Value = &value
	return change, nil
}

func (a topicAdminPages) editSetting(r *http.Request, v *visitor) (string, error) {
	t, err := a.topicFromForm(r, v)
	if err != nil {
		return "", err
	}

	change, err := settingChangeFromForm(r)
	if err != nil {
		return "", err
	}

	if r.URL.Query().Has("review") {
		_, err := a.previewSetting(v, t, change)
		return confirmSettingURL(r, t, change), err
	}

	if settings.CanDeleteRecords(change.GetName()) {
		if err := checkConfirmation(r, t.GetName()); err != nil {
			return "", err
		}
	}

	resp, err := a.console.adminClient.AlterTopic(v.ctx, &multiraftv1.AlterTopicRequest{
		Topic:    &multiraftv1.AlterTopicRequest_TopicId{TopicId: t.GetTopicId()},
		Settings: []*multiraftv1.TopicSetting{change},
	})
	if err != nil {
		return "", err
	}

	a.console.awaitTopicChange(v.ctx, t.GetTopicId(), func(t *metav1.Topic) bool {
		cfg := t.GetConfig()
		return cfg.GetRetentionMs() == resp.GetRetention().GetRetentionMs() &&
			cfg.GetRetentionBytes() == resp.GetRetention().GetRetentionBytes() &&
			slices.EqualFunc(cfg.GetSettings(), resp.GetSettings(),
				func(a *metav1.TopicSetting, b *multiraftv1.TopicSetting) bool {
					return a.GetName() == b.GetName() && a.GetValue() == b.GetValue()
				})
	})
	return pageURL("/settings", "name", t.GetName(), "done", "setting-changed", "setting", change.GetName()), nil
}
