package admin

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// enforcedSuite compares a user that has many ACLs with a super user, whose requests need none.
var enforcedSuite = suite{
	name: "enforced", unit: "enforced ACLs of the client's user", smallSize: 500, enforcesACLs: true,
	grow: func(ctx context.Context, f *fixture, previous int) error {
		if previous == 0 {
			if err := f.logInWithACLs(ctx); err != nil {
				return err
			}
		}
		return f.restoreACLs(ctx)
	},
	cases: []benchCase{
		{
			name: "Produce/with-acls", isFlat: true, peer: floor("Produce/as-super-user"),
			plan: func(f *fixture) operation {
				return f.produceOneOp(f.restrictedClient, f.topic)
			},
		},
		{name: "Produce/as-super-user", isFloor: true, plan: func(f *fixture) operation {
			return f.produceOneOp(f.kafka, f.topic)
		}},
		{name: "Fetch/with-acls", isFlat: true, peer: floor("Fetch/as-super-user"), plan: func(f *fixture) operation {
			return f.fetchOneOp(f.restrictedClient)
		}},
		{name: "Fetch/as-super-user", isFloor: true, plan: func(f *fixture) operation { return f.fetchOneOp(f.kafka) }},
	},
}

// logInWithACLs creates f.topic and f.restrictedClient, and checks that the ACLs are enforced.
func (f *fixture) logInWithACLs(ctx context.Context) (err error) {
	if err := f.useNewTopic(ctx, 1, 1); err != nil {
		return err
	}
	if err := harness.CreateSCRAMUser(ctx, f.kafka, aclUser, password); err != nil {
		return err
	}
	if err := f.allowOp(aclPrincipal, kmsg.ACLOperationAll, []string{f.topic}).do(ctx); err != nil {
		return err
	}

	if f.restrictedClient, err = f.connect(loginAs(aclUser), kgo.WithHooks(&f.sent)); err != nil {
		return err
	}
	f.extraClients = append(f.extraClients, f.restrictedClient)

	err = f.produceOneOp(f.restrictedClient, steadyTopic).do(ctx)
	return require(errors.Is(err, kerr.TopicAuthorizationFailed), "a denied write to a topic without an ACL", err)
}

func toOnlyNode(client *kgo.Client, request kmsg.Request) requestBuilder {
	return func(context.Context) ([]addressedRequest, error) {
		return []addressedRequest{{client.Broker(1), request}}, nil
	}
}

func (f *fixture) produceOneOp(client *kgo.Client, topic string) operation {
	request := produceRequest([]topicPartitions{{name: topic, partitions: []int32{0}}}, encodeBatch(1, nil))
	return kafkaOp[kmsg.ProduceResponseTopicPartition](1, toOnlyNode(client, request))
}

func (f *fixture) fetchOneOp(client *kgo.Client) operation {
	request := fetchRequest([]topicPartitions{{f.topic, f.kafkaTopicID, []int32{0}}}, smallFetchBytes)
	return fetchOp(1, toOnlyNode(client, request))
}
