package kafka_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// shareAdmin sends the admin requests for one share group to one node.
type shareAdmin struct {
	*cluster
	client *kgo.Client
	node   int
	group  string
}

// newShareAdmin waits until the cluster supports share groups and the group has a coordinator.
func newShareAdmin(c *cluster, group string, opts ...kgo.Opt) shareAdmin {
	a := shareAdmin{cluster: c, client: c.kafkaClient(opts...), group: group}
	testkit.Eventually(c.t, "the share group has a coordinator", func() bool {
		a.node = a.node%len(c.Nodes) + 1
		probe := groupConfigRequest(group, "share.delivery.count.limit=2")
		probe.ValidateOnly = true
		return a.describe().ErrorCode == kerr.GroupIDNotFound.Code && a.alterConfigs(probe) == 0
	})
	return a
}

func sendShareAdmin[T kmsg.Response](a shareAdmin, req kmsg.Request) T {
	a.t.Helper()
	return sendRequestToNode[T](a.cluster, a.client, a.node, req)
}

// groupConfigRequest sets each NAME=VALUE, and deletes each NAME.
func groupConfigRequest(group string, changes ...string) *kmsg.IncrementalAlterConfigsRequest {
	r := kmsg.IncrementalAlterConfigsRequestResource{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: group,
	}
	for _, change := range changes {
		name, value, isSet := strings.Cut(change, "=")
		op := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: &value}
		if !isSet {
			op.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		r.Configs = append(r.Configs, op)
	}
	return &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{r}}
}

func (a shareAdmin) alterConfigs(req *kmsg.IncrementalAlterConfigsRequest) int16 {
	return sendShareAdmin[*kmsg.IncrementalAlterConfigsResponse](a, req).Resources[0].ErrorCode
}

func (a shareAdmin) configure(changes ...string) int16 {
	return a.alterConfigs(groupConfigRequest(a.group, changes...))
}

func (a shareAdmin) describeConfigs() kmsg.DescribeConfigsResponseResource {
	r := kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: a.group}
	req := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{r}}
	return sendShareAdmin[*kmsg.DescribeConfigsResponse](a, req).Resources[0]
}

// ownConfigs returns the configs that are set for the group, as NAME=VALUE.
func (a shareAdmin) ownConfigs() (all []string) {
	for _, c := range a.describeConfigs().Configs {
		if c.Source == kmsg.ConfigSourceGroupConfig {
			all = append(all, c.Name+"="+*c.Value)
		}
	}
	return all
}

func (a shareAdmin) configuredGroups() (all []string) {
	req := &kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(kmsg.ConfigResourceTypeGroupConfig)}}
	for _, r := range sendShareAdmin[*kmsg.ListConfigResourcesResponse](a, req).ConfigResources {
		all = append(all, r.Name)
	}
	return all
}

func (a shareAdmin) heartbeat(epoch int32, topics ...string) {
	a.t.Helper()
	req := &kmsg.ShareGroupHeartbeatRequest{GroupID: a.group, MemberID: "m", MemberEpoch: epoch}
	req.SubscribedTopicNames = topics
	must(a.t, kerr.ErrorForCode(sendShareAdmin[*kmsg.ShareGroupHeartbeatResponse](a, req).ErrorCode))
}

func (a shareAdmin) describe() kmsg.ShareGroupDescribeResponseGroup {
	req := &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{a.group}}
	return sendShareAdmin[*kmsg.ShareGroupDescribeResponse](a, req).Groups[0]
}

// list returns the node's groups as NAME TYPE STATE.
func (a shareAdmin) list(types ...string) (all []string) {
	for _, g := range sendShareAdmin[*kmsg.ListGroupsResponse](a, &kmsg.ListGroupsRequest{TypesFilter: types}).Groups {
		all = append(all, g.Group+" "+g.GroupType+" "+g.GroupState)
	}
	return all
}

func (a shareAdmin) deleteGroup() int16 {
	req := &kmsg.DeleteGroupsRequest{Groups: []string{a.group}}
	return sendShareAdmin[*kmsg.DeleteGroupsResponse](a, req).Groups[0].ErrorCode
}

// describeShareOffsetsRequest asks for partition 0 of the topics, or without topics for all
// offsets.
func describeShareOffsetsRequest(group string, topics ...string) kmsg.Request {
	g := kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: group}
	for _, t := range topics {
		g.Topics = append(g.Topics, kmsg.DescribeShareGroupOffsetsRequestGroupTopic{Topic: t, Partitions: []int32{0}})
	}
	return &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{g}}
}

// offsets returns the group's partitions as TOPIC/PARTITION START+LAG, followed by any error.
func (a shareAdmin) offsets(topics ...string) (all []string) {
	a.t.Helper()
	req := describeShareOffsetsRequest(a.group, topics...)
	g := sendShareAdmin[*kmsg.DescribeShareGroupOffsetsResponse](a, req).Groups[0]
	must(a.t, kerr.ErrorForCode(g.ErrorCode))

	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			text := fmt.Sprintf("%s/%d %d%+d", t.Topic, p.Partition, p.StartOffset, p.Lag)
			if p.ErrorCode != 0 {
				text += " " + kerr.TypedErrorForCode(p.ErrorCode).Message
			}
			all = append(all, text)
		}
	}
	return all
}

func alterShareOffsetsRequest(group, topic string, offset int64, partitions ...int32) kmsg.Request {
	t := kmsg.AlterShareGroupOffsetsRequestTopic{Topic: topic}
	for _, p := range partitions {
		t.Partitions = append(t.Partitions,
			kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: p, StartOffset: offset})
	}
	return &kmsg.AlterShareGroupOffsetsRequest{GroupID: group, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{t}}
}

// reset returns the error of the whole request, or else those of the partitions.
func (a shareAdmin) reset(topic string, offset int64, partitions ...int32) (errs []error) {
	req := alterShareOffsetsRequest(a.group, topic, offset, partitions...)
	resp := sendShareAdmin[*kmsg.AlterShareGroupOffsetsResponse](a, req)
	if resp.ErrorCode != 0 {
		return []error{kerr.ErrorForCode(resp.ErrorCode)}
	}

	for _, p := range resp.Topics[0].Partitions {
		errs = append(errs, kerr.ErrorForCode(p.ErrorCode))
	}
	return errs
}

func deleteShareOffsetsRequest(group, topic string) kmsg.Request {
	return &kmsg.DeleteShareGroupOffsetsRequest{
		GroupID: group,
		Topics:  []kmsg.DeleteShareGroupOffsetsRequestTopic{{Topic: topic}},
	}
}

func (a shareAdmin) deleteOffsets(topic string) int16 {
	resp := sendShareAdmin[*kmsg.DeleteShareGroupOffsetsResponse](a, deleteShareOffsetsRequest(a.group, topic))
	if resp.ErrorCode != 0 {
		return resp.ErrorCode
	}
	return resp.Topics[0].ErrorCode
}

func wantListed(t *testing.T, what string, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s = %q, want %q", what, got, want)
	}
}
