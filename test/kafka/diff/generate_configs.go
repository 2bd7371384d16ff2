package main

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const maxInt64Text = "9223372036854775807"

// topicSetting lists test values for one topic setting.
type topicSetting struct {
	name string
	// validValues holds values that both clusters should store.
	validValues []string
	// edgeCaseValues holds boundary values, invalid values, and valid Kafka values that multiraftd
	// cannot honor.
	edgeCaseValues []string
}

var topicSettings = []topicSetting{
	{"cleanup.policy", []string{"delete", "compact", "delete,compact", "compact,delete"},
		[]string{"", "compact,", "none", "DELETE"}},
	{"compression.gzip.level", []string{"1", "9", "-1"}, []string{"0", "10"}},
	{"compression.lz4.level", []string{"1", "17"}, []string{"0", "18"}},
	{"compression.type", []string{"producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"},
		[]string{"none", "GZIP", ""}},
	{"compression.zstd.level", []string{"1", "22", "-131072"}, []string{"23", "-131073"}},
	{"delete.retention.ms", []string{"0", "1000"}, []string{"-1"}},
	{"file.delete.delay.ms", []string{"0", "1000"}, []string{"-1"}},
	{"flush.messages", []string{"1", maxInt64Text}, []string{"0"}},
	{"flush.ms", []string{"0", maxInt64Text}, []string{"-1"}},
	{"follower.replication.throttled.replicas", []string{""}, []string{"*", "0:1,1:2", "x"}},
	{"index.interval.bytes", []string{"0", "8192"}, []string{"-1", "2147483648"}},
	{"leader.replication.throttled.replicas", []string{""}, []string{"*", "0:1", "0"}},
	{"local.retention.bytes", []string{"-2"}, []string{"-1", "1000", "-3"}},
	{"local.retention.ms", []string{"-2"}, []string{"1000", "-3"}},
	{"max.compaction.lag.ms", []string{"999", "1000", maxInt64Text}, []string{"0"}},
	{"max.message.bytes", []string{"1000", "4194304", "2147483647"}, []string{"0", "-1", "2147483648"}},
	{"message.timestamp.after.max.ms", []string{"0", "3600000", maxInt64Text}, []string{"-1"}},
	{"message.timestamp.before.max.ms", []string{"0", "3600000", maxInt64Text}, []string{"-1"}},
	{"message.timestamp.type", []string{"CreateTime", "LogAppendTime"}, []string{"logappendtime", "NoTimestampType"}},
	{"min.cleanable.dirty.ratio", []string{"0.0", "0.5", "1.0", "1.0E-4"}, []string{"1.1", "-0.1", "half"}},
	{"min.compaction.lag.ms", []string{"0", "1000"}, []string{"-1"}},
	{"min.insync.replicas", []string{"1"}, []string{"2", "3", "0"}},
	{"preallocate", []string{"false"}, []string{"true", "TRUE", "yes"}},
	{"remote.log.copy.disable", []string{"false", "true"}, []string{"1"}},
	{"remote.log.delete.on.disable", []string{"false", "true"}, []string{""}},
	{"remote.storage.enable", []string{"false"}, []string{"true"}},
	{"retention.bytes", []string{"-1", "1000000", maxInt64Text}, []string{"0", "1", "-2"}},
	{"retention.ms", []string{"-1", "3600000", maxInt64Text},
		[]string{"0", "1", "-2", " 1000 ", "+1000", "1.5", "1e3", "", "9223372036854775808"}},
	{"segment.bytes", []string{"1048576", "2147483647"}, []string{"1048575", "2147483648"}},
	{"segment.index.bytes", []string{"1024", "10485760"}, []string{"4", "3"}},
	{"segment.jitter.ms", []string{"0", "1000"}, []string{"-1"}},
	{"segment.ms", []string{"1000", maxInt64Text}, []string{"1", "0"}},
	{"unclean.leader.election.enable", []string{"false"}, []string{"true"}},
	{"no.such.setting", nil, []string{"1"}},
}

// dataTopicSettings lists the settings that random requests may apply to topics that hold records.
// None of these values makes a cluster delete records or reject a small batch.
var dataTopicSettings = []topicSetting{
	{name: "max.message.bytes", validValues: []string{"200", "500"}},
	{name: "compression.type", validValues: []string{"producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"}},
	{name: "message.timestamp.type", validValues: []string{"CreateTime", "LogAppendTime"}},
}

