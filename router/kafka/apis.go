package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/kafka/internal/admin"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// buildResponseFunc builds the response to a request that a startRequestFunc has started. It
// returns nil if the request gets no response.
type buildResponseFunc func(context.Context) kmsg.Response

// startRequestFunc starts handling a request, and must not block. It returns a function that the
// connection calls later to build the response.
type startRequestFunc func(context.Context, *conn, kmsg.Request) buildResponseFunc

// apiSpec describes one supported Kafka request type: its versions, handler and required ACLs. The
// startRequest function runs on the connection's read goroutine, in request order, and must not
// block. The responses are then built one at a time, in the same order.
type apiSpec struct {
	key                    kmsg.Key
	minVersion, maxVersion int16
	startRequest           startRequestFunc
	requiredACLs           handler.RequiredOps
}

// noACLRequired marks the requests that any client may send, such as ApiVersions and the SASL
// requests.
var noACLRequired handler.RequiredOps

// supportedAPIs returns the table of supported request types. It includes old request versions,
// because clients that do not negotiate with ApiVersions send those.
func supportedAPIs(l *listener) apiTable {
	return apiTable{
		{kmsg.Produce, 3, 13, l.recordHandler.produce,
			handler.RequiredOps{Topic: acl.Write, TransactionalID: acl.Write}},
		{kmsg.Fetch, 4, 18, l.recordHandler.fetch, handler.RequiredOps{Topic: acl.Read}},
		{kmsg.ListOffsets, 0, 11, blockingHandler(l.recordHandler.listOffsets),
			handler.RequiredOps{Topic: acl.Describe}},
		{kmsg.Metadata, 0, 13, blockingHandlerWithConn(l.metadataHandler.metadata),
			handler.RequiredOps{Topic: acl.Describe}},
		{kmsg.OffsetCommit, 2, 10, blockingHandlerWithClientID(l.groups.OffsetCommit),
			handler.RequiredOps{Group: acl.Read, Topic: acl.Read}},
		{kmsg.OffsetFetch, 1, 10, blockingHandlerWithClientID(l.groups.OffsetFetch),
			handler.RequiredOps{Group: acl.Describe, Topic: acl.Describe}},
		{kmsg.FindCoordinator, 0, 6, blockingHandlerWithConn(l.metadataHandler.findCoordinator),
			handler.RequiredOps{Group: acl.Describe, TransactionalID: acl.Describe}},
		{kmsg.JoinGroup, 0, 9, blockingHandlerWithClientID(l.groups.JoinGroup), handler.RequiredOps{Group: acl.Read}},
		{kmsg.Heartbeat, 0, 4, blockingHandler(l.groups.Heartbeat), handler.RequiredOps{Group: acl.Read}},
		{kmsg.LeaveGroup, 0, 5, blockingHandler(l.groups.LeaveGroup), handler.RequiredOps{Group: acl.Read}},
		{kmsg.SyncGroup, 0, 5, blockingHandler(l.groups.SyncGroup), handler.RequiredOps{Group: acl.Read}},
		{kmsg.DescribeGroups, 0, 6, blockingHandler(l.groups.DescribeGroups), handler.RequiredOps{Group: acl.Describe}},
		{kmsg.ListGroups, 0, 5, blockingHandler(l.groups.ListGroups),
			handler.RequiredOps{Group: acl.Describe, Cluster: acl.Describe}},
		{kmsg.ApiVersions, 0, 5, blockingHandler(l.apiVersions), noACLRequired},
		{kmsg.SASLHandshake, 0, 1, startSASLHandshake, noACLRequired},
		{kmsg.SASLAuthenticate, 0, 2, startSASLAuthenticate, noACLRequired},
		{kmsg.CreateTopics, 0, 7, blockingHandler(l.admin.Topics.CreateTopics),
			handler.RequiredOps{Cluster: acl.Create, Topic: acl.Create}},
		{kmsg.DeleteTopics, 0, 6, blockingHandler(l.admin.Topics.DeleteTopics), handler.RequiredOps{Topic: acl.Delete}},
		{kmsg.DeleteRecords, 0, 2, blockingHandler(l.recordHandler.deleteRecords),
			handler.RequiredOps{Topic: acl.Delete}},
		{kmsg.CreatePartitions, 0, 3, blockingHandler(l.admin.Topics.CreatePartitions),
			handler.RequiredOps{Topic: acl.Alter}},
		{kmsg.InitProducerID, 0, 5, blockingHandlerWithConn(l.initProducerID),
			handler.RequiredOps{Cluster: acl.IdempotentWrite, Topic: acl.Write, TransactionalID: acl.Write}},
		{kmsg.AddPartitionsToTxn, 0, 3, blockingTxnHandler(l.txn.AddPartitions),
			handler.RequiredOps{Topic: acl.Write, TransactionalID: acl.Write}},
		{kmsg.AddOffsetsToTxn, 0, 4, blockingTxnHandler(l.txn.AddOffsets),
			handler.RequiredOps{Group: acl.Read, TransactionalID: acl.Write}},
		{kmsg.EndTxn, 0, 5, blockingTxnHandler(l.txn.EndTxn), handler.RequiredOps{TransactionalID: acl.Write}},
		{kmsg.TxnOffsetCommit, 0, 5, blockingTxnHandler(l.txn.CommitOffsets),
			handler.RequiredOps{Group: acl.Read, Topic: acl.Read, TransactionalID: acl.Write}},
		{kmsg.OffsetForLeaderEpoch, 2, 4, blockingHandler(l.recordHandler.offsetForLeaderEpoch),
			handler.RequiredOps{Topic: acl.Describe}},
		{kmsg.DescribeACLs, 1, 3, blockingHandler(l.admin.Security.DescribeACLs),
			handler.RequiredOps{Cluster: acl.Describe}},
		{kmsg.CreateACLs, 1, 3, blockingHandler(l.admin.Security.CreateACLs), handler.RequiredOps{Cluster: acl.Alter}},
		{kmsg.DeleteACLs, 1, 3, blockingHandler(l.admin.Security.DeleteACLs), handler.RequiredOps{Cluster: acl.Alter}},
		{kmsg.DeleteGroups, 0, 3, blockingHandler(l.groups.DeleteGroups), handler.RequiredOps{Group: acl.Delete}},
		{kmsg.OffsetDelete, 0, 0, blockingHandler(l.groups.OffsetDelete),
			handler.RequiredOps{Group: acl.Delete, Topic: acl.Read}},
		{kmsg.DescribeConfigs, 0, 4, blockingHandler(l.admin.Configs.DescribeConfigs),
			handler.RequiredOps{Cluster: acl.DescribeConfigs, Topic: acl.DescribeConfigs}},
		{kmsg.AlterConfigs, 0, 2, blockingHandler(l.admin.Configs.AlterConfigs),
			handler.RequiredOps{Cluster: acl.AlterConfigs, Topic: acl.AlterConfigs}},
		{kmsg.IncrementalAlterConfigs, 0, 1, blockingHandler(l.admin.Configs.IncrementalAlterConfigs),
			handler.RequiredOps{Cluster: acl.AlterConfigs, Topic: acl.AlterConfigs}},
		{kmsg.ListConfigResources, 0, 1, blockingHandler(l.admin.Configs.ListConfigResources),
			handler.RequiredOps{Cluster: acl.DescribeConfigs}},
		{kmsg.DescribeCluster, 0, 2, blockingHandler(l.metadataHandler.describeCluster), noACLRequired},
		{kmsg.DescribeLogDirs, 0, 5, blockingHandler(l.admin.Cluster.DescribeLogDirs),
			handler.RequiredOps{Cluster: acl.Describe}},
		{kmsg.AlterReplicaLogDirs, 1, 2, blockingHandler(l.admin.Cluster.AlterLogDirs),
			handler.RequiredOps{Cluster: acl.Alter}},
		{kmsg.DescribeQuorum, 0, 2, blockingHandler(l.admin.Cluster.DescribeQuorum),
			handler.RequiredOps{Cluster: acl.Describe}},
		{kmsg.DescribeTopicPartitions, 0, 0, blockingHandlerWithConn(l.metadataHandler.describeTopicPartitions),
			handler.RequiredOps{Topic: acl.Describe}},
		{kmsg.ElectLeaders, 0, 2, blockingHandler(l.admin.Placement.ElectLeaders),
			handler.RequiredOps{Cluster: acl.Alter}},
		{kmsg.AlterPartitionAssignments, 0, 1, blockingHandler(l.admin.Placement.AlterReassignments),
			handler.RequiredOps{Cluster: acl.Alter}},
		{kmsg.ListPartitionReassignments, 0, 0, blockingHandler(l.admin.Placement.ListReassignments),
			handler.RequiredOps{Cluster: acl.Describe}},
		{kmsg.DescribeClientQuotas, 0, 1, blockingHandler(l.admin.Security.DescribeClientQuotas),
			handler.RequiredOps{Cluster: acl.DescribeConfigs}},
		{kmsg.AlterClientQuotas, 0, 1, blockingHandler(l.admin.Security.AlterClientQuotas),
			handler.RequiredOps{Cluster: acl.AlterConfigs}},
		{kmsg.DescribeUserSCRAMCredentials, 0, 0, blockingHandler(l.admin.Security.DescribeCredentials),
			handler.RequiredOps{Cluster: acl.Describe}},
		{kmsg.AlterUserSCRAMCredentials, 0, 0, blockingHandler(l.admin.Security.AlterCredentials),
			handler.RequiredOps{Cluster: acl.Alter}},
		{kmsg.CreateDelegationToken, 1, 3, blockingHandler(admin.RejectDelegationToken), noACLRequired},
		{kmsg.RenewDelegationToken, 1, 2, blockingHandler(admin.RejectDelegationToken), noACLRequired},
		{kmsg.ExpireDelegationToken, 1, 2, blockingHandler(admin.RejectDelegationToken), noACLRequired},
		{kmsg.DescribeDelegationToken, 1, 3, blockingHandler(admin.RejectDelegationToken), noACLRequired},
		{kmsg.DescribeProducers, 0, 0, blockingHandler(l.txn.DescribeProducers), handler.RequiredOps{Topic: acl.Read}},
		{kmsg.ListTransactions, 0, 2, blockingHandler(l.txn.ListTransactions),
			handler.RequiredOps{TransactionalID: acl.Describe}},
		{kmsg.DescribeTransactions, 0, 0, blockingHandler(l.txn.DescribeTransactions),
			handler.RequiredOps{TransactionalID: acl.Describe}},
		{kmsg.WriteTxnMarkers, 1, 2, blockingHandler(l.txn.WriteTxnMarkers), handler.RequiredOps{Cluster: acl.Alter}},
		{kmsg.ConsumerGroupHeartbeat, 0, 1, blockingHandlerWithClientID(l.groups.ConsumerHeartbeat),
			handler.RequiredOps{Group: acl.Read, Topic: acl.Describe}},
		{kmsg.ConsumerGroupDescribe, 0, 1, blockingHandler(l.groups.DescribeConsumerGroups),
			handler.RequiredOps{Group: acl.Describe}},
		{kmsg.ShareGroupHeartbeat, 1, 1, blockingHandlerWithClientID(l.shareGroups.Heartbeat),
			handler.RequiredOps{Group: acl.Read, Topic: acl.Read}},
		{kmsg.ShareFetch, 1, 2, l.startShareFetch, handler.RequiredOps{Group: acl.Read, Topic: acl.Read}},
		{kmsg.ShareAcknowledge, 1, 2, l.startShareAcknowledge, handler.RequiredOps{Group: acl.Read, Topic: acl.Read}},
		{kmsg.ShareGroupDescribe, 1, 1, blockingHandler(l.shareAdmin.Describe),
			handler.RequiredOps{Group: acl.Describe}},
		{kmsg.DescribeShareGroupOffsets, 0, 1, blockingHandler(l.shareAdmin.DescribeOffsets),
			handler.RequiredOps{Group: acl.Describe, Topic: acl.Describe}},
		{kmsg.AlterShareGroupOffsets, 0, 0, blockingHandler(l.shareAdmin.AlterOffsets),
			handler.RequiredOps{Group: acl.Read, Topic: acl.Read}},
		{kmsg.DeleteShareGroupOffsets, 0, 0, blockingHandler(l.shareAdmin.DeleteOffsets),
			handler.RequiredOps{Group: acl.Delete, Topic: acl.Read}},
	}
}

