package grpcapi

import (
	"bytes"
	"strings"

	"google.golang.org/protobuf/proto"

	v1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func mutationQuota(rate float64) *v1.AlterQuotaRequest {
	return &v1.AlterQuotaRequest{Quota: &v1.ClientQuota{
		User: new(""), Limits: map[string]float64{"controller_mutation_rate": rate},
	}}
}

// addClientQuotaCases needs cluster version 11.
func (r *rpcErrorFixture) addClientQuotaCases() {
	r.addReplicaErrorCases(r.bind(mutationQuota(0)))
	r.addRequests(reason.InvalidArgument, &v1.AlterQuotaRequest{}, mutationQuota(-1),
		&v1.ListClientsRequest{Sort: "color"}, &v1.ListClientsRequest{Limit: 1001},
		&v1.RecordTopicUseRequest{Clients: []*v1.TopicClient{{User: strings.Repeat("u", 4096)}}})
	r.addRequests(reason.UnknownTopic, &v1.DescribeTrafficRequest{Topic: "none"})
	r.addReplicaErrorCases(r.bind(&v1.RecordTopicUseRequest{}))

	setRate := func(rate float64) {
		before := r.core.Table().Meta.Access()
		must(r.t, r.invoke(r.ctx, mutationQuota(rate)))
		testkit.Eventually(r.t, "the quota is known", func() bool { return r.core.Table().Meta.Access() != before })
	}

	for _, req := range []proto.Message{
		&v1.CreateTopicRequest{Name: "over", Partitions: 1, Replicas: 1, RequestId: bytes.Repeat([]byte{9}, 16)},
		&v1.AddPartitionsRequest{Topic: &v1.AddPartitionsRequest_TopicId{TopicId: r.topicID}, Partitions: 100},
		&v1.DeleteTopicRequest{Topic: &v1.DeleteTopicRequest_TopicId{TopicId: r.topicID}},
	} {
		r.addCase(rpcNameOf(req), reason.QuotaExceeded, func() error {
			setRate(1)
			defer setRate(0)

			r.direct().Quotas().Count(access.ContextWithCaller(r.ctx, access.Caller{}), access.Mutations,
				3600)
			return r.invoke(r.ctx, req)
		})
	}
}
