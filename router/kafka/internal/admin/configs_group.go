package admin

import (
	"context"
	"slices"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

func checkConfigGroupName(name string) error {
	if metadata.ValidateShareGroupName(name) != nil || !utf8.ValidString(name) {
		return invalidConfigRequestError("a group name must have 1 to %d bytes of UTF-8",
			metadata.ShareGroupNameBytesMax)
	}
	return nil
}

// groupConfigs returns the configs of a share group. As in Kafka, an unknown group has the
// defaults.
func (h *ConfigHandler) groupConfigs(name string) (all []kmsg.DescribeConfigsResponseResourceConfig, err error) {
	if err := checkConfigGroupName(name); err != nil {
		return nil, err
	}

	var values map[string]string
	if g, ok := h.broker.Table().Meta.ShareGroup(name); ok {
		values = g.GetSettings()
	}

	for _, key := range share.ConfigKeys {
		d := kmsg.DescribeConfigsResponseResourceConfig{
			Name:          key.Name,
			Value:         &key.Default,
			IsDefault:     true,
			Source:        kmsg.ConfigSourceDefaultConfig,
			ConfigType:    kmsg.ConfigType(key.Type),
			Documentation: &key.Doc,
		}

		if value, isSet := values[key.Name]; isSet {
			d.Value = &value
			d.IsDefault = false
			d.Source = kmsg.ConfigSourceGroupConfig
			d.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{
				{Name: key.Name, Value: &value, Source: d.Source},
			}
		}
		all = append(all, d)
	}
	return all, nil
}

// alterGroupConfigs changes the configs of a share group, which need not exist yet. AlterQueue
// checks the additional permissions for a dead-letter topic.
func (h *ConfigHandler) alterGroupConfigs(ctx context.Context, u configUpdate) error {
	req, err := u.queueChanges()
	if err != nil {
		return err
	}

	_, err = h.broker.QueueAdmin().AlterQueue(ctx, req)
	switch reason.FromError(err) {
	case reason.UnknownQueue:
		return nil // the request only removes configs, and the group has none
	case reason.InvalidArgument:
		return invalidConfigError("%v", err)
	case reason.NotAllowed: // the caller has already passed the check on the group
		return handler.NewError(kerr.TopicAuthorizationFailed.Code, err.Error())
	}
	return mapAdminError(err)
}

// queueChanges converts the operations of u to a request that changes a share group.
func (u *configUpdate) queueChanges() (*multiraftv1.AlterQueueRequest, error) {
	if err := checkConfigGroupName(u.name); err != nil {
		return nil, err
	}

	req := &multiraftv1.AlterQueueRequest{Group: u.name, Settings: map[string]string{}, ValidateOnly: u.validateOnly}
	for _, o := range u.ops {
		if err := share.CheckConfigName(o.Name); err != nil {
			return nil, invalidConfigError("%v; only share groups have group configs", err)
		}

		switch o.Op {
		case kmsg.IncrementalAlterConfigOpSet:
			req.Settings[o.Name] = settings.TrimValue(handler.ValidUTF8(*o.Value))
			req.Create = true
		case kmsg.IncrementalAlterConfigOpDelete:
			req.RemoveSettings = append(req.RemoveSettings, o.Name)
		default:
			return nil, invalidConfigError("cannot append to or subtract from %s: the setting is not a list", o.Name)
		}
	}

	for _, key := range share.ConfigKeys {
		if u.resetOmittedConfigs && !slices.ContainsFunc(u.ops, func(o configOp) bool { return o.Name == key.Name }) {
			req.RemoveSettings = append(req.RemoveSettings, key.Name)
		}
	}
	return req, nil
}
