package kafka

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

// judge returns a topic as it would be with other settings, or why it can't.
func judge(t settings.Topic, changes []*metav1.TopicSetting) (settings.Topic, error) {
	config, err := settings.Apply(t, changes)
	if err != nil {
		return t, badSetting("%v", err)
	}
	t.Config = config
	return t, nil
}

func badSetting(format string, args ...any) error {
	return &problem{kerr.InvalidConfig.Code, fmt.Sprintf(format, args...)}
}

// setting is one that a client sets. Kafka takes values with space around them.
func setting(name, value string) *metav1.TopicSetting {
	value = strings.TrimSpace(value)
	return &metav1.TopicSetting{Name: name, Value: &value}
}

// alterConfigs sets what it names, and takes back whatever else is set.
func (h *configHandler) alterConfigs(ctx context.Context, req *kmsg.AlterConfigsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, topicTimeoutMax)
	defer cancel()
	resp := kmsg.NewPtrAlterConfigsResponse()
	for i, r := range req.Resources {
		twice := slices.ContainsFunc(req.Resources[:i], func(o kmsg.AlterConfigsRequestResource) bool {
			return o.ResourceType == r.ResourceType && o.ResourceName == r.ResourceName
		})
		got := kmsg.NewAlterConfigsResponseResource()
		got.ResourceType, got.ResourceName = r.ResourceType, r.ResourceName
		got.ErrorCode, got.ErrorMessage = describeProblem(h.alter(ctx, req, alteration{r.ResourceType, r.ResourceName, twice, req.ValidateOnly, replacing(r.Configs)}))
		resp.Resources = append(resp.Resources, got)
	}
	return resp
}

func (h *configHandler) incrementalAlterConfigs(ctx context.Context, req *kmsg.IncrementalAlterConfigsRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, topicTimeoutMax)
	defer cancel()
	resp := kmsg.NewPtrIncrementalAlterConfigsResponse()
	for i, r := range req.Resources {
		twice := slices.ContainsFunc(req.Resources[:i], func(o kmsg.IncrementalAlterConfigsRequestResource) bool {
			return o.ResourceType == r.ResourceType && o.ResourceName == r.ResourceName
		})
		got := kmsg.NewIncrementalAlterConfigsResponseResource()
		got.ResourceType, got.ResourceName = r.ResourceType, r.ResourceName
		got.ErrorCode, got.ErrorMessage = describeProblem(h.alter(ctx, req, alteration{r.ResourceType, r.ResourceName, twice, req.ValidateOnly, changing(r.Configs)}))
		resp.Resources = append(resp.Resources, got)
	}
	return resp
}

// alteration is what is to become of the settings of one resource.
type alteration struct {
	kind         kmsg.ConfigResourceType
	name         string
	twice        bool // the request has named it before
	validateOnly bool
	changes      func(settings.Topic) ([]*metav1.TopicSetting, error)
}

func (h *configHandler) alter(ctx context.Context, req kmsg.Request, a alteration) error {
	if err := h.auth.mayConfigure(ctx, req, a.kind, a.name); err != nil {
		return err
	}
	if a.twice {
		return &problem{kerr.InvalidRequest.Code, "the request lists the same topic or broker more than once"}
	}
	switch a.kind {
	case kmsg.ConfigResourceTypeTopic:
		return h.alterTopic(ctx, a)
	case kmsg.ConfigResourceTypeBroker:
		return h.alterNode(a)
	}
	return noResource(a.kind)
}

func (h *configHandler) alterTopic(ctx context.Context, a alteration) error {
	t, err := h.broker.Topic(a.name)
	if err != nil {
		return err
	}
	changes, err := a.changes(h.catalog.settingsOf(t))
	if err == nil {
		_, err = judge(h.catalog.settingsOf(t), changes)
	}
	if err != nil || a.validateOnly || len(changes) == 0 {
		return err
	}
	if err = h.broker.AlterTopic(ctx, t, changes); reason.Of(err) == reason.InvalidArgument {
		return badSetting("%v", err)
	}
	return adminProblem(err)
}

// alterNode lets tools take back what can't be set, as they do after a reassignment.
func (h *configHandler) alterNode(a alteration) error {
	if a.name != "" {
		if err := h.isHere(a.name); err != nil {
			return err
		}
	}
	changes, err := a.changes(settings.Topic{})
	for _, s := range changes {
		if err == nil && s.Value != nil {
			err = badSetting("broker setting %s cannot be changed at run time: use the flags in docs/configuration.md and restart the node", s.GetName())
		}
	}
	return err
}

// replacing makes changes of a list of all that is to be set.
func replacing(list []kmsg.AlterConfigsRequestResourceConfig) func(settings.Topic) ([]*metav1.TopicSetting, error) {
	return func(t settings.Topic) (changes []*metav1.TopicSetting, err error) {
		for _, s := range list {
			if s.Value == nil {
				return nil, badSetting("setting %s has no value", s.Name)
			}
			changes = append(changes, setting(s.Name, *s.Value))
		}
		for i := range settings.All {
			s := &settings.All[i]
			named := slices.ContainsFunc(list, func(o kmsg.AlterConfigsRequestResourceConfig) bool { return o.Name == s.Name })
			if _, set := s.Of(t); set && !named {
				changes = append(changes, &metav1.TopicSetting{Name: s.Name})
			}
		}
		return changes, nil
	}
}

// changing makes changes of operations.
func changing(list []kmsg.IncrementalAlterConfigsRequestResourceConfig) func(settings.Topic) ([]*metav1.TopicSetting, error) {
	return func(t settings.Topic) (changes []*metav1.TopicSetting, err error) {
		for _, o := range list {
			s, err := changed(t, o)
			if err != nil {
				return nil, err
			}
			changes = append(changes, s)
		}
		return changes, nil
	}
}

func changed(t settings.Topic, o kmsg.IncrementalAlterConfigsRequestResourceConfig) (*metav1.TopicSetting, error) {
	switch {
	case o.Op == kmsg.IncrementalAlterConfigOpDelete:
		return &metav1.TopicSetting{Name: o.Name}, nil
	case o.Value == nil:
		return nil, badSetting("setting %s has no value", o.Name)
	case o.Op == kmsg.IncrementalAlterConfigOpSet:
		return setting(o.Name, *o.Value), nil
	case o.Op != kmsg.IncrementalAlterConfigOpAppend && o.Op != kmsg.IncrementalAlterConfigOpSubtract:
		return nil, &problem{kerr.InvalidRequest.Code, fmt.Sprintf("unknown config operation %d", o.Op)}
	}
	s, ok := settings.Find(o.Name)
	if !ok || s.Kind != settings.List {
		return nil, badSetting("cannot append to or subtract from %s: the setting is not a list", o.Name)
	}
	value, _ := s.Of(t)
	items := slices.DeleteFunc(strings.Split(value, ","), func(v string) bool { return v == "" })
	for _, v := range strings.Split(*o.Value, ",") {
		v = strings.TrimSpace(v)
		items = slices.DeleteFunc(items, func(have string) bool { return have == v })
		if o.Op == kmsg.IncrementalAlterConfigOpAppend {
			items = append(items, v)
		}
	}
	return setting(o.Name, strings.Join(items, ",")), nil
}