// settingValue is a setting in a request. The value may be null.
type settingValue struct {
	name  string
	value *string
}

// pickSettings returns random topic settings. It uses boundary and invalid values
// (topicSetting.edgeCaseValues) only if validateOnly is set. Otherwise one cluster might store a
// value that the other rejects, and the clusters would diverge.
func pickSettings(s *script, validateOnly bool) []settingValue {
	return randomDistinctList(s, func() settingValue {
		setting := pick(s, topicSettings[:len(topicSettings)-1]...)
		chosen := settingValue{setting.name, new(pick(s, setting.validValues...))}
		if validateOnly && chance(s, 30) {
			chosen.value = new(pick(s, setting.edgeCaseValues...))
		}

		return pickUsualOrUnusual(s, chosen, settingValue{"no.such.setting", new("1")},
			settingValue{"retention.ms", new("soon")}, settingValue{"retention.ms", nil}, settingValue{
				"retention.ms", new("7200000"),
			})
	}, func(v settingValue) string { return v.name })
}

func setConfigRequest(topic, name, value string) *kmsg.IncrementalAlterConfigsRequest {
	return &kmsg.IncrementalAlterConfigsRequest{
		Version: 1,
		Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeTopic,
			ResourceName: topic,
			Configs:      []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
		}},
	}
}

// describeConfigsRequest returns a request for the named settings of a topic, or for all of them.
func describeConfigsRequest(version int16, topic string, names ...string) *kmsg.DescribeConfigsRequest {
	return &kmsg.DescribeConfigsRequest{Version: version, Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: names}}}
}

// configResource names a topic, a broker or another resource that has settings.
type configResource struct {
	kind kmsg.ConfigResourceType
	name string
}

// ensureSettingsTestTopic returns the name of the script's topic for configuration requests, and
// creates the topic if needed. The topic never has records, so any settings are safe on it.
func ensureSettingsTestTopic(s *script) string {
	if s.topics.liveByName[s.name("c")] == nil {
		s.topics.create("c", 1)
	}
	return s.name("c")
}

// pickResources returns random config resources for a request to s.primaryBroker. Unless anyKind is
// set, all of them are topics.
func pickResources(s *script, anyKind bool) []configResource {
	existing := ensureSettingsTestTopic(s)
	return randomDistinctList(s, func() configResource {
		if anyKind && chance(s, 25) {
			return pick(s, configResource{kmsg.ConfigResourceTypeBroker, fmt.Sprint(s.primaryBroker)},
				configResource{kmsg.ConfigResourceTypeBroker, fmt.Sprint(s.secondaryBroker)},
				configResource{kmsg.ConfigResourceTypeBroker, ""}, configResource{kmsg.ConfigResourceTypeBroker, "x"},
				configResource{kmsg.ConfigResourceTypeGroupConfig, s.name("group")}, configResource{
					kmsg.ConfigResourceTypeClientMetrics, s.name("metrics"),
				})
		}

		return configResource{
			kmsg.ConfigResourceTypeTopic,
			pickUsualOrUnusual(s, existing, s.name("missing"), s.name("bad name"), ""),
		}
	}, func(r configResource) configResource { return r })
}

func sendRandomDescribeConfigs(s *script, version int16) {
	req := &kmsg.DescribeConfigsRequest{
		Version:              version,
		IncludeSynonyms:      chance(s, 50),
		IncludeDocumentation: chance(s, 30),
	}

	// For version 0, request only topic settings. Kafka no longer supports version 0, so the test
	// sends it a newer version and converts the response. That conversion is exact only for topics.
	for _, r := range pickResources(s, version > 0) {
		resource := kmsg.DescribeConfigsRequestResource{ResourceType: r.kind, ResourceName: r.name}
		if chance(s, 70) {
			resource.ConfigNames = randomList(s, func() string {
				if r.kind == kmsg.ConfigResourceTypeBroker {
					return pick(s, "node.id", "num.partitions", "default.replication.factor", "message.max.bytes",
						"auto.create.topics.enable", "no.such.setting")
				}
				return pick(s, topicSettings...).name
			})
		}
		req.Resources = append(req.Resources, resource)
	}

	s.send(route{broker: s.primaryBroker, role: "any broker"}, req)
}

