package kafka_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/multiraftd/multiraftd/client"
	v1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestShareAdminConfigs(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const attempts, backoff = "share.delivery.count.limit", "share.retry.backoff.ms"
		a := newShareAdmin(startCluster(t, 1), "g")
		wantErrorCode(t, "deleting a config of an unknown group", a.configure(attempts), nil)
		wantListed(t, "groups with configs after validate_only", a.configuredGroups())

		wantErrorCode(t, "setting configs", a.configure(attempts+"= 3 ", backoff+"=10"), nil)
		for _, invalid := range []string{attempts + "=0", attempts + "=\xff", "consumer.session.timeout.ms=50000"} {
			wantErrorCode(t, invalid, a.configure(backoff+"=20", invalid), kerr.InvalidConfig)
		}
		for _, name := range []string{"", "\xff"} {
			code := a.alterConfigs(groupConfigRequest(name, attempts+"=3"))
			wantErrorCode(t, "an invalid name", code, kerr.InvalidRequest)
		}

		wantListed(t, "configs", a.ownConfigs(), attempts+"=3", backoff+"=10")
		wantListed(t, "groups with configs", a.configuredGroups(), "g")
		wantListed(t, "groups before the first member", a.list())

		sendShareAdmin[kmsg.Response](a, &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig,
			ResourceName: "g",
			Configs:      []kmsg.AlterConfigsRequestResourceConfig{{Name: attempts, Value: new("4")}},
		}}})
		wantListed(t, "configs after AlterConfigs", a.ownConfigs(), attempts+"=4")

		wantErrorCode(t, "deleting a config", a.configure(attempts), nil)
		wantListed(t, "configs after the deletion", a.ownConfigs())
	})
}

// The lag counts waiting, locked and delayed records, but no accepted or dead ones.
func TestShareAdminOffsets(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := newShareAdmin(startCluster(t, 1), "g")
		a.createTopic("t", 1)
		_, err := a.goClient.AppendOnce(a.ctx, "t", 0, make([]client.Record, 10)...)
		must(t, err)

		wantListed(t, "offsets of an unknown group", a.offsets("t", "none"), "t/0 -1-1", "none/0 -1-1")
		wantErrorCode(t, "deleting offsets of an unknown group", a.deleteOffsets("t"), kerr.GroupIDNotFound)
		wantErrors(t, "reset of an unknown group and topic", a.reset("none", 0, 0), kerr.UnknownTopicOrPartition)
		if queues, err := a.goClient.Queues().List(a.ctx); len(queues) > 0 || err != nil {
			t.Errorf("queues after a failed reset = %v, %v, want none", queues, err)
		}

		wantErrors(t, "reset", a.reset("t", 2, 0, 1), nil, kerr.UnknownTopicOrPartition)
		wantErrors(t, "reset of no valid partition", a.reset("t", 0, -1), kerr.UnknownTopicOrPartition)
		wantErrors(t, "reset of an unknown topic", a.reset("none", 0, 0), kerr.UnknownTopicOrPartition)
		wantListed(t, "offsets after the reset", a.offsets(), "t/0 2+8")

		conn, err := dialGRPC(t, a.Nodes[1].ClientAddr(), insecure.NewCredentials())
		must(t, err)
		t.Cleanup(func() { must(t, conn.Close()) })
		queues := v1.NewQueueServiceClient(conn)

		wantErrorCode(t, "setting a backoff", a.configure("share.retry.backoff.ms=60000"), nil)
		got, err := queues.Receive(a.ctx, &v1.ReceiveRequest{Group: "g", MaxRecords: 4, WaitMs: 5000})
		must(t, err)
		for i, action := range []v1.AcknowledgeAction{
			v1.AcknowledgeAction_ACKNOWLEDGE_ACTION_ACCEPT,
			v1.AcknowledgeAction_ACKNOWLEDGE_ACTION_RELEASE,
			v1.AcknowledgeAction_ACKNOWLEDGE_ACTION_REJECT,
		} {
			req := &v1.AcknowledgeRequest{Group: "g", Receipt: got.GetRecords()[i].GetReceipt(), Action: action}
			_, err = queues.Acknowledge(a.ctx, req)
			must(t, err)
		}
		wantListed(t, "offsets after the acknowledgements", a.offsets("t"), "t/0 3+6")

		wantErrorCode(t, "deleting offsets", a.deleteOffsets("t"), nil)
		wantErrorCode(t, "deleting offsets again", a.deleteOffsets("t"), kerr.UnknownTopicOrPartition)
		wantListed(t, "offsets after the deletion", a.offsets())
	})
}

