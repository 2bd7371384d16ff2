package kafka_test

import (
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/client"
	v1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// nonAdminRequests lists, by protocol, the requests whose outcome is not written to the audit log.
// Every other request needs a case in auditCases.
var nonAdminRequests = map[string]string{
	"gRPC": `InitProducer Append AppendOnce Read Describe ListDeletedTopics ListAutoCreateBlocks ListTopics ClusterStatus
		InitTransactions CommitTransactionOffsets EndTransaction
		ClusterHealth DescribeGroup NodeStatus CanStop GetTrace ListConsumerGroups DescribeConsumerGroup ConsumerHeartbeat
		ListClients MeasureLag ListUsers ListRules ExplainAccess ListTransactions DescribeTransaction DescribeRebalancing
		DescribeTraffic RecordTopicUse
		DescribeClusterDefaults DescribeRegistry FindCorruptPack VerifyRemoteObjects FindRemoteObject
		ListMirrors CopyOffsets ReportMirrors
		ListQueues DescribeQueue DescribeQueuePartition Receive Acknowledge AcknowledgeBatch`,
	"Kafka": `Produce Fetch ListOffsets OffsetFetch FindCoordinator JoinGroup Heartbeat LeaveGroup SyncGroup DescribeGroups
		ListGroups ApiVersions SASLHandshake SASLAuthenticate InitProducerID OffsetForLeaderEpoch DescribeACLs DescribeConfigs
		ListConfigResources DescribeCluster DescribeLogDirs DescribeQuorum DescribeTopicPartitions ListPartitionReassignments
		DescribeClientQuotas DescribeUserSCRAMCredentials ConsumerGroupHeartbeat ConsumerGroupDescribe
		ShareGroupHeartbeat ShareFetch ShareAcknowledge ShareGroupDescribe DescribeShareGroupOffsets
		AlterReplicaLogDirs CreateDelegationToken RenewDelegationToken ExpireDelegationToken DescribeDelegationToken
		AddPartitionsToTxn AddOffsetsToTxn EndTxn TxnOffsetCommit DescribeProducers ListTransactions DescribeTransactions`,
	"POST": `/v1/topics/{topic}/records /v1/queues/{queue}/ /v1/queues/{queue}/receive
		/v1/queues/{queue}/redrive /log-in /sign-out`,
}

// auditCase is a request, and the audit log lines that it must produce in a cluster of three nodes
// without authorization. The lines are separated by " | ". Each has the decision, the operation,
// the target and the details, as in "done add-partitions topic:k partitions=2".
type auditCase struct {
	// request is a gRPC request, a Kafka request, a kafkaRequestToNode (a Kafka request for a
	// specific node) or a consoleForm (a form submitted in the web console).
	request any
	want    string
}

// auditSecret is sent in request fields that may hold a secret. It must never appear in the audit
// log.
const auditSecret = "do-not-log-this-32-byte-password"

// auditCases creates the topics and consumer groups that the cases need, and returns the cases in
// the order in which they must run.
func auditCases(c *auditedCluster) (cases []auditCase) {
	addQueueWithDeadRecord(c, "dead")
	id := c.addTopic("t", 1)
	for _, name := range []string{"gone", "k", "k-gone", "k-zero"} {
		c.addTopic(name, 1)
	}

	_, err := c.goClient.AppendOnce(c.ctx, "t", 0, client.Record{Value: []byte(auditSecret)})
	must(c.t, err)
	mirrored := c.addTopic("mirrored", 1)
	moved := c.addTopic("moved", uint32(len(c.Nodes)))
	c.awaitTopic("moved")

	// Give consumer group g an offset in a second topic, so that g still exists after a test case
	// deletes its offset in topic t.
	c.addConsumerGroup("g", moved)
	leader := c.awaitTopic("t")
	coordinator := c.addConsumerGroup("g", id)

	for _, more := range [][]auditCase{
		grpcTopicCases(id, leader), grpcAccessCases(c), consoleCases(c, id, leader), kafkaTopicCases(leader),
		kafkaGroupCases(coordinator), kafkaAccessCases(), grpcMirrorCases(mirrored), grpcQueueCases(mirrored),
		kafkaShareCases(c), abortTransactionCases(leader), grpcGroupCases(id), grpcNodeCases(testkit.ReserveAddr(c.t)),
	} {
		cases = append(cases, more...)
	}

	return cases
}

func grpcTopicCases(id uint64, leader raftcore.NodeID) []auditCase {
	create := &v1.CreateTopicRequest{Name: "new", Partitions: 1, Replicas: 1, RequestId: make([]byte, 16)}
	alter := &v1.AlterTopicRequest{
		Topic:       &v1.AlterTopicRequest_TopicId{TopicId: id},
		RetentionMs: proto.Int64(86_400_000),
	}
	grow := &v1.AddPartitionsRequest{Topic: &v1.AddPartitionsRequest_Name{Name: "new"}, Partitions: 2}
	return []auditCase{
		{create, "done create-topic topic:new partitions=1 replicas=1"},
		{create, "unchanged create-topic topic:new partitions=1 replicas=1"},
		{&v1.CreateTopicRequest{Name: "a\"}\n{\"b"}, "failed create-topic topic:a\"}\n{\"b partitions=0 replicas=0"},
		{alter, "done alter-topic topic:t retention_ms=86400000"},
		{alter, "unchanged alter-topic topic:t retention_ms=86400000"},
		{&v1.AlterTopicRequest{Topic: alter.Topic, Compacting: new(false)},
			"unchanged alter-topic topic:t compacting=false"},
		{grow, "done add-partitions topic:new partitions=2"},
		{grow, "unchanged add-partitions topic:new partitions=2"},
		{&v1.DeleteRecordsRequest{TopicId: id}, "unchanged delete-records topic:t/0 before=0"},
		{&v1.DeleteRecordsRequest{TopicId: id, BeforeOffset: 999}, "failed delete-records topic:t/0 before=999"},
		{&v1.KeepDeletedTopicsRequest{KeepMs: 600_000}, "done set-undelete-period cluster keep_ms=600000"},
		{&v1.KeepDeletedTopicsRequest{KeepMs: 600_000}, "unchanged set-undelete-period cluster keep_ms=600000"},
		{&v1.DeleteTopicRequest{Topic: &v1.DeleteTopicRequest_Name{Name: "gone"}}, "done delete-topic topic:gone"},
		{&v1.DeleteTopicRequest{Topic: &v1.DeleteTopicRequest_Name{Name: "none"}, Now: true},
			"failed delete-topic topic:none now=true"},
		{&v1.UndeleteTopicRequest{Topic: &v1.UndeleteTopicRequest_Name{Name: "gone"}, NewName: "back"},
			"done undelete-topic topic:gone new_name=back"},
		{&v1.BlockAutoCreateRequest{Blocks: []*v1.AutoCreateBlock{{Name: "blocked", Reason: "test"}}},
			"done block-auto-create topic:blocked"},
		{&v1.UnblockAutoCreateRequest{Name: "blocked"}, "done unblock-auto-create topic:blocked"},
		{&v1.UnblockAutoCreateRequest{All: true}, "unchanged unblock-auto-create cluster"},
		{&v1.TransferLeaderRequest{Topic: "t", NodeId: uint64(leader)},
			fmt.Sprint("unchanged transfer-leader topic:t/0 node=", leader)},
		{&v1.MovePartitionRequest{Topic: "t", Cancel: true}, "unchanged cancel-move topic:t/0"},
		{&v1.MovePartitionRequest{Topic: "moved", Nodes: []uint64{1, 2}},
			"done move-partition topic:moved/0 nodes=1,2"},
		{&v1.UnpinPartitionsRequest{Topic: "moved", Partition: new(uint32(0))}, "done unpin-partitions topic:moved/0"},
		{&v1.UnpinPartitionsRequest{Topic: "moved"}, "unchanged unpin-partitions topic:moved"},
		{&v1.DropCorruptPackRequest{Topic: "t", FirstOffset: 3, LastOffset: 7},
			"failed drop-corrupt-pack topic:t/0 first_offset=3 last_offset=7"},
		{&v1.ClaimRemoteStorageRequest{}, "failed claim-remote-storage cluster"},
		{&v1.SetRebalancingRequest{}, "done set-rebalancing cluster enabled=false"},
		{&v1.SetRebalancingRequest{}, "unchanged set-rebalancing cluster enabled=false"},
		{&v1.SetSealingRequest{Paused: true}, "done set-sealing cluster paused=true"},
		{&v1.SetSealingRequest{Paused: true}, "unchanged set-sealing cluster paused=true"},
		{&v1.EraseDeletedDataRequest{}, "done erase-deleted-data cluster"},
		{&v1.AlterClusterDefaultsRequest{Changes: []*v1.TopicSetting{{Name: "num.partitions", Value: new("4")}}},
			"done alter-configs cluster num.partitions=4"},
		{&v1.AlterClusterDefaultsRequest{Changes: []*v1.TopicSetting{{Name: "log.retention.ms"}}},
			"unchanged alter-configs cluster log.retention.ms=(default)"},
	}
}

func grpcMirrorCases(id uint64) []auditCase {
	start := &v1.StartMirrorRequest{TopicId: id, Source: testMirrorSource}
	promote := &v1.PromoteMirrorsRequest{Cuts: []*v1.MirrorCut{{TopicId: id, Offsets: []int64{0}}}, Forced: true}
	return []auditCase{
		{&v1.CreateTopicRequest{Name: "copy", Mirror: testMirrorSource},
			"failed create-topic topic:copy partitions=0 replicas=0 source_cluster=old"},
		{start, "done start-mirror topic:mirrored source_cluster=old"},
		{start, "unchanged start-mirror topic:mirrored source_cluster=old"},
		{&v1.RecordMirrorFaultRequest{TopicId: id, Fault: &v1.MirrorFault{FromOffset: 1, ToOffset: 2}},
			"done record-mirror-fault topic:mirrored/0 from=1 to=2"},
		{&v1.AdvanceLogStartRequest{TopicId: id, Offset: 5}, "failed delete-records topic:mirrored/0 before=5"},
		{promote, "done promote-mirror topic:mirrored forced=true"},
		{promote, "unchanged promote-mirror topic:mirrored forced=true"},
	}
}

func addQueueWithDeadRecord(c *auditedCluster, name string) {
	id := c.addTopic(name, 1)
	_, err := c.goClient.AppendOnce(c.ctx, name, 0, client.Record{})
	must(c.t, err)

	queues := c.goClient.Queues()
	_, err = queues.Create(c.ctx, name, []string{name}, map[string]string{"share.auto.offset.reset": "earliest"})
	must(c.t, err)

	dead := []*v1.QueueRange{{EndOffset: 1, Cause: v1.DeadCause_DEAD_CAUSE_REJECTED}}
	must(c.t, queues.RestorePartition(c.ctx,
		&v1.RestoreQueuePartitionRequest{Group: name, TopicId: id, EndOffset: 1, Ranges: dead}))
}

func grpcQueueCases(id uint64) []auditCase {
	const limit = "share.delivery.count.limit"
	topics := []string{"mirrored"}
	create := &v1.CreateQueueRequest{Group: "jobs", Topics: topics, Settings: map[string]string{limit: "3"}}
	return []auditCase{
		{create, "done create-queue group:jobs topics=mirrored " + limit + "=3"},
		{create, "unchanged create-queue group:jobs topics=mirrored " + limit + "=3"},
		{&v1.AlterQueueRequest{Group: "jobs", Settings: map[string]string{"password": auditSecret}},
			"failed alter-queue group:jobs password=(hidden)"},
		{&v1.AlterQueueRequest{Group: "jobs", RemoveSettings: []string{limit}, RemoveTopics: topics},
			"done alter-queue group:jobs " + limit + "=(default) remove_topics=mirrored"},
		{&v1.SubscribeQueueRequest{Group: "jobs", Topics: topics}, "done subscribe-queue group:jobs topics=mirrored"},
		{&v1.ResetQueueRequest{Group: "jobs", Topic: "mirrored"},
			"done reset-queue group:jobs topic=mirrored time_ms=0"},
		{&v1.RestoreQueuePartitionRequest{Group: "jobs", TopicId: id},
			"done restore-queue group:jobs topic=mirrored partition=0 end=0"},
		{&v1.RetryDeadRecordsRequest{Group: "jobs", TopicId: id, Offset: new(int64(4))},
			"done retry-dead-records group:jobs topic=mirrored partition=0 offset=4"},
		{&v1.ClearQueueLossesRequest{Group: "jobs", TopicId: id},
			"done clear-queue-losses group:jobs topic=mirrored partition=0"},
		{&v1.RedriveDeadLettersRequest{Group: "jobs"}, "failed redrive-dead-letters group:jobs"},
		{consoleForm{"/pause-queue", "name=jobs"}, "done alter-queue group:jobs share.delivery.paused=true"},
		{consoleForm{"/resume-queue", "name=jobs"}, "done alter-queue group:jobs share.delivery.paused=(default)"},
		{consoleForm{"/retry-queue", "name=dead"}, "done retry-dead-records group:dead topic=dead partition=0"},
		{consoleForm{"/dead-records", fmt.Sprintf("name=jobs&record=%d.0.5", id)},
			"done retry-dead-records group:jobs topic=mirrored partition=0 offset=5"},
		{&v1.DeleteQueueRequest{Group: "jobs"}, "done delete-queue group:jobs"},
	}
}

func grpcAccessCases(c *auditedCluster) []auditCase {
	read := allowRule("bob", acl.Read, acl.Topic, "t")
	write := allowRule("bob", acl.Write, acl.Topic, "t")
	keys := deriveSCRAMKeys(c.t, auditSecret)
	quota := &v1.AlterUserRequest{Name: "bob", Quota: &v1.UserQuota{AppendBytes: 1 << 20}}
	return []auditCase{
		{&v1.ChangeRulesRequest{Add: []*v1.AccessRule{read}}, "failed add-acl acl:allow User:bob read topic:t"},
		{&v1.SetAuthorizationRequest{}, "unchanged set-authorization cluster on=false"},
		{&v1.SetAuthorizationRequest{Prepare: true}, "done set-authorization cluster on=false prepare=true"},
		{&v1.ChangeRulesRequest{Add: []*v1.AccessRule{read}, ValidateOnly: true},
			"unchanged add-acl cluster validate-only=true"},
		{&v1.CreateUserRequest{Name: "bob", Rules: []*v1.AccessRule{read}},
			"done create-user user:bob | done add-acl acl:allow User:bob read topic:t"},
		{&v1.CreateUserRequest{Name: "bob"}, "failed create-user user:bob"},
		{&v1.AlterUserRequest{Name: "bob", Keys: keys},
			"done set-password user:bob SCRAM-SHA-256=set SCRAM-SHA-512=set"},
		{quota, "done set-quota user:bob append_bytes=1048576 read_bytes=0"},
		{quota, "unchanged set-quota user:bob append_bytes=1048576 read_bytes=0"},
		{&v1.AlterUserRequest{Quota: &v1.UserQuota{ReadBytes: 1 << 30}},
			"done set-quota cluster append_bytes=0 read_bytes=1073741824"},
		{&v1.AlterQuotaRequest{Quota: &v1.ClientQuota{
			User: new("bob"), ClientId: new(""), Limits: map[string]float64{"request_percentage": 0.5},
		}}, "done set-quota user:bob client-id=(default) request_percentage=0.5"},
		{&v1.ChangeRulesRequest{Remove: []*v1.AccessRule{write}},
			"unchanged remove-acl acl:allow User:bob write topic:t"},
		{&v1.ChangeRulesRequest{Add: []*v1.AccessRule{read, write}},
			"unchanged add-acl acl:allow User:bob read topic:t | done add-acl acl:allow User:bob write topic:t"},
		{&v1.SignOutRequest{Name: "bob"}, "done sign-out user:bob"},
		{&v1.DeleteUserRequest{Name: "bob"}, "done delete-user user:bob"},
		{&v1.SetAuthorizationRequest{AuthenticationRequired: new(false)},
			"unchanged set-authentication cluster required=false"},
		// authorization is off
		{&v1.SetAuthorizationRequest{AuthenticationRequired: new(true)},
			"refused set-authentication cluster required=true"},
		// fails because the nodes have no TLS certificates
		{&v1.SetAuthorizationRequest{On: true}, "failed set-authorization cluster on=true"},
	}
}

// abortTransactionCases returns requests that try to abort a transaction when none is open.
// TestTransactionAdmin checks the audit log lines of real aborts.
func abortTransactionCases(leader raftcore.NodeID) []auditCase {
	return []auditCase{
		{&v1.AbortTransactionRequest{TransactionalId: "none"}, "failed abort-transaction transactional-id:none"},
		{kafkaRequestToNode{leader, abortMarkerRequest("t", 7, 0, 0, 9)},
			"unchanged abort-transaction topic:t/0 producer_id=7 | failed abort-transaction topic:t/9 producer_id=7"},
	}
}

func grpcGroupCases(id uint64) []auditCase {
	return []auditCase{
		{&v1.CommitOffsetsRequest{Group: "h", Offsets: []*v1.OffsetToCommit{{TopicId: id, Offset: 1}}},
			"done reset-offsets group:h topic=t offsets=0:1"},
		{&v1.CommitOffsetsRequest{Group: "h", ResetId: "r", Offsets: []*v1.OffsetToCommit{{TopicId: id, Offset: 2}}},
			"done reset-offsets group:h topic=t offsets=0:2"},
		{
			&v1.CommitOffsetsRequest{
				Group:       "h",
				MemberId:    "member",
				MemberEpoch: 1,
				Offsets:     []*v1.OffsetToCommit{{TopicId: id}},
			},
			"",
		},
		{&v1.DeleteConsumerGroupRequest{Group: "h"}, "done delete-group group:h"},
		{&v1.DeleteConsumerGroupRequest{Group: "h"}, "failed delete-group group:h"},
	}
}

// grpcNodeCases returns the requests that add and then remove a node. That node is never started.
func grpcNodeCases(addr string) []auditCase {
	const version = uint32(raftcore.LatestSupportedVersion)
	addrs := fmt.Sprintf("client_addr=%s peer_addr=%[1]s", addr)
	return []auditCase{
		{&v1.FinalizeUpgradeRequest{}, fmt.Sprint("unchanged finalize-upgrade cluster version=", version)},
		{&v1.JoinNodeRequest{StoreId: auditSecret, ClientAddr: addr, PeerAddr: addr, Rules: version},
			"done join-node node:4 " + addrs},
		{
			&v1.RegisterNodeRequest{
				NodeId:      4,
				StoreId:     auditSecret,
				StartNumber: 1,
				ClientAddr:  addr,
				PeerAddr:    addr,
				Rules:       version,
			},
			"done register-node node:4 " + addrs,
		},
		{&v1.DrainNodeRequest{NodeId: 1, Cancel: true}, "unchanged cancel-drain node:1"},
		{&v1.DemoteNodeRequest{NodeId: 1, Cancel: true}, "unchanged demote-node node:1 cancel=true"},
		{&v1.DrainNodeRequest{NodeId: 4}, "done drain-node node:4"},
		{&v1.DrainNodeRequest{NodeId: 4, Cancel: true}, "done cancel-drain node:4"},
		{&v1.RemoveNodeRequest{NodeId: 4, Force: true}, "done remove-node node:4 force=true"},
	}
}

func consoleCases(c *auditedCluster, id uint64, leader raftcore.NodeID) []auditCase {
	topic := fmt.Sprint("name=edited&confirm=edited&topic_id=", c.addTopic("edited", 1))
	c.awaitTopic("edited")
	c.addConsumerGroup("web", id)
	rule, err := proto.Marshal(&v1.AccessRule{
		Principal:   "User:web",
		Operation:   "read",
		Kind:        "topic",
		Name:        "t",
		Host:        "10.0.0.0/8",
		HostIsRange: true,
	})
	must(c.t, err)
	return []auditCase{
		{consoleForm{"/edit-setting", topic + "&setting=segment.ms&value=1000"},
			"done alter-topic topic:edited segment.ms=1000"},
		{consoleForm{"/append", topic + "&value_format=plain&value=" + auditSecret + "&headers=h:" + auditSecret},
			"done append-record topic:edited/0 offset=0"},
		{consoleForm{"/delete-records", topic + "&offsets=1"}, "done delete-records topic:edited/0 before=1"},
		{consoleForm{"/register-schema", `subject=s&type=AVRO&schema="int"`},
			"done register-schema subject:s version=1 id=1"},
		{consoleForm{"/add-partitions", topic + "&partitions=2"}, "done add-partitions topic:edited partitions=2"},
		{consoleForm{"/delete-topic", topic}, "done delete-topic topic:edited"},
		{consoleForm{"/undelete-topic", topic}, "done undelete-topic topic:edited"},
		{consoleForm{"/create-user", "name=web"}, "done create-user user:web"},
		{consoleForm{"/set-password", "name=web&password=" + auditSecret + "&password_again=" + auditSecret},
			"done set-password user:web SCRAM-SHA-256=set SCRAM-SHA-512=set"},
		{
			consoleForm{
				"/add-acl",
				"principal=User:web&permission=allow&operation=read&kind=topic&resource=t&pattern=literal&host=10.0.0.0/8",
			},
			"done add-acl acl:allow User:web read topic:t from 10.0.0.0/8",
		},
		{consoleForm{"/remove-acl", "confirm=User:web&acl=" + base64.RawURLEncoding.EncodeToString(rule)},
			"done remove-acl acl:allow User:web read topic:t from 10.0.0.0/8"},
		{consoleForm{"/set-groups", "name=web&groups=a,b"}, "done set-groups user:web groups=a,b"},
		{consoleForm{"/delete-user", "name=web&confirm=web"}, "done delete-user user:web"},
		{consoleForm{"/create", "name=web&partitions=1&replicas=1"},
			"done create-topic topic:web partitions=1 replicas=1"},
		{consoleForm{"/reset", fmt.Sprint("group=web&to=0:1&topic_id=", id)},
			"done reset-offsets group:web topic=t offsets=0:1"},
		{consoleForm{"/delete-group", "name=web&confirm=web"}, "done delete-group group:web"},
		{consoleForm{"/lead", fmt.Sprint("topic=t&partition=0&node=", leader)},
			fmt.Sprint("unchanged transfer-leader topic:t/0 node=", leader)},
	}
}

func kafkaTopicCases(leader raftcore.NodeID) []auditCase {
	const timeout, topic = 20_000, kmsg.ConfigResourceTypeTopic
	text := kmsg.StringPtr
	topics := func(names string) (all []kmsg.CreateTopicsRequestTopic) {
		for name := range strings.FieldsSeq(names) {
			all = append(all, kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1, ReplicationFactor: 1})
		}
		return all
	}

	truncate := kafkaRequestToNode{
		leader,
		&kmsg.DeleteRecordsRequest{
			TimeoutMillis: timeout,
			Topics: []kmsg.DeleteRecordsRequestTopic{{
				Topic:      "t",
				Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}, {Partition: 9}},
			}},
		},
	}

	return []auditCase{
		{&kmsg.CreateTopicsRequest{TimeoutMillis: timeout, Topics: topics("k-new t")},
			"done create-topic topic:k-new partitions=1 replicas=3 retention_ms=604800000 | failed create-topic " +
				"topic:t partitions=1 replicas=1"},
		{&kmsg.CreateTopicsRequest{ValidateOnly: true, Topics: topics("k-dry")},
			"unchanged create-topic topic:k-dry validate_only=true partitions=1 replicas=1"},
		{
			&kmsg.MetadataRequest{
				AllowAutoTopicCreation: true,
				Topics:                 []kmsg.MetadataRequestTopic{{Topic: text("k-auto")}},
			},
			"done auto-create-topic topic:k-auto partitions=4 replicas=3 retention_ms=604800000",
		},
		{
			&kmsg.CreatePartitionsRequest{
				TimeoutMillis: timeout,
				Topics:        []kmsg.CreatePartitionsRequestTopic{{Topic: "k", Count: 2}, {Topic: "none", Count: 2}},
			},
			"done add-partitions topic:k partitions=2 | failed add-partitions topic:none partitions=2",
		},
		{
			&kmsg.DeleteTopicsRequest{
				TimeoutMillis: timeout,
				Topics:        []kmsg.DeleteTopicsRequestTopic{{Topic: text("k-gone")}, {Topic: text("none")}},
			},
			"done delete-topic topic:k-gone | failed delete-topic topic:none",
		},
		// With a timeout of 0, the client receives REQUEST_TIMED_OUT although the topic is deleted.
		{&kmsg.DeleteTopicsRequest{Topics: []kmsg.DeleteTopicsRequestTopic{{Topic: text("k-zero")}}},
			"done delete-topic topic:k-zero"},
		{truncate, "done delete-records topic:t/0 before=1 | failed delete-records topic:t/9 before=0"},
		{truncate, "unchanged delete-records topic:t/0 before=1 | failed delete-records topic:t/9 before=0"},
		{&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{
			{
				ResourceType: topic,
				ResourceName: "k",
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{
					Name:  "max.message.bytes",
					Value: text("2000"),
				}},
			},
			{
				ResourceType: kmsg.ConfigResourceTypeBroker,
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{
					Name:  "ssl.key.password",
					Value: text(auditSecret),
				}},
			},
		}},
			`done alter-topic topic:k max.message.bytes=2000 | failed alter-configs cluster type=BROKER name="" ssl.key.password=(hidden)`},
		{&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeBroker,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{
				Name:  "offsets.retention.minutes",
				Value: text("20000"),
			}},
		}}}, `done alter-configs cluster offsets.retention.minutes=20000`},
		{
			&kmsg.AlterConfigsRequest{
				ValidateOnly: true,
				Resources:    []kmsg.AlterConfigsRequestResource{{ResourceType: topic, ResourceName: "k"}},
			},
			"unchanged alter-topic topic:k validate_only=true",
		},
		{
			&kmsg.ElectLeadersRequest{
				TimeoutMillis: timeout,
				Topics:        []kmsg.ElectLeadersRequestTopic{{Topic: "t", Partitions: []int32{0, 9}}},
			},
			"unchanged transfer-leader topic:t/0 | failed transfer-leader topic:t/9",
		},
		{
			&kmsg.AlterPartitionAssignmentsRequest{
				TimeoutMillis:                timeout,
				AllowReplicationFactorChange: true,
				Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{
					{
						Topic: "k",
						Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{
							{Replicas: []int32{9}},
							{Replicas: []int32{1, 2}},
						},
					},
					{Topic: "t", Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{}}},
				},
			},
			"failed move-partition topic:k/0 nodes=9 | done move-partition topic:k/0 nodes=1,2 | unchanged " +
				"cancel-move topic:t/0",
		},
	}
}

