package kafka

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/topicdefaults"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/settings"
)

// configHandler describes and alters the configs of topics and brokers.
type configHandler struct {
	broker      *broker.Direct
	auth        *authorizer
	catalog     *catalog
	autoCreates bool
}

func (h *configHandler) describeConfigs(ctx context.Context, req *kmsg.DescribeConfigsRequest) kmsg.Response {
	resp := kmsg.NewPtrDescribeConfigsResponse()
	for _, r := range req.Resources {
		got := kmsg.NewDescribeConfigsResponseResource()
		got.ResourceType, got.ResourceName = r.ResourceType, r.ResourceName
		var all []kmsg.DescribeConfigsResponseResourceConfig
		err := h.auth.mayConfigure(ctx, req, r.ResourceType, r.ResourceName)
		if err == nil {
			all, err = h.configsOf(r.ResourceType, r.ResourceName)
		}
		got.ErrorCode, got.ErrorMessage = describeProblem(err)
		for _, d := range all {
			if len(r.ConfigNames) > 0 && !slices.Contains(r.ConfigNames, d.Name) {
				continue
			}
			if !req.IncludeSynonyms {
				d.ConfigSynonyms = nil
			}
			if !req.IncludeDocumentation {
				d.Documentation = nil
			}
			got.Configs = append(got.Configs, d)
		}
		resp.Resources = append(resp.Resources, got)
	}
	return resp
}

func (h *configHandler) configsOf(kind kmsg.ConfigResourceType, name string) (all []kmsg.DescribeConfigsResponseResourceConfig, err error) {
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		t, err := h.broker.Topic(name)
		if err != nil {
			return nil, err
		}
		for i := range settings.All {
			all = append(all, describeSetting(&settings.All[i], h.catalog.settingsOf(t)))
		}
		return all, nil
	case kmsg.ConfigResourceTypeBroker:
		if name == "" { // what was set for all nodes at once, and nothing can be
			return nil, nil
		}
		return h.nodeConfigs(), h.isHere(name)
	}
	return nil, noResource(kind)
}

func noResource(kind kmsg.ConfigResourceType) error {
	return &problem{kerr.InvalidRequest.Code, fmt.Sprintf("config resource type %d (%v) is not supported: use a topic or a broker", kind, kind)}
}

// isHere says whether a node is this one: of its settings no other one knows.
func (h *configHandler) isHere(name string) error {
	if id, err := strconv.ParseUint(name, 10, 32); err != nil || id != h.broker.Node() {
		return &problem{kerr.InvalidRequest.Code, fmt.Sprintf("broker %d cannot describe the configuration of broker %.40q: send the request to the broker that you want to describe", h.broker.Node(), name)}
	}
	return nil
}

// nodeConfigs are settings of Kafka's brokers that tools look for, with what they would say of this node.
func (h *configHandler) nodeConfigs() (all []kmsg.DescribeConfigsResponseResourceConfig) {
	add := func(name, value string, kind kmsg.ConfigType, source kmsg.ConfigSource, why string) {
		d := kmsg.NewDescribeConfigsResponseResourceConfig()
		d.Name, d.Value, d.ReadOnly, d.ConfigType, d.Source, d.IsDefault = name, &value, true, kind, source, source == kmsg.ConfigSourceDefaultConfig
		d.Documentation = &why
		d.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{{Name: name, Value: &value, Source: source}}
		all = append(all, d)
	}
	node := strconv.FormatUint(h.broker.Node(), 10)
	add("node.id", node, kmsg.ConfigTypeInt, kmsg.ConfigSourceStaticBrokerConfig, "The ID of this broker (--node-id).")
	add("broker.id", node, kmsg.ConfigTypeInt, kmsg.ConfigSourceStaticBrokerConfig, "The ID of this broker (--node-id).")
	add("auto.create.topics.enable", strconv.FormatBool(h.autoCreates), kmsg.ConfigTypeBoolean, kmsg.ConfigSourceStaticBrokerConfig, "Whether topics are created on first use (--kafka-auto-create).")
	add("delete.topic.enable", "true", kmsg.ConfigTypeBoolean, kmsg.ConfigSourceDefaultConfig, "Whether topics can be deleted. Always true.")
	add("num.partitions", strconv.Itoa(topicdefaults.Partitions), kmsg.ConfigTypeInt, kmsg.ConfigSourceDefaultConfig, "The default number of partitions of a new topic.")
	add("default.replication.factor", strconv.Itoa(int(h.catalog.replicasByDefault())), kmsg.ConfigTypeInt, kmsg.ConfigSourceDefaultConfig, "The default replication factor of a new topic.")
	t := settings.Topic{Replicas: int(h.catalog.replicasByDefault()), BytesMax: h.broker.RecordBytesMax()}
	for i := range settings.All {
		if s := &settings.All[i]; s.Node != "" {
			add(s.Node, s.Default(t), kmsg.ConfigType(s.Kind), kmsg.ConfigSourceDefaultConfig, s.Means)
		}
	}
	return all
}

// describeSetting is a setting as DescribeConfigs shows it. What is set comes first among its synonyms, and then what would hold
// without it.
func describeSetting(s *settings.Setting, t settings.Topic) kmsg.DescribeConfigsResponseResourceConfig {
	value, set := s.Of(t)
	d := kmsg.NewDescribeConfigsResponseResourceConfig()
	d.Name, d.Value, d.IsDefault, d.Source = s.Name, &value, !set, kmsg.ConfigSourceDefaultConfig
	d.ReadOnly, d.ConfigType, d.Documentation = s.Standing == settings.Refused, kmsg.ConfigType(s.Kind), &s.Means
	if set {
		d.Source = kmsg.ConfigSourceDynamicTopicConfig
		d.ConfigSynonyms = append(d.ConfigSynonyms, kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{Name: s.Name, Value: &value, Source: d.Source})
	}
	if s.Node != "" {
		d.ConfigSynonyms = append(d.ConfigSynonyms, kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{
			Name: s.Node, Value: kmsg.StringPtr(s.Default(t)), Source: kmsg.ConfigSourceDefaultConfig})
	}
	return d
}

// createdWith are all settings of a new topic, as its creator is told: Java's client can't do without.
func createdWith(t settings.Topic) (all []kmsg.CreateTopicsResponseTopicConfig) {
	for i := range settings.All {
		d := describeSetting(&settings.All[i], t)
		c := kmsg.NewCreateTopicsResponseTopicConfig()
		c.Name, c.Value, c.ReadOnly, c.Source = d.Name, d.Value, d.ReadOnly, int8(d.Source)
		all = append(all, c)
	}
	return all
}