// blockingHandler adapts a handler that may block. The handler runs only after the responses to
// all earlier requests on the connection have been sent.
func blockingHandler[T kmsg.Request](handle func(context.Context, T) kmsg.Response) startRequestFunc {
	return func(_ context.Context, _ *conn, req kmsg.Request) buildResponseFunc {
		return func(ctx context.Context) kmsg.Response { return handle(ctx, req.(T)) }
	}
}

// blockingHandlerWithConn adapts a handler that may block and that needs the connection. The
// handler runs only after all earlier responses on the connection have been sent.
func blockingHandlerWithConn[T kmsg.Request](handle func(context.Context, *conn, T) kmsg.Response) startRequestFunc {
	return func(_ context.Context, c *conn, req kmsg.Request) buildResponseFunc {
		return func(ctx context.Context) kmsg.Response { return handle(ctx, c, req.(T)) }
	}
}

// blockingHandlerWithClientID adapts a handler that may block and that needs the request's client
// ID. It copies the ID when the request starts, because the next request overwrites conn.clientID.
func blockingHandlerWithClientID[T kmsg.Request](
	handle func(context.Context, T, string) kmsg.Response,
) startRequestFunc {
	return func(_ context.Context, c *conn, req kmsg.Request) buildResponseFunc {
		clientID := handler.ValidUTF8(c.clientID)
		return func(ctx context.Context) kmsg.Response { return handle(ctx, req.(T), clientID) }
	}
}

// apiTable lists the supported request types.
type apiTable []apiSpec

func (t apiTable) find(key int16) (apiSpec, bool) {
	i := slices.IndexFunc(t, func(o apiSpec) bool { return o.key.Int16() == key })
	if i < 0 {
		return apiSpec{}, false
	}
	return t[i], true
}
