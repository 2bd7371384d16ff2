package grpcapi

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	v1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// queuePermissionCases uses queue q for the calls that need a subscription, and queue h for the
// calls that would end it.
func (g *authFixture) queuePermissionCases() []permissionCase {
	root := g.contextAs("root")
	g.appendValues(root, g.topicID, 0, "job", "batched job")
	g.createQueue(root, "q", "orders")
	g.createQueue(root, "g", "orders")
	must(g.t, g.invoke(root, &v1.AlterQueueRequest{Group: "g", Settings: deadLettersTo("dead")}))
	must(g.t, g.invoke(root, &v1.SubscribeQueueRequest{Group: "k", Topics: []string{"orders"}}))

	needs := func(req proto.Message, acls ...string) permissionCase {
		return permissionCase{rpcNameOf(req), acls, func(ctx context.Context) error { return g.invoke(ctx, req) }}
	}

	const configure, readGroup, readTopic = "alter-configs group:q", "read group:q", "read topic:orders"
	orders := []string{"orders"}
	dead := deadLettersTo("dead")
	partitionRequests := queuePartitionRequests("q", g.topicID, 0)
	return []permissionCase{
		needs(&v1.CreateQueueRequest{Group: "q", Topics: orders}, configure, readTopic),
		needs(&v1.CreateQueueRequest{Group: "q", Topics: orders, Settings: dead},
			configure, readTopic, "write topic:dead"),
		needs(&v1.AlterQueueRequest{Group: "q", RemoveSettings: []string{attemptsSetting}}, configure),
		needs(&v1.AlterQueueRequest{Group: "q", AddTopics: orders}, configure, readTopic),
		needs(&v1.AlterQueueRequest{Group: "h", RemoveTopics: orders}, "delete group:h", readTopic),
		needs(&v1.AlterQueueRequest{Group: "q", Settings: dead}, configure, readTopic, "write topic:dead"),
		needs(&v1.SubscribeQueueRequest{Group: "q", Topics: orders}, readGroup, readTopic),
		needs(&v1.ResetQueueRequest{Group: "k", Topic: "orders"}, "read group:k", readTopic),
		needs(&v1.ResetQueueRequest{Group: "q", Topic: "orders"}, readGroup, readTopic, configure),
		needs(&v1.DeleteQueueRequest{Group: "h"}, "delete group:h"),
		needs(&v1.ListQueuesRequest{}),
		needs(&v1.DescribeQueueRequest{Group: "q"}, "describe group:q"),
		needs(partitionRequests[0], "describe group:q", "describe topic:orders"),
		needs(queuePartitionRequests("k", g.topicID, 0)[1], "read group:k", readTopic),
		needs(partitionRequests[1], readGroup, readTopic, configure),
		needs(partitionRequests[2], readGroup, readTopic),
		needs(queuePartitionRequests("k", g.topicID, 0)[3], "read group:k", readTopic),
		needs(partitionRequests[3], readGroup, readTopic, configure),
		needs(&v1.RedriveDeadLettersRequest{Group: "g"},
			"alter-configs group:g", "read topic:dead", "write topic:orders"),
		needs(&v1.ReceiveRequest{Group: "q"}, readGroup, readTopic),
		needs(acceptRequest("q", g.receiveOne(root, "q").GetReceipt()), readGroup, readTopic),
		needs(acceptBatchRequest("q", g.receiveOne(root, "q").GetReceipt()), readGroup, readTopic),
	}
}

func TestQueueHidesForbiddenTopics(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := newAuthFixture(t)
		root, ada := g.contextAs("root"), g.contextAs("ada")
		g.createTopicAs("root", "secret")
		g.createQueue(root, "q", "orders", "secret")
		g.createQueue(root, "secret-queue", "orders")
		g.changeACLs([]*v1.AccessRule{
			parseACL("all group:q", false), parseACL("read topic:orders", false), parseACL("write topic:dead", false),
		}, nil)

		listed, err := g.queues().ListQueues(ada, &v1.ListQueuesRequest{})
		must(t, err)
		altered, err := g.queues().AlterQueue(ada, &v1.AlterQueueRequest{Group: "q"})
		must(t, err)
		for _, text := range []string{listed.String(), altered.String(), g.describeQueue(ada, "q").String()} {
			if strings.Contains(text, "secret") || !strings.Contains(text, "orders") {
				t.Errorf("response = %s, want only queue q and topic orders", text)
			}
		}

		// Dead letters with contents would copy the secret records.
		must(t, g.invoke(root, &v1.AlterQueueRequest{Group: "q", Settings: deadLettersTo("dead")}))
		withContents := map[string]string{share.ConfigDeadLetterContents: "true"}
		err = g.invoke(ada, &v1.AlterQueueRequest{Group: "q", Settings: withContents})
		wantReason(t, err, reason.NotAllowed)
		if err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("AlterQueue() = %v, want no hidden topic name", err)
		}
	})
}
