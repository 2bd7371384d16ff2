package mirror

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/settings"
)

const (
	offsetRetentionSetting = "offsets.retention.minutes"
	autoCreateSetting      = "auto.create.topics.enable"
)

// checkCluster reports the differences that belong to no single topic: broker settings, disk space,
// and topics that the source hides from the user. topics holds the selected topics.
func (c *checker) checkCluster(ctx context.Context, topics []*sourceTopic) {
	broker, err := c.source.anyBroker(ctx, topics)
	if err != nil {
		c.result.addError("cluster", err)
		return
	}

	defaults, err := c.local.ClusterDefaults(ctx)
	if err != nil {
		c.result.addError("cluster", err)
		return
	}

	if described, err := c.source.describeBroker(ctx, broker); err != nil {
		c.result.addNote("broker settings", "not checked: "+err.Error(), "at the source, allow the user to "+
			"DescribeConfigs on the cluster, or compare "+offsetRetentionSetting+" and "+autoCreateSetting+" by hand")
	} else {
		c.result.merge(reviewBrokerSettings(described, defaults))
	}

	c.checkDiskSpace(ctx, topics)
	if err := c.checkHiddenTopics(ctx, broker); err != nil {
		c.result.addNote("hidden topics", "not checked: "+err.Error(),
			"make sure that the user may Describe all topics at the source")
	}
}

// anyBroker returns the ID of a running broker.
func (s *sourceCluster) anyBroker(ctx context.Context, topics []*sourceTopic) (int32, error) {
	for _, t := range topics {
		if i := slices.IndexFunc(t.leaders, func(l leader) bool { return l.broker >= 0 }); i >= 0 {
			return t.leaders[i].broker, nil
		}
	}

	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{}
	resp, err := req.RequestWith(ctx, s.client)
	if err != nil {
		return 0, fmt.Errorf("list the source's brokers: %w", err)
	}
	if len(resp.Brokers) == 0 {
		return 0, errors.New("list the source's brokers: the response lists none")
	}
	return resp.Brokers[0].NodeID, nil
}

func (s *sourceCluster) describeBroker(ctx context.Context, broker int32) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		ResourceName: strconv.Itoa(int(broker)),
		ConfigNames:  []string{offsetRetentionSetting, autoCreateSetting},
	}}

	resp, err := req.RequestWith(ctx, s.client.Broker(int(broker)))
	if err == nil && len(resp.Resources) != 1 {
		err = fmt.Errorf("the response describes %d brokers", len(resp.Resources))
	}
	if err == nil {
		err = kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	}
	if err != nil {
		return nil, fmt.Errorf("read the settings of broker %d: %w", broker, err)
	}

	values := map[string]string{}
	for _, d := range resp.Resources[0].Configs {
		if d.Value != nil {
			values[d.Name] = *d.Value
		}
	}
	return values, nil
}

func reviewBrokerSettings(values map[string]string, local settings.ClusterDefaults) (f Findings) {
	const subject = "broker settings"
	offsetRetentionMinutes := local.OffsetRetentionMinutes()

	switch minutes, err := strconv.ParseInt(values[offsetRetentionSetting], 10, 64); {
	case err != nil:
		f.addNote(subject, "the source does not report "+offsetRetentionSetting,
			fmt.Sprintf("make sure that no consumer group stays stopped for more than %d minutes",
				offsetRetentionMinutes))
	case minutes > offsetRetentionMinutes:
		f.addNote(subject,
			fmt.Sprintf("%s=%d, but this cluster deletes the offsets of a stopped consumer group after %d minutes",
				offsetRetentionSetting, minutes, offsetRetentionMinutes),
			fmt.Sprintf("run mrctl cluster defaults %s=%d", offsetRetentionSetting, minutes))
	}

	if values[autoCreateSetting] == "false" {
		f.addNote(subject, autoCreateSetting+"=false, but by default this cluster creates a topic on its first use",
			"start all nodes with --kafka-auto-create=false, unless they already have that flag")
	}
	return f
}

// checkHiddenTopics looks up names that the source has not listed. Kafka checks the permission
// before the existence, so the error code shows whether it would hide a topic of that name.
func (c *checker) checkHiddenTopics(ctx context.Context, broker int32) error {
	resources, err := c.source.listACLs(ctx)
	if errors.Is(err, kerr.SecurityDisabled) || errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return nil // nothing is hidden, or checkACLs warns
	}
	if err != nil {
		return err
	}

	// No ACL names this topic, so only a permission for all topics covers it.
	unnamed := rand.Text()
	patterns := map[string]string{unnamed: acl.AnyName}
	for _, r := range resources {
		switch name := r.ResourceName; {
		case r.ResourceType != kmsg.ACLResourceTypeTopic, name == acl.AnyName:
		case r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed:
			patterns[name+unnamed] = name + "*"
		case c.meta.topics[name] == nil && !isInternalTopicName(name):
			patterns[name] = name
		}
	}

	denied, err := c.source.findDeniedTopics(ctx, broker, slices.Sorted(maps.Keys(patterns)))
	if err != nil {
		return err
	}

	var named []string
	for _, name := range denied {
		if name != unnamed {
			named = append(named, patterns[name])
		}
	}

	const fix = "to copy such topics, allow the user to Read and DescribeConfigs on them at the source"
	if len(named) > 0 {
		c.result.addNote("hidden topics", "ACLs name topics that the user may not describe, "+
			"so they are neither checked nor copied: "+summarizeNames(named), fix)
	}
	if slices.Contains(denied, unnamed) {
		c.result.addNote("hidden topics",
			"the user may not describe all topics, so the source may have more than it lists", fix)
	}
	return nil
}

// isInternalTopicName reports whether Kafka keeps its own state in the topic.
func isInternalTopicName(name string) bool {
	return slices.Contains([]string{offsetsTopic, "__transaction_state", "__share_group_state"}, name)
}

const topicLookupsPerRequest = 1000

// findDeniedTopics returns the names that the user may not describe. It creates no topic.
func (s *sourceCluster) findDeniedTopics(ctx context.Context, broker int32, names []string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	var denied []string
	for chunk := range slices.Chunk(names, topicLookupsPerRequest) {
		req := kmsg.NewPtrMetadataRequest()
		req.AllowAutoTopicCreation = false
		for i := range chunk {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &chunk[i]})
		}

		resp, err := req.RequestWith(ctx, s.client.Broker(int(broker)))
		if err != nil {
			return nil, fmt.Errorf("look up the topics that the source's ACLs name: %w", err)
		}
		for _, t := range resp.Topics {
			if t.ErrorCode == kerr.TopicAuthorizationFailed.Code && t.Topic != nil && slices.Contains(chunk, *t.Topic) {
				denied = append(denied, *t.Topic)
			}
		}
	}
	return denied, nil
}