func TestShareAdminMembersBlockChanges(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := newShareAdmin(startCluster(t, 3, withStableLeaders), "g")
		a.createTopic("t", 2)
		testkit.Eventually(t, "the member has partitions", func() bool {
			a.heartbeat(0, "t")
			assigned := a.describe().Members[0].Assignment.TopicPartitions
			return len(assigned) == 1 && assigned[0].Topic == "t" && slices.Equal(assigned[0].Partitions, []int32{0, 1})
		})

		wantListed(t, "share groups", a.list("Share"), "g share Stable")
		wantListed(t, "consumer groups", a.list("consumer", "classic"))
		wantErrors(t, "reset", a.reset("t", 0, 0), kerr.NonEmptyGroup)
		wantErrorCode(t, "deleting offsets", a.deleteOffsets("t"), kerr.NonEmptyGroup)
		wantErrorCode(t, "deleting the group", a.deleteGroup(), kerr.NonEmptyGroup)

		other := a
		other.node = a.node%3 + 1
		wantListed(t, "groups of another node", other.list())
		wantErrorCode(t, "deleting the group on another node", other.deleteGroup(), kerr.NotCoordinator)

		a.heartbeat(-1)
		wantListed(t, "groups after the member has left", a.list(), "g share Empty")
		wantErrorCode(t, "deleting the empty group", a.deleteGroup(), nil)
		wantErrorCode(t, "describing the deleted group", a.describe().ErrorCode, kerr.GroupIDNotFound)
	})
}

// A group of ten times Kafka's largest size admits no further member. Its description lists all
// members, but only a bounded number of partitions.
func TestShareAdminDescribesFullGroup(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const membersMax = 10_000
		a := newShareAdmin(startCluster(t, 1), "g")
		a.createTopic("t", 64)
		wantErrorCode(t, "setting the session timeout", a.configure("share.session.timeout.ms=3600000"), nil)

		conn := a.dialGroupConn(t)
		join := func(member int) int16 {
			return groupRoundTrip[*kmsg.ShareGroupHeartbeatResponse](conn, &kmsg.ShareGroupHeartbeatRequest{
				Version: 1, GroupID: "g", MemberID: fmt.Sprint(member), SubscribedTopicNames: []string{"t"},
			}).ErrorCode
		}
		for member := range membersMax {
			must(t, kerr.ErrorForCode(join(member)))
		}
		wantErrorCode(t, "joining a full group", join(membersMax), kerr.GroupMaxSizeReached)

		var members, partitions int
		req := &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{"g", "g"}}
		for _, g := range sendShareAdmin[*kmsg.ShareGroupDescribeResponse](a, req).Groups {
			members += len(g.Members)
			for _, m := range g.Members {
				for _, topic := range m.Assignment.TopicPartitions {
					partitions += len(topic.Partitions)
				}
			}
		}
		if members != 2*membersMax || partitions != 1_000_000 {
			t.Errorf("the response has %d members and %d partitions, want 20000 and 1000000", members, partitions)
		}
	})
}

func TestShareAdminNamesAreExclusive(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := newShareAdmin(startCluster(t, 1), "g")
		a.createTopic("g", 1)
		w := a.dialGroupConn(t, "g")
		commit := func() []error {
			req := kmsg.OffsetCommitRequest{Version: 9, Group: "g", Generation: -1}
			return w.commitOffsets(req, offsetsToCommit("g", [16]byte{}, 0))
		}

		wantErrorCode(t, "setting a config", a.configure("share.delivery.count.limit=3"), nil)
		wantErrors(t, "OffsetCommit for a name that has only configs", commit(), nil)
		wantErrors(t, "reset of a consumer group", a.reset("g", 0, 0), kerr.GroupIDNotFound)
		wantErrorCode(t, "deleting the consumer group", a.deleteGroup(), nil)
		wantErrors(t, "reset", a.reset("g", 0, 0), nil)

		wantErrors(t, "OffsetCommit", commit(), kerr.GroupIDNotFound)
		joined := groupRoundTrip[*kmsg.JoinGroupResponse](w, joinGroupRequest(9, "g", "", nil))
		wantErrorCode(t, "JoinGroup", joined.ErrorCode, kerr.InconsistentGroupProtocol)
		beat := groupRoundTrip[*kmsg.ConsumerGroupHeartbeatResponse](w, regexJoinRequest("g", "m", ".*"))
		wantErrorCode(t, "ConsumerGroupHeartbeat", beat.ErrorCode, kerr.GroupIDNotFound)
		txn := sendShareAdmin[*kmsg.TxnOffsetCommitResponse](a, sampleRequestsByAPI(t, "g")[kmsg.TxnOffsetCommit])
		wantErrorCode(t, "TxnOffsetCommit", txn.Topics[0].Partitions[0].ErrorCode, kerr.GroupIDNotFound)
	})
}

