package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/acl"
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
	requiredACLs           requiredACLOps
}

// supportedAPIs returns the table of supported request types. It includes old request versions,
// because clients that do not negotiate with ApiVersions send those.
func supportedAPIs(l *listener) apiTable {
	return apiTable{
		{kmsg.Produce, 3, 13, l.recordHandler.produce, requiredACLOps{topic: acl.Write, transactionalID: acl.Write}},
		{kmsg.Fetch, 4, 18, l.recordHandler.fetch, requiredACLOps{topic: acl.Read}},
		{kmsg.ListOffsets, 1, 11, blockingHandler(l.recordHandler.listOffsets), requiredACLOps{topic: acl.Describe}},
		{kmsg.Metadata, 0, 13, blockingHandlerWithConn(l.metadataHandler.metadata),
			requiredACLOps{topic: acl.Describe}},
		{kmsg.OffsetCommit, 2, 10, blockingHandler(l.groupHandler.offsetCommit),
			requiredACLOps{group: acl.Read, topic: acl.Read}},
		{kmsg.OffsetFetch, 1, 10, blockingHandler(l.groupHandler.offsetFetch),
			requiredACLOps{group: acl.Describe, topic: acl.Describe}},
		{kmsg.FindCoordinator, 0, 6, blockingHandlerWithConn(l.metadataHandler.findCoordinator),
			requiredACLOps{group: acl.Describe, transactionalID: acl.Describe}},
		{kmsg.JoinGroup, 0, 9, l.groupHandler.joinGroup, requiredACLOps{group: acl.Read}},
		{kmsg.Heartbeat, 0, 4, blockingHandler(l.groupHandler.heartbeat), requiredACLOps{group: acl.Read}},
		{kmsg.LeaveGroup, 0, 5, blockingHandler(l.groupHandler.leaveGroup), requiredACLOps{group: acl.Read}},
		{kmsg.SyncGroup, 0, 5, blockingHandler(l.groupHandler.syncGroup), requiredACLOps{group: acl.Read}},
		{kmsg.DescribeGroups, 0, 6, blockingHandler(l.groupHandler.describeGroups),
			requiredACLOps{group: acl.Describe}},
		{kmsg.ListGroups, 0, 5, blockingHandler(l.groupHandler.listGroups),
			requiredACLOps{group: acl.Describe, cluster: acl.Describe}},
		{kmsg.ApiVersions, 0, 5, blockingHandler(l.apiVersions), noACLRequired},
		{kmsg.SASLHandshake, 0, 1, startSASLHandshake, noACLRequired},
		{kmsg.SASLAuthenticate, 0, 2, startSASLAuthenticate, noACLRequired},
		{kmsg.CreateTopics, 0, 7, blockingHandler(l.topicHandler.createTopics),
			requiredACLOps{cluster: acl.Create, topic: acl.Create}},
		{kmsg.DeleteTopics, 0, 6, blockingHandler(l.topicHandler.deleteTopics), requiredACLOps{topic: acl.Delete}},
		{kmsg.DeleteRecords, 0, 2, blockingHandler(l.recordHandler.deleteRecords), requiredACLOps{topic: acl.Delete}},
		{kmsg.CreatePartitions, 0, 3, blockingHandler(l.topicHandler.createPartitions),
			requiredACLOps{topic: acl.Alter}},
		{kmsg.InitProducerID, 0, 5, blockingHandlerWithConn(l.initProducerID),
			requiredACLOps{cluster: acl.IdempotentWrite, topic: acl.Write, transactionalID: acl.Write}},
		{kmsg.AddPartitionsToTxn, 0, 3, blockingHandlerWithConn(l.transactionHandler.addPartitions),
			requiredACLOps{topic: acl.Write, transactionalID: acl.Write}},
		{kmsg.AddOffsetsToTxn, 0, 4, blockingHandlerWithConn(l.transactionHandler.addOffsets),
			requiredACLOps{group: acl.Read, transactionalID: acl.Write}},
		{kmsg.EndTxn, 0, 5, blockingHandlerWithConn(l.transactionHandler.endTxn),
			requiredACLOps{transactionalID: acl.Write}},
		{kmsg.TxnOffsetCommit, 0, 5, blockingHandlerWithConn(l.transactionHandler.commitOffsets),
			requiredACLOps{group: acl.Read, topic: acl.Read, transactionalID: acl.Write}},
		{kmsg.OffsetForLeaderEpoch, 2, 4, blockingHandler(l.recordHandler.offsetForLeaderEpoch),
			requiredACLOps{topic: acl.Describe}},
		{kmsg.DescribeACLs, 1, 3, blockingHandler(l.securityHandler.describeACLs),
			requiredACLOps{cluster: acl.Describe}},
		{kmsg.CreateACLs, 1, 3, blockingHandler(l.securityHandler.createACLs), requiredACLOps{cluster: acl.Alter}},
		{kmsg.DeleteACLs, 1, 3, blockingHandler(l.securityHandler.deleteACLs), requiredACLOps{cluster: acl.Alter}},
		{kmsg.DeleteGroups, 0, 3, blockingHandler(l.groupHandler.deleteGroups), requiredACLOps{group: acl.Delete}},
		{kmsg.OffsetDelete, 0, 0, blockingHandler(l.groupHandler.offsetDelete),
			requiredACLOps{group: acl.Delete, topic: acl.Read}},
		{kmsg.DescribeConfigs, 0, 4, blockingHandler(l.configHandler.describeConfigs),
			requiredACLOps{cluster: acl.DescribeConfigs, topic: acl.DescribeConfigs}},
		{kmsg.AlterConfigs, 0, 2, blockingHandler(l.configHandler.alterConfigs),
			requiredACLOps{cluster: acl.AlterConfigs, topic: acl.AlterConfigs}},
		{kmsg.IncrementalAlterConfigs, 0, 1, blockingHandler(l.configHandler.incrementalAlterConfigs),
			requiredACLOps{cluster: acl.AlterConfigs, topic: acl.AlterConfigs}},
		{kmsg.ListConfigResources, 0, 1, blockingHandler(l.configHandler.listConfigResources),
			requiredACLOps{cluster: acl.DescribeConfigs}},
		{kmsg.DescribeCluster, 0, 2, blockingHandler(l.metadataHandler.describeCluster), noACLRequired},
		{kmsg.DescribeLogDirs, 0, 5, blockingHandler(l.metadataHandler.describeLogDirs),
			requiredACLOps{cluster: acl.Describe}},
		{kmsg.AlterReplicaLogDirs, 1, 2, blockingHandler(l.metadataHandler.alterLogDirs),
			requiredACLOps{cluster: acl.Alter}},
		{kmsg.DescribeQuorum, 0, 2, blockingHandler(l.metadataHandler.describeQuorum),
			requiredACLOps{cluster: acl.Describe}},
		{kmsg.DescribeTopicPartitions, 0, 0, blockingHandlerWithConn(l.metadataHandler.describeTopicPartitions),
			requiredACLOps{topic: acl.Describe}},
		{kmsg.ElectLeaders, 0, 2, blockingHandler(l.placementHandler.electLeaders), requiredACLOps{cluster: acl.Alter}},
		{kmsg.AlterPartitionAssignments, 0, 1, blockingHandler(l.placementHandler.alterReassignments),
			requiredACLOps{cluster: acl.Alter}},
		{kmsg.ListPartitionReassignments, 0, 0, blockingHandler(l.placementHandler.listReassignments),
			requiredACLOps{cluster: acl.Describe}},
		{kmsg.DescribeClientQuotas, 0, 1, blockingHandler(l.securityHandler.describeClientQuotas),
			requiredACLOps{cluster: acl.DescribeConfigs}},
		{kmsg.AlterClientQuotas, 0, 1, blockingHandler(l.securityHandler.alterClientQuotas),
			requiredACLOps{cluster: acl.AlterConfigs}},
		{kmsg.DescribeUserSCRAMCredentials, 0, 0, blockingHandler(l.securityHandler.describeCredentials),
			requiredACLOps{cluster: acl.Describe}},
		{kmsg.AlterUserSCRAMCredentials, 0, 0, blockingHandlerWithConn(l.securityHandler.alterCredentials),
			requiredACLOps{cluster: acl.Alter}},
		{kmsg.CreateDelegationToken, 1, 3, blockingHandler(rejectDelegationToken), noACLRequired},
		{kmsg.RenewDelegationToken, 1, 2, blockingHandler(rejectDelegationToken), noACLRequired},
		{kmsg.ExpireDelegationToken, 1, 2, blockingHandler(rejectDelegationToken), noACLRequired},
		{kmsg.DescribeDelegationToken, 1, 3, blockingHandler(rejectDelegationToken), noACLRequired},
		{kmsg.DescribeProducers, 0, 0, blockingHandler(l.transactionHandler.describeProducers),
			requiredACLOps{topic: acl.Read}},
		{kmsg.ListTransactions, 0, 2, blockingHandler(l.transactionHandler.listTransactions),
			requiredACLOps{transactionalID: acl.Describe}},
		{kmsg.DescribeTransactions, 0, 0, blockingHandler(l.transactionHandler.describeTransactions),
			requiredACLOps{transactionalID: acl.Describe}},
		{kmsg.WriteTxnMarkers, 1, 2, blockingHandler(l.transactionHandler.writeTxnMarkers),
			requiredACLOps{cluster: acl.Alter}},
		{kmsg.ConsumerGroupHeartbeat, 0, 1, l.groupHandler.consumerHeartbeat,
			requiredACLOps{group: acl.Read, topic: acl.Describe}},
		{kmsg.ConsumerGroupDescribe, 0, 1, blockingHandler(l.groupHandler.describeConsumerGroups),
			requiredACLOps{group: acl.Describe}},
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

// apiTable lists the supported request types.
type apiTable []apiSpec

func (t apiTable) find(key int16) (apiSpec, bool) {
	i := slices.IndexFunc(t, func(o apiSpec) bool { return o.key.Int16() == key })
	if i < 0 {
		return apiSpec{}, false
	}
	return t[i], true
}
