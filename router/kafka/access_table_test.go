package kafka_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/kafka"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// sampleRequestsByAPI returns one request of each type. The requests use the given name as the
// topic name, the consumer group ID and the transactional ID.
func sampleRequestsByAPI(t *testing.T, name string) map[kmsg.Key]kmsg.Request {
	batch, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{Value: []byte("x")}})
	must(t, err)
	text := kmsg.StringPtr
	one := []int32{0}
	fetch := kmsg.NewPtrFetchRequest()
	fetch.MaxBytes = 1000
	fetch.Topics = []kmsg.FetchRequestTopic{{
		Topic:      name,
		Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1000}},
	}}

	beat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	beat.Group = name
	beat.MemberID = "me"
	beat.RebalanceTimeoutMillis = 1000
	beat.SubscribedTopicNames = []string{name}

	dirs := kmsg.NewPtrDescribeLogDirsRequest()
	return map[kmsg.Key]kmsg.Request{
		kmsg.Produce: &kmsg.ProduceRequest{
			Acks:          -1,
			TimeoutMillis: 1000,
			Topics: []kmsg.ProduceRequestTopic{{
				Topic:      name,
				Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}},
			}},
		},
		kmsg.Fetch: fetch,
		kmsg.ListOffsets: &kmsg.ListOffsetsRequest{
			ReplicaID: -1,
			Topics: []kmsg.ListOffsetsRequestTopic{{
				Topic:      name,
				Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Timestamp: -1, CurrentLeaderEpoch: -1}},
			}},
		},
		kmsg.Metadata: &kmsg.MetadataRequest{
			Topics: []kmsg.MetadataRequestTopic{{Topic: text(name)}},
		},
		kmsg.OffsetCommit: offsetRequestByName{
			&kmsg.OffsetCommitRequest{
				Group:      name,
				Generation: -1,
				Topics: []kmsg.OffsetCommitRequestTopic{{
					Topic:      name,
					Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}},
				}},
			},
		},
		kmsg.OffsetFetch: offsetRequestByName{
			&kmsg.OffsetFetchRequest{
				Group: name,
				Groups: []kmsg.OffsetFetchRequestGroup{{
					Group:       name,
					MemberEpoch: -1,
					Topics:      []kmsg.OffsetFetchRequestGroupTopic{{Topic: name, Partitions: one}},
				}},
			},
		},
		kmsg.FindCoordinator: &kmsg.FindCoordinatorRequest{
			CoordinatorKey:  name,
			CoordinatorKeys: []string{name},
		},
		kmsg.JoinGroup: &kmsg.JoinGroupRequest{
			Group:                name,
			SessionTimeoutMillis: 10_000,
			ProtocolType:         "consumer",
			Protocols:            []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		},
		kmsg.Heartbeat: &kmsg.HeartbeatRequest{Group: name, MemberID: "none"},
		kmsg.LeaveGroup: &kmsg.LeaveGroupRequest{
			Group:   name,
			Members: []kmsg.LeaveGroupRequestMember{{MemberID: "none"}},
		},
		kmsg.SyncGroup:      &kmsg.SyncGroupRequest{Group: name, MemberID: "none"},
		kmsg.DescribeGroups: &kmsg.DescribeGroupsRequest{Groups: []string{name}},
		kmsg.ListGroups:     &kmsg.ListGroupsRequest{},
		kmsg.ApiVersions: &kmsg.ApiVersionsRequest{
			ClientSoftwareName:    "test",
			ClientSoftwareVersion: "1",
		},
		kmsg.CreateTopics: &kmsg.CreateTopicsRequest{
			TimeoutMillis: 1000,
			Topics:        []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: 1}},
		},
		kmsg.DeleteTopics: &kmsg.DeleteTopicsRequest{
			TimeoutMillis: 1000,
			TopicNames:    []string{name},
			Topics:        []kmsg.DeleteTopicsRequestTopic{{Topic: text(name)}},
		},
		kmsg.DeleteRecords: &kmsg.DeleteRecordsRequest{
			TimeoutMillis: 1000,
			Topics: []kmsg.DeleteRecordsRequestTopic{{
				Topic:      name,
				Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{}},
			}},
		},
		kmsg.CreatePartitions: &kmsg.CreatePartitionsRequest{
			TimeoutMillis: 1000,
			Topics:        []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: 2}},
		},
		kmsg.InitProducerID: &kmsg.InitProducerIDRequest{ProducerID: -1, ProducerEpoch: -1},
		kmsg.OffsetForLeaderEpoch: &kmsg.OffsetForLeaderEpochRequest{
			ReplicaID: -1,
			Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{
				Topic:      name,
				Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: -1}},
			}},
		},
		kmsg.DeleteGroups: &kmsg.DeleteGroupsRequest{Groups: []string{name}},
		kmsg.OffsetDelete: &kmsg.OffsetDeleteRequest{
			Group: name,
			Topics: []kmsg.OffsetDeleteRequestTopic{{
				Topic:      name,
				Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}},
			}},
		},
		kmsg.DescribeConfigs: &kmsg.DescribeConfigsRequest{
			Resources: []kmsg.DescribeConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic,
				ResourceName: name,
			}},
		},
		kmsg.AlterConfigs: &kmsg.AlterConfigsRequest{
			Resources: []kmsg.AlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic,
				ResourceName: name,
			}},
		},
		kmsg.IncrementalAlterConfigs: &kmsg.IncrementalAlterConfigsRequest{
			Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic,
				ResourceName: name,
			}},
		},
		kmsg.ListConfigResources:     &kmsg.ListConfigResourcesRequest{},
		kmsg.DescribeCluster:         &kmsg.DescribeClusterRequest{EndpointType: 1},
		kmsg.DescribeLogDirs:         dirs,
		kmsg.AlterReplicaLogDirs:     alterLogDirRequest("", name, 0),
		kmsg.CreateDelegationToken:   &kmsg.CreateDelegationTokenRequest{},
		kmsg.RenewDelegationToken:    &kmsg.RenewDelegationTokenRequest{},
		kmsg.ExpireDelegationToken:   &kmsg.ExpireDelegationTokenRequest{},
		kmsg.DescribeDelegationToken: &kmsg.DescribeDelegationTokenRequest{},
		kmsg.DescribeQuorum:          quorumRequest("__cluster_metadata", 0),
		kmsg.DescribeTopicPartitions: &kmsg.DescribeTopicPartitionsRequest{
			Topics: []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: name}},
		},
		kmsg.ElectLeaders: &kmsg.ElectLeadersRequest{
			TimeoutMillis: 1000,
			Topics:        []kmsg.ElectLeadersRequestTopic{{Topic: name, Partitions: one}},
		},
		kmsg.AlterPartitionAssignments: &kmsg.AlterPartitionAssignmentsRequest{
			TimeoutMillis: 1000,
			Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
				Topic:      name,
				Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{}},
			}},
		},
		kmsg.ListPartitionReassignments: &kmsg.ListPartitionReassignmentsRequest{
			TimeoutMillis: 1000,
			Topics:        []kmsg.ListPartitionReassignmentsRequestTopic{{Topic: name, Partitions: one}},
		},
		kmsg.DescribeACLs: &kmsg.DescribeACLsRequest{
			ResourceType:        1,
			ResourcePatternType: 1,
			Operation:           1,
			PermissionType:      1,
		},
		kmsg.CreateACLs: &kmsg.CreateACLsRequest{
			Creations: []kmsg.CreateACLsRequestCreation{allowTopicReadACL("somebody", name)},
		},
		kmsg.DeleteACLs: &kmsg.DeleteACLsRequest{
			Filters: []kmsg.DeleteACLsRequestFilter{{
				ResourceType:        1,
				ResourceName:        text(name),
				ResourcePatternType: 1,
				Operation:           1,
				PermissionType:      1,
			}},
		},
		kmsg.DescribeClientQuotas: &kmsg.DescribeClientQuotasRequest{},
		kmsg.AlterClientQuotas: &kmsg.AlterClientQuotasRequest{
			Entries: []kmsg.AlterClientQuotasRequestEntry{quotaChange(text("somebody"), "producer_byte_rate", 1e6)},
		},
		kmsg.DescribeUserSCRAMCredentials: &kmsg.DescribeUserSCRAMCredentialsRequest{},
		kmsg.AlterUserSCRAMCredentials: &kmsg.AlterUserSCRAMCredentialsRequest{
			Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
				// No test logs in as this user, and hashing a password for each sample would be slow.
				{
					Name: "somebody", Mechanism: 1, Iterations: 4096,
					Salt: []byte("salt of somebody"), SaltedPassword: make([]byte, 32),
				},
			},
		},
		kmsg.AddPartitionsToTxn: &kmsg.AddPartitionsToTxnRequest{
			TransactionalID: name,
			Topics:          []kmsg.AddPartitionsToTxnRequestTopic{{Topic: name, Partitions: one}},
		},
		kmsg.AddOffsetsToTxn: &kmsg.AddOffsetsToTxnRequest{TransactionalID: name, Group: name},
		kmsg.EndTxn:          &kmsg.EndTxnRequest{TransactionalID: name},
		kmsg.TxnOffsetCommit: &kmsg.TxnOffsetCommitRequest{
			TransactionalID: name,
			Group:           name,
			Generation:      -1,
			Topics: []kmsg.TxnOffsetCommitRequestTopic{{
				Topic:      name,
				Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{}},
			}},
		},
		kmsg.DescribeProducers: &kmsg.DescribeProducersRequest{
			Topics: []kmsg.DescribeProducersRequestTopic{{Topic: name, Partitions: one}},
		},
		kmsg.ListTransactions:       &kmsg.ListTransactionsRequest{DurationFilterMillis: -1},
		kmsg.DescribeTransactions:   &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{name}},
		kmsg.WriteTxnMarkers:        abortMarkerRequest(name, 1, 0, 0),
		kmsg.ConsumerGroupHeartbeat: beat,
		kmsg.ShareGroupHeartbeat: &kmsg.ShareGroupHeartbeatRequest{
			GroupID:              name,
			MemberID:             "me",
			SubscribedTopicNames: []string{name},
		},
		kmsg.ShareGroupDescribe:        &kmsg.ShareGroupDescribeRequest{GroupIDs: []string{name}},
		kmsg.DescribeShareGroupOffsets: describeShareOffsetsRequest(name, name),
		kmsg.AlterShareGroupOffsets:    alterShareOffsetsRequest(name, name, 0, 0),
		kmsg.DeleteShareGroupOffsets:   deleteShareOffsetsRequest(name, name),
		kmsg.ShareFetch:                &kmsg.ShareFetchRequest{},
		kmsg.ShareAcknowledge:          &kmsg.ShareAcknowledgeRequest{},
		kmsg.ConsumerGroupDescribe:     &kmsg.ConsumerGroupDescribeRequest{Groups: []string{name}},
	}
}