func TestShareAdminChecksACLs(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthCluster(t)
		g.createTopicAsAdmin("t")
		g.createUser("ada", allowRule("ada", acl.DescribeConfigs, acl.Cluster, ""))
		allow := func(op acl.Operation, kind acl.Kind, name string) {
			g.changeACLs([]*v1.AccessRule{allowRule("ada", op, kind, name)}, nil)
		}

		a := newShareAdmin(g.cluster, "g", saslPasswordOption("root", rootPassword))
		a.heartbeat(0, "t")
		wantErrorCode(t, "setting a config as root", a.configure("share.delivery.count.limit=2"), nil)

		a.client = g.kafkaClient(saslLoginAs("ada"))
		wantListed(t, "groups without ACLs", a.list())
		wantListed(t, "groups with configs without ACLs", a.configuredGroups())
		wantErrorCode(t, "DescribeConfigs", a.describeConfigs().ErrorCode, kerr.GroupAuthorizationFailed)

		allow(acl.Read, acl.Group, "g")
		wantErrorCode(t, "describing members of a hidden topic", a.describe().ErrorCode, kerr.TopicAuthorizationFailed)
		wantListed(t, "all offsets", a.offsets())
		wantListed(t, "offsets of a hidden topic", a.offsets("t"), "t/0 -1-1 TOPIC_AUTHORIZATION_FAILED")
		wantErrorCode(t, "DeleteGroups", a.deleteGroup(), kerr.GroupAuthorizationFailed)

		const deadLetters = "errors.deadletterqueue.topic.name="
		wantErrorCode(t, "without AlterConfigs", a.configure(deadLetters+"dead"), kerr.GroupAuthorizationFailed)
		allow(acl.AlterConfigs, acl.Group, "g")
		allow(acl.Write, acl.Topic, "dead")
		wantErrorCode(t, "without Read", a.configure(deadLetters+"dead"), kerr.TopicAuthorizationFailed)
		allow(acl.Read, acl.Topic, "t")
		wantErrorCode(t, "without Write", a.configure(deadLetters+"other"), kerr.TopicAuthorizationFailed)
		wantErrorCode(t, "with all ACLs", a.configure(deadLetters+"dead"), nil)
	})
}

// kafkaShareCases creates a share group, and returns the audit cases that change and delete it.
func kafkaShareCases(c *auditedCluster) []auditCase {
	var login []kgo.Opt
	if c.Configs[1].Authorization {
		login = append(login, saslPasswordOption("root", rootPassword))
	}

	a := newShareAdmin(c.cluster, "share", login...)
	must(c.t, a.reset("t", 0, 0)[0])
	coordinator := raftcore.NodeID(a.node)

	const altered = "alter-queue group:share "
	return []auditCase{
		{groupConfigRequest("share", "share.retry.backoff.ms=5"), "done " + altered + "share.retry.backoff.ms=5"},
		{groupConfigRequest("share", "password="+auditSecret), "failed " + altered + "password=(hidden)"},
		{kafkaRequestToNode{coordinator, alterShareOffsetsRequest("share", "t", 1, 0)},
			"done reset-queue group:share topic=t offsets=0:1"},
		{kafkaRequestToNode{coordinator, alterShareOffsetsRequest("share", "none", 1, 0)},
			"failed reset-queue group:share topic=none offsets=0:1"},
		{kafkaRequestToNode{coordinator, deleteShareOffsetsRequest("share", "t")},
			"done " + altered + "remove_topics=t"},
		{kafkaRequestToNode{coordinator, deleteShareOffsetsRequest("share", "t")},
			"failed " + altered + "remove_topics=t"},
		{kafkaRequestToNode{coordinator, &kmsg.DeleteGroupsRequest{Groups: []string{"share"}}},
			"done delete-queue group:share"},
	}
}
