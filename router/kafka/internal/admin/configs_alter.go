package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/async"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

// applySettings validates the settings of a new topic, and returns a copy of t with them applied.
func applySettings(t settings.TopicProperties, changes []*metav1.TopicSetting) (settings.TopicProperties, error) {
	config, _, err := settings.ApplyChanges(t, changes)
	if err != nil {
		return t, invalidConfigError("%v", err)
	}
	config.Compacting = metadata.CleanupPolicyOf(config).Compact
	t.Config = config
	return t, nil
}

func invalidConfigError(format string, args ...any) error {
	return handler.NewError(kerr.InvalidConfig.Code, fmt.Sprintf(format, args...))
}

// newSetting returns a TopicSetting that sets the named config to a value. Like Kafka, it trims
// whitespace around the value.
func newSetting(name, value string) *metav1.TopicSetting {
	value = settings.TrimValue(value)
	return &metav1.TopicSetting{Name: name, Value: &value}
}

// configOp is one operation on a config. AlterConfigs requests are converted to this form too.
type configOp = kmsg.IncrementalAlterConfigsRequestResourceConfig

// configUpdate describes the requested config changes of one resource.
type configUpdate struct {
	configResource
	ops                 []configOp
	resetOmittedConfigs bool // if true, configs that are missing from ops are reset to their defaults
	validateOnly        bool
}

// AlterConfigs sets the configs in the request and resets all others to their defaults.
func (h *ConfigHandler) AlterConfigs(ctx context.Context, req *kmsg.AlterConfigsRequest) kmsg.Response {
	updates := make([]configUpdate, len(req.Resources))
	for i, r := range req.Resources {
		updates[i] = configUpdate{
			configResource:      configResource{r.ResourceType, r.ResourceName},
			resetOmittedConfigs: true,
			validateOnly:        req.ValidateOnly,
		}

		for _, c := range r.Configs {
			updates[i].ops = append(updates[i].ops, configOp{
				Name:  c.Name,
				Op:    kmsg.IncrementalAlterConfigOpSet,
				Value: c.Value,
			})
		}
	}

	resp := kmsg.NewPtrAlterConfigsResponse()
	for i, err := range h.alterResources(ctx, req, updates) {
		got := kmsg.NewAlterConfigsResponseResource()
		got.ResourceType = updates[i].resourceType
		got.ResourceName = updates[i].name
		got.ErrorCode, got.ErrorMessage = handler.CodeWithMessage(err)
		resp.Resources = append(resp.Resources, got)
	}

	return resp
}

// IncrementalAlterConfigs serves the IncrementalAlterConfigs request.
func (h *ConfigHandler) IncrementalAlterConfigs(
	ctx context.Context, req *kmsg.IncrementalAlterConfigsRequest,
) kmsg.Response {
	updates := make([]configUpdate, len(req.Resources))
	for i, r := range req.Resources {
		updates[i] = configUpdate{
			configResource: configResource{r.ResourceType, r.ResourceName},
			ops:            r.Configs,
			validateOnly:   req.ValidateOnly,
		}
	}

	resp := kmsg.NewPtrIncrementalAlterConfigsResponse()
	for i, err := range h.alterResources(ctx, req, updates) {
		got := kmsg.NewIncrementalAlterConfigsResponseResource()
		got.ResourceType = updates[i].resourceType
		got.ResourceName = updates[i].name
		got.ErrorCode, got.ErrorMessage = handler.CodeWithMessage(err)
		resp.Resources = append(resp.Resources, got)
	}

	return resp
}

// alterResources applies each update on its own, and returns their errors in the same order. As in
// Kafka, a resource that is listed more than once is not changed at all.
func (h *ConfigHandler) alterResources(ctx context.Context, req kmsg.Request, updates []configUpdate) []error {
	ctx, cancel := context.WithTimeout(ctx, adminTimeoutMax)
	defer cancel()

	mentions := map[configResource]int{}
	for _, u := range updates {
		mentions[u.configResource]++
	}

	errs := make([]error, len(updates))
	var independent []int
	for i, u := range updates {
		switch {
		case mentions[u.configResource] > 1:
			errs[i] = invalidConfigRequestError("the request lists the same topic, group or broker more than once")
		case u.resourceType == kmsg.ConfigResourceTypeBroker: // all brokers have the same settings
			errs[i] = h.alterResource(ctx, req, u)
		default:
			independent = append(independent, i)
		}
	}

	async.ForEach(ConcurrentChangesMax, len(independent), func(n int) {
		i := independent[n]
		errs[i] = h.alterResource(ctx, req, updates[i])
	})
	return errs
}