// hasAuthorizationError reports whether a response contains an authorization error code at any
// depth.
func hasAuthorizationError(v reflect.Value) bool {
	if code := v.FieldByName("ErrorCode"); code.IsValid() && slices.Contains([]int64{
		int64(kerr.TopicAuthorizationFailed.Code),
		int64(kerr.GroupAuthorizationFailed.Code),
		int64(kerr.ClusterAuthorizationFailed.Code),
		int64(kerr.TransactionalIDAuthorizationFailed.Code),
	}, code.Int()) {
		return true
	}

	for i := range v.NumField() {
		if f := v.Field(i); f.Kind() == reflect.Slice && f.Type().Elem().Kind() == reflect.Struct {
			for j := range f.Len() {
				if hasAuthorizationError(f.Index(j)) {
					return true
				}
			}
		}
	}

	return false
}

// Each request type must be denied for an anonymous client, for a user without ACLs, and for a user
// with a DENY on a required ACL. It must be allowed for a user with the required ACLs. Requests
// that need no ACL must always be allowed.
//
// The test is not parallel. It makes hundreds of round trips in sequence, and on the real clock
// each would wait behind the goroutines of other tests' clusters.
func TestRequestsRequireListedACLs(t *testing.T) {
	testkit.Integration(t)
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthCluster(t)
		g.createUser("ada")
		anonymous := g.kafkaClient(fetchByTopicName())
		ada := g.kafkaClient(saslLoginAs("ada"), fetchByTopicName())
		root := g.kafkaClient(saslPasswordOption("root", rootPassword))

		for key, need := range kafka.RequiredOps() { // order does not matter
			if key == kmsg.SASLHandshake || key == kmsg.SASLAuthenticate {
				continue // the client library sends SASL requests itself
			}

			name := strings.ToLower(key.Name())
			if key != kmsg.CreateTopics {
				g.createTopicAsAdmin(name)
			}

			if key == kmsg.DeleteShareGroupOffsets {
				must(t, newShareAdmin(g.cluster, name, saslPasswordOption("root", rootPassword)).reset(name, 0, 0)[0])
			}

			if key == kmsg.ListTransactions {
				_, _, err := g.kafkaClient(saslPasswordOption("root", rootPassword), kgo.TransactionalID(name)).
					ProducerID(g.ctx)
				must(t, err)
			}

			denied := func(cl *kgo.Client, req kmsg.Request) bool {
				// ListGroups and OffsetDelete need a consumer group that has a committed offset.
				if key == kmsg.ListGroups || key == kmsg.OffsetDelete {
					testkit.Eventually(g.t, "an offset is committed", func() bool {
						resp := sendRequestToNode[*kmsg.OffsetCommitResponse](g.cluster, root, 1,
							sampleRequestsByAPI(t, name)[kmsg.OffsetCommit])
						return resp.Topics[0].Partitions[0].ErrorCode == 0
					})
				}
				return g.isDenied(cl, g.withShareSession(root, cl, g.withProduceTopicID(req), name))
			}

			// Map order does not matter.
			for who, cl := range map[string]*kgo.Client{"nobody": anonymous, "a user without rules": ada} {
				if got := denied(cl, sampleRequestsByAPI(t, name)[key]); got != (len(need) > 0) {
					t.Errorf("%s as %q: denied = %v, want %v", key.Name(), who, got, len(need) > 0)
				}
			}

			for _, rules := range sufficientACLSets(need, name) {
				req := sampleRequestsByAPI(t, name)[key]
				if rules[0].GetKind() == "cluster" {
					req = withBrokerAsConfigResource(req)
				}

				allowed := func() bool { return !denied(ada, req) }
				g.changeACLs(rules, nil)
				testkit.Eventually(g.t, fmt.Sprintf("%s is allowed by %v", key.Name(), rules), allowed)
				for _, r := range rules {
					deny := []*multiraftv1.AccessRule{{
						Principal: r.GetPrincipal(),
						Operation: r.GetOperation(),
						Kind:      r.GetKind(),
						Name:      r.GetName(),
						Deny:      true,
					}}

					g.changeACLs(deny, nil)
					testkit.Eventually(g.t, fmt.Sprintf("%s is refused where %v is denied", key.Name(), r),
						func() bool { return !allowed() })
					g.changeACLs(nil, deny)
					testkit.Eventually(g.t, key.Name()+" is allowed again", allowed)
				}

				g.changeACLs(nil, rules)
				testkit.Eventually(g.t, key.Name()+" is refused again", func() bool { return !allowed() })
			}
		}
	})
}

