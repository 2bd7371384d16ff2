package kafka_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// offsetRequestByName keeps franz-go from sending an OffsetCommit or OffsetFetch request in a
// version that identifies topics by ID.
type offsetRequestByName struct{ kmsg.Request }

func (offsetRequestByName) MaxVersion() int16 { return 9 }

// groupConn is a connection to a one-node cluster. It sends consumer group requests in exactly the
// version that the test sets.
type groupConn struct{ *rawConn }

// dialGroupConn connects to node 1 and waits until the coordinators of the given consumer groups
// are elected, so that requests need no retries.
func (c *cluster) dialGroupConn(t testing.TB, groups ...string) groupConn {
	t.Helper()
	w := groupConn{c.dial(c.Nodes[1].KafkaAddrs()[0])}
	w.t = t
	for _, group := range groups {
		testkit.Eventually(t, "the coordinator is elected", func() bool {
			return w.describeGroups(5, group)[0].ErrorCode != kerr.NotCoordinator.Code
		})
	}
	return w
}

func (w groupConn) startRequest(req kmsg.Request) {
	w.t.Helper()
	w.send(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 1))
}

func readGroupResponse[T kmsg.Response](w groupConn, req kmsg.Request) T {
	w.t.Helper()
	resp := req.ResponseKind()
	body := w.readResponse()[4:]
	if resp.IsFlexible() {
		body = body[1:] // the header's tagged fields
	}
	must(w.t, resp.ReadFrom(body))
	return resp.(T)
}

func groupRoundTrip[T kmsg.Response](w groupConn, req kmsg.Request) T {
	w.t.Helper()
	w.startRequest(req)
	return readGroupResponse[T](w, req)
}

func (w groupConn) describeGroups(version int16, groups ...string) []kmsg.DescribeGroupsResponseGroup {
	return groupRoundTrip[*kmsg.DescribeGroupsResponse](w, &kmsg.DescribeGroupsRequest{
		Version: version,
		Groups:  groups,
	}).Groups
}

func (w groupConn) topicID(name string) (id [16]byte) {
	w.t.Helper()
	testkit.Eventually(w.t, "the node knows the topic", func() bool {
		topic := groupRoundTrip[*kmsg.MetadataResponse](w, &kmsg.MetadataRequest{
			Version: 12,
			Topics:  []kmsg.MetadataRequestTopic{{Topic: &name}},
		}).Topics[0]
		id = topic.TopicID
		return topic.ErrorCode == 0
	})
	return id
}

// commitOffsets sends req and returns the errors of all partitions.
func (w groupConn) commitOffsets(req kmsg.OffsetCommitRequest, topics ...kmsg.OffsetCommitRequestTopic) (errs []error) {
	req.Topics = topics
	for _, t := range groupRoundTrip[*kmsg.OffsetCommitResponse](w, &req).Topics {
		for _, p := range t.Partitions {
			errs = append(errs, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return errs
}

// offsetsToCommit returns a topic entry that commits offset 7 for each of the partitions.
func offsetsToCommit(name string, id [16]byte, partitions ...int32) kmsg.OffsetCommitRequestTopic {
	t := kmsg.OffsetCommitRequestTopic{Topic: name, TopicID: id}
	for _, p := range partitions {
		t.Partitions = append(t.Partitions, kmsg.OffsetCommitRequestTopicPartition{
			Partition:   p,
			Offset:      7,
			LeaderEpoch: -1,
		})
	}
	return t
}

func (w groupConn) fetchOffsets(
	version int16, group string, topics ...kmsg.OffsetFetchRequestGroupTopic,
) kmsg.OffsetFetchResponseGroup {
	req := &kmsg.OffsetFetchRequest{
		Version: version,
		Groups:  []kmsg.OffsetFetchRequestGroup{{Group: group, MemberEpoch: -1, Topics: topics}},
	}
	return groupRoundTrip[*kmsg.OffsetFetchResponse](w, req).Groups[0]
}

// formatOffsets lists the partitions of a response as PARTITION=OFFSET/ERROR_CODE.
func formatOffsets(g kmsg.OffsetFetchResponseGroup) string {
	var all []string
	for _, t := range g.Topics {
		for _, p := range t.Partitions {
			all = append(all, fmt.Sprintf("%d=%d/%d", p.Partition, p.Offset, p.ErrorCode))
		}
	}
	return strings.Join(all, " ")
}

func joinGroupRequest(version int16, group, member string, metadata []byte) *kmsg.JoinGroupRequest {
	return &kmsg.JoinGroupRequest{
		Version:                version,
		Group:                  group,
		MemberID:               member,
		SessionTimeoutMillis:   coordinator.SessionTimeoutMillisMax,
		RebalanceTimeoutMillis: coordinator.SessionTimeoutMillisMax,
		ProtocolType:           "connect",
		Protocols:              []kmsg.JoinGroupRequestProtocol{{Name: "p", Metadata: metadata}},
	}
}

func regexJoinRequest(group, member, pattern string) *kmsg.ConsumerGroupHeartbeatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{
		Version:                1,
		Group:                  group,
		MemberID:               member,
		RebalanceTimeoutMillis: 60_000,
		SubscribedTopicRegex:   &pattern,
		Topics:                 []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
}

func wantErrors(t *testing.T, what string, got []error, want ...error) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s returned errors %v, want %v", what, got, want)
	}
}

func wantErrorCode(t *testing.T, what string, code int16, want error) {
	t.Helper()
	wantErrors(t, what, []error{kerr.ErrorForCode(code)}, want)
}