func (h *ConfigHandler) alterResource(ctx context.Context, req kmsg.Request, u configUpdate) error {
	if err := checkConfigOps(u.ops); err != nil {
		return err
	}
	if err := h.authorizer.AuthorizeConfigRequest(ctx, req, u.resourceType, u.name); err != nil {
		return err
	}

	switch u.resourceType {
	case kmsg.ConfigResourceTypeTopic:
		return h.alterTopicConfigs(ctx, u)
	case kmsg.ConfigResourceTypeGroupConfig:
		return h.alterGroupConfigs(ctx, u)
	case kmsg.ConfigResourceTypeBroker:
		return h.alterBrokerConfigs(ctx, u)
	}

	return unsupportedResourceError(u.resourceType)
}

// checkConfigOps returns INVALID_REQUEST if the operations on a resource are malformed.
func checkConfigOps(ops []configOp) error {
	seen := map[string]bool{}
	for _, o := range ops {
		switch {
		case seen[o.Name]:
			return invalidConfigRequestError("setting %.80q is specified more than once", o.Name)
		case o.Op < kmsg.IncrementalAlterConfigOpSet || o.Op > kmsg.IncrementalAlterConfigOpSubtract:
			return invalidConfigRequestError("unknown config operation %d", o.Op)
		case o.Value == nil && o.Op != kmsg.IncrementalAlterConfigOpDelete:
			return invalidConfigRequestError("setting %.80q has no value", o.Name)
		}
		seen[o.Name] = true
	}
	return nil
}

func (h *ConfigHandler) alterTopicConfigs(ctx context.Context, u configUpdate) error {
	if u.name == "" {
		return invalidConfigRequestError("the request must name a topic: cluster-wide defaults are broker settings")
	}
	if err := checkConfigTopicName(u.name); err != nil {
		return err
	}

	// Like Kafka, report an invalid value even if the topic does not exist. For a missing topic,
	// validate against default settings.
	current := h.broker.TopicProperties(nil, metadata.ReplicasMax)
	t, lookupErr := h.broker.Topic(u.name)
	if lookupErr == nil {
		current = h.metadataLookup.TopicSettings(t)
	}
	if err := handler.CheckNotOffsetsTopic(t, "alter"); err != nil {
		return err
	}

	changes, err := u.settingChanges(current)
	if err != nil {
		return err
	}
	if _, changes, err = settings.ApplyChanges(current, changes); err != nil {
		return invalidConfigError("%v", err)
	}
	if lookupErr != nil || u.validateOnly || len(changes) == 0 {
		return mapAdminError(lookupErr)
	}

	err = h.broker.AlterTopic(ctx, t, changes)
	if reason.FromError(err) == reason.InvalidArgument {
		return invalidConfigError("%v", err)
	}
	return mapAdminError(err)
}

// settingChanges converts the operations of u to changes of the settings of topic t.
func (u *configUpdate) settingChanges(t settings.TopicProperties) (changes []*metav1.TopicSetting, err error) {
	for _, o := range u.ops {
		change := &metav1.TopicSetting{Name: o.Name}
		switch o.Op {
		case kmsg.IncrementalAlterConfigOpSet:
			change.Value = o.Value
		case kmsg.IncrementalAlterConfigOpAppend, kmsg.IncrementalAlterConfigOpSubtract:
			change.Value, err = editListSetting(t, o)
			if err != nil {
				return nil, err
			}
		}
		changes = append(changes, change)
	}

	if !u.resetOmittedConfigs {
		return changes, nil
	}

	// Reset every setting that the request omits. Include those that already appear to be unset,
	// because this node's metadata may be stale.
	for _, s := range settings.KafkaTopicSettings {
		if !slices.ContainsFunc(u.ops, func(o configOp) bool { return o.Name == s.Name }) {
			changes = append(changes, &metav1.TopicSetting{Name: s.Name})
		}
	}
	return changes, nil
}

// editListSetting returns the value of a list setting after an append or a subtract operation.
func editListSetting(t settings.TopicProperties, o configOp) (*string, error) {
	s, ok := settings.FindByName(o.Name)
	if !ok || s.Type != settings.List {
		return nil, invalidConfigError("cannot append to or subtract from %.80s: the setting is not a list", o.Name)
	}
	if len(*o.Value) > metadata.SettingBytesMax {
		return nil, invalidConfigError("cannot append to or subtract from %s: the value exceeds %d bytes",
			o.Name, metadata.SettingBytesMax)
	}

	value, _ := s.EffectiveValue(t)
	items := slices.DeleteFunc(settings.SplitList(value), func(item string) bool { return item == "" })
	for _, item := range settings.SplitList(*o.Value) {
		if o.Op == kmsg.IncrementalAlterConfigOpSubtract {
			items = slices.DeleteFunc(items, func(have string) bool { return have == item })
		} else if item != "" && !slices.Contains(items, item) {
			items = append(items, item)
		}
	}

	return new(strings.Join(items, ",")), nil
}