// isDenied sends a request and reports whether authorization failed. A listing omits denied
// resources, so an empty list counts as a denial.
func (g *authCluster) isDenied(cl *kgo.Client, req kmsg.Request) bool {
	g.t.Helper()
	resp := sendRequestToNode[kmsg.Response](g.cluster, cl, 1, req)
	if listed, ok := resp.(*kmsg.ListGroupsResponse); ok {
		return len(listed.Groups) == 0
	}
	if listed, ok := resp.(*kmsg.ListTransactionsResponse); ok {
		return len(listed.TransactionStates) == 0
	}
	return hasAuthorizationError(reflect.ValueOf(resp).Elem())
}

// withBrokerAsConfigResource changes a request that describes or alters configs so that it refers
// to broker 1 instead of a topic. It returns other requests unchanged.
func withBrokerAsConfigResource(req kmsg.Request) kmsg.Request {
	switch r := req.(type) {
	case *kmsg.DescribeConfigsRequest:
		r.Resources[0].ResourceType = kmsg.ConfigResourceTypeBroker
		r.Resources[0].ResourceName = "1"
	case *kmsg.AlterConfigsRequest:
		r.Resources[0].ResourceType = kmsg.ConfigResourceTypeBroker
		r.Resources[0].ResourceName = "1"
	case *kmsg.IncrementalAlterConfigsRequest:
		r.Resources[0].ResourceType = kmsg.ConfigResourceTypeBroker
		r.Resources[0].ResourceName = "1"
	}
	return req
}

// sufficientACLSets returns up to two sets of ACLs, each of which should be enough to authorize a
// request. The first has the required ACLs on the named consumer group, topic and transactional ID.
// The second has only the ACL on the cluster.
func sufficientACLSets(required map[acl.Kind]acl.Operation, name string) (sets [][]*multiraftv1.AccessRule) {
	var own []*multiraftv1.AccessRule
	for _, kind := range []acl.Kind{acl.Group, acl.Topic, acl.TransactionalID} {
		if op := required[kind]; op != 0 {
			own = append(own, allowRule("ada", op, kind, name))
		}
	}

	if len(own) > 0 {
		sets = append(sets, own)
	}
	if op := required[acl.Cluster]; op != 0 {
		sets = append(sets, []*multiraftv1.AccessRule{allowRule("ada", op, acl.Cluster, "")})
	}
	return sets
}
