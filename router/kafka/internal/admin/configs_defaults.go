package admin

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

type (
	describedConfig = kmsg.DescribeConfigsResponseResourceConfig
	configSynonym   = kmsg.DescribeConfigsResponseResourceConfigConfigSynonym
)

func clusterDefaultSynonym(name, value string) configSynonym {
	return configSynonym{Name: name, Value: &value, Source: kmsg.ConfigSourceDynamicDefaultBrokerConfig}
}

// withClusterDefaults puts the cluster-wide defaults in place of the built-in values in configs.
func (h *ConfigHandler) withClusterDefaults(configs []describedConfig) []describedConfig {
	defaults := settings.DefaultsOf(h.broker.Table().Meta)
	for i := range configs {
		d := &configs[i]
		d.ReadOnly = !slices.Contains(settings.ClusterDefaultNames, d.Name)

		if value, set := defaults[d.Name]; set {
			d.Value = &value
			d.Source = kmsg.ConfigSourceDynamicDefaultBrokerConfig
			d.IsDefault = false
			d.ConfigSynonyms = slices.Insert(d.ConfigSynonyms, 0, clusterDefaultSynonym(d.Name, value))
		}
	}
	return configs
}

// clusterDefaultConfigs returns the cluster-wide defaults that are set.
func (h *ConfigHandler) clusterDefaultConfigs() (set []describedConfig) {
	for _, d := range h.withClusterDefaults(h.brokerConfigs()) {
		if d.Source == kmsg.ConfigSourceDynamicDefaultBrokerConfig {
			d.ConfigSynonyms = d.ConfigSynonyms[:1]
			set = append(set, d)
		}
	}
	return set
}

// alterBrokerConfigs changes the cluster-wide defaults if the broker name is empty. No other broker
// config can be set. Deleting one succeeds without effect, because Kafka's tools delete the throttle
// configs after a reassignment.
func (h *ConfigHandler) alterBrokerConfigs(ctx context.Context, u configUpdate) error {
	if u.name != "" {
		if err := h.checkIsLocalBroker(u.name); err != nil {
			return err
		}
	}

	changes, err := u.defaultChanges()
	if err != nil || len(changes) == 0 {
		return err
	}

	err = h.broker.AlterClusterDefaults(ctx, changes, u.validateOnly)
	switch reason.FromError(err) {
	case reason.InvalidArgument, reason.NotEnoughNodes:
		return invalidConfigError("%v", err)
	}
	return mapAdminError(err)
}

// defaultChanges converts the operations on a broker resource to changes of cluster-wide defaults.
func (u *configUpdate) defaultChanges() (changes []*metav1.TopicSetting, err error) {
	for _, o := range u.ops {
		nameErr := settings.CheckDefaultName(o.Name)
		switch {
		case o.Op == kmsg.IncrementalAlterConfigOpDelete:
			if nameErr == nil && u.name == "" {
				changes = append(changes, &metav1.TopicSetting{Name: o.Name})
			}
		case nameErr != nil:
			return nil, invalidConfigError("%v; for other broker settings, see docs/coming-from-kafka.md", nameErr)
		case u.name != "":
			return nil, invalidConfigError("%s cannot be set for one broker: set it for the whole cluster, "+
				"with kafka-configs.sh --entity-default or mrctl cluster defaults", o.Name)
		case o.Op != kmsg.IncrementalAlterConfigOpSet:
			return nil, invalidConfigError("cannot append to or subtract from %s: the setting is not a list", o.Name)
		default:
			changes = append(changes, &metav1.TopicSetting{Name: o.Name, Value: o.Value})
		}
	}

	if !u.resetOmittedConfigs || u.name != "" {
		return changes, nil
	}

	for _, name := range settings.ClusterDefaultNames {
		if !slices.ContainsFunc(u.ops, func(o configOp) bool { return o.Name == name }) {
			changes = append(changes, &metav1.TopicSetting{Name: name})
		}
	}
	return changes, nil
}