// pickSettingsFor returns settings that suit the kind of resource.
func pickSettingsFor(s *script, r configResource, validateOnly bool) []settingValue {
	switch r.kind {
	case kmsg.ConfigResourceTypeBroker:
		return []settingValue{{"log.retention.ms", new("3600000")}}
	case kmsg.ConfigResourceTypeGroupConfig:
		return []settingValue{{"consumer.session.timeout.ms", new("50000")}}
	case kmsg.ConfigResourceTypeClientMetrics:
		return []settingValue{{"interval.ms", new("60000")}}
	}
	return pickSettings(s, validateOnly)
}

func sendRandomAlterConfigs(s *script, version int16) {
	req := &kmsg.AlterConfigsRequest{Version: version, ValidateOnly: chance(s, 50)}
	for _, r := range pickResources(s, req.ValidateOnly) {
		resource := kmsg.AlterConfigsRequestResource{ResourceType: r.kind, ResourceName: r.name}
		for _, c := range pickSettingsFor(s, r, req.ValidateOnly) {
			resource.Configs = append(resource.Configs, kmsg.AlterConfigsRequestResourceConfig{
				Name:  c.name,
				Value: c.value,
			})
		}
		req.Resources = append(req.Resources, resource)
	}

	s.send(route{broker: s.primaryBroker, role: "any broker"}, req)
	s.send(s.routeToAnyBroker(), describeConfigsRequest(latestVersion(s, kmsg.DescribeConfigs), s.name("c")))
}

// disableSegmentRolling raises a topic's segment.ms, so that Kafka keeps all records in one segment
// even if their timestamps jump from baseTimestamp to the current time. Kafka ends a fetch at a
// segment boundary, so a second segment would make its responses differ from multiraftd's.
func disableSegmentRolling(s *script, topic string) {
	s.must(callExpectingSuccess(s.client, s.primaryBroker, setConfigRequest(topic, "segment.ms", maxInt64Text)))
}

func sendRandomIncrementalAlterConfigs(s *script, version int16) {
	if name := s.name(pick(s, "a", "b")); s.topics.liveByName[name] != nil && chance(s, 60) {
		setting := pick(s, dataTopicSettings...)
		req := setConfigRequest(name, setting.name, pick(s, setting.validValues...))
		if setting.name == "message.timestamp.type" {
			disableSegmentRolling(s, name)
		}

		req.Version = version
		s.topics.brokerRewritesBatches = s.topics.brokerRewritesBatches || setting.name != "max.message.bytes"
		s.send(s.routeToAnyBroker(), req)
		return
	}

	req := &kmsg.IncrementalAlterConfigsRequest{Version: version, ValidateOnly: chance(s, 50)}
	for _, r := range pickResources(s, req.ValidateOnly) {
		resource := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: r.kind, ResourceName: r.name}
		for _, c := range pickSettingsFor(s, r, req.ValidateOnly) {
			op := pick(s, kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpSet,
				kmsg.IncrementalAlterConfigOpDelete)
			if req.ValidateOnly {
				op = pickUsualOrUnusual(s, op, kmsg.IncrementalAlterConfigOpAppend,
					kmsg.IncrementalAlterConfigOpSubtract)
			}

			resource.Configs = append(resource.Configs, kmsg.IncrementalAlterConfigsRequestResourceConfig{
				Name:  c.name,
				Op:    op,
				Value: c.value,
			})
		}
		req.Resources = append(req.Resources, resource)
	}

	s.send(route{broker: s.primaryBroker, role: "any broker"}, req)
	s.send(s.routeToAnyBroker(), describeConfigsRequest(latestVersion(s, kmsg.DescribeConfigs), s.name("c")))
}

func sendRandomListConfigResources(s *script, version int16) {
	ensureSettingsTestTopic(s)
	kinds := []kmsg.ConfigResourceType{kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeBroker}
	if chance(s, 40) {
		kinds = slices.Concat(kinds, []kmsg.ConfigResourceType{
			kmsg.ConfigResourceTypeBrokerLogger,
			kmsg.ConfigResourceTypeClientMetrics,
			kmsg.ConfigResourceTypeGroupConfig,
			kmsg.ConfigResourceTypeUnknown,
		})
	}

	s.send(s.routeToAnyBroker(), &kmsg.ListConfigResourcesRequest{
		Version:       version,
		ResourceTypes: randomList(s, func() int8 { return int8(pick(s, kinds...)) }),
	})
}