func kafkaGroupCases(coordinator raftcore.NodeID) []auditCase {
	commit := func(member string, generation int32) kafkaRequestToNode {
		return kafkaRequestToNode{
			coordinator,
			offsetRequestByName{
				&kmsg.OffsetCommitRequest{
					Group:      "g",
					MemberID:   member,
					Generation: generation,
					Topics: []kmsg.OffsetCommitRequestTopic{
						{Topic: "t", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1}}},
						{Topic: "none", Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}, {Partition: 1}}},
					},
				},
			},
		}
	}

	const reset = "done reset-offsets group:g topic=t offsets=0:1 | failed reset-offsets group:g " +
		"topic=none offsets=0:0,1:0"
	deleteOffset := kafkaRequestToNode{
		coordinator,
		&kmsg.OffsetDeleteRequest{
			Group: "g",
			Topics: []kmsg.OffsetDeleteRequestTopic{{
				Topic:      "t",
				Partitions: []kmsg.OffsetDeleteRequestTopicPartition{{}},
			}},
		},
	}

	return []auditCase{
		{commit("", -1), reset},
		// A commit with generation -1 is audited as an offset reset, even if it has a member ID.
		{commit("member", -1), reset},
		{commit("member", 1), ""},
		{deleteOffset, "done delete-offsets group:g topic=t partitions=0"},
		{deleteOffset, "unchanged delete-offsets group:g topic=t partitions=0"},
		{kafkaRequestToNode{coordinator, &kmsg.DeleteGroupsRequest{Groups: []string{"g", "none"}}},
			"done delete-group group:g | failed delete-group group:none"},
	}
}

func kafkaAccessCases() []auditCase {
	creation := kmsg.CreateACLsRequestCreation{
		ResourceType:        kmsg.ACLResourceTypeTopic,
		ResourceName:        "t",
		ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal:           "User:eve",
		Host:                "*",
		Operation:           kmsg.ACLOperationRead,
		PermissionType:      kmsg.ACLPermissionTypeAllow,
	}

	invalid := creation
	invalid.Principal = "eve"
	deletion := &kmsg.DeleteACLsRequest{
		Filters: []kmsg.DeleteACLsRequestFilter{{
			ResourceType:        kmsg.ACLResourceTypeAny,
			ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
			Principal:           new("User:eve"),
			Operation:           kmsg.ACLOperationAny,
			PermissionType:      kmsg.ACLPermissionTypeAny,
		}},
	}

	quota := []kmsg.AlterClientQuotasRequestEntry{{
		Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: new("eve")}},
		Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1 << 20}},
	}}
	return []auditCase{
		{&kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{creation, invalid}},
			"done add-acl acl:allow User:eve read topic:t | failed add-acl acl:allow eve read topic:t"},
		{deletion, "done remove-acl acl:allow User:eve read topic:t"},
		{deletion,
			"unchanged remove-acl acl-filter permission=ANY principal=User:eve operation=ANY type=ANY name=(any) " +
				"pattern=ANY host=(any)"},
		{&kmsg.AlterClientQuotasRequest{Entries: quota, ValidateOnly: true},
			"unchanged set-quota user:eve validate_only=true producer_byte_rate=1048576"},
		{&kmsg.AlterClientQuotasRequest{Entries: quota}, "done set-quota user:eve append_bytes=1048576"},
		{&kmsg.AlterUserSCRAMCredentialsRequest{
			Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{{
				Name:           "eve",
				Mechanism:      1,
				Iterations:     4096,
				Salt:           []byte(auditSecret),
				SaltedPassword: []byte(auditSecret),
			}},
			Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: "none", Mechanism: 1}},
		}, "done set-password user:eve SCRAM-SHA-256=set | failed set-password user:none"},
	}
}
