package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// respondFunc is the second phase of a request handler: it builds the response. It returns nil if
// the request gets no response.
type respondFunc func(context.Context) kmsg.Response

// startFunc is the first phase of a request handler. It starts the work without blocking, and
// returns the function that builds the response.
type startFunc func(context.Context, *conn, kmsg.Request) respondFunc

// apiSpec describes one supported request type and its version range. The start function runs on
// the connection's read goroutine, in request order, and must not block. The respondFuncs then run
// one at a time, in the same order.
type apiSpec struct {
	key                    kmsg.Key
	minVersion, maxVersion int16
	start                  startFunc
	requiredACLs           requiredOps
}

// supportedAPIs returns the table of supported requests. Low versions matter, because clients that
// skip ApiVersions send old ones. Fetch stops at version 12, because version 13 identifies topics
// only by ID.
func supportedAPIs(l *listener) apiTable {
	return apiTable{
		{kmsg.Produce, 3, 11, l.records.produce, requiredOps{topic: acl.Write}},
		{kmsg.Fetch, 4, 12, l.records.fetch, requiredOps{topic: acl.Read}},
		{kmsg.ListOffsets, 1, 7, sequential(l.records.listOffsets), requiredOps{topic: acl.Describe}},
		{kmsg.Metadata, 0, 12, sequentialWithConn(l.cluster.metadata), requiredOps{topic: acl.Describe}},
		{kmsg.OffsetCommit, 2, 9, sequential(l.groups.offsetCommit), requiredOps{group: acl.Read, topic: acl.Read}},
		{kmsg.OffsetFetch, 1, 9, sequential(l.groups.offsetFetch), requiredOps{group: acl.Describe, topic: acl.Describe}},
		{kmsg.FindCoordinator, 0, 4, sequential(l.cluster.findCoordinator), requiredOps{group: acl.Describe}},
		{kmsg.JoinGroup, 0, 9, l.groups.joinGroup, requiredOps{group: acl.Read}},
		{kmsg.Heartbeat, 0, 4, sequential(l.groups.heartbeat), requiredOps{group: acl.Read}},
		{kmsg.LeaveGroup, 0, 5, sequential(l.groups.leaveGroup), requiredOps{group: acl.Read}},
		{kmsg.SyncGroup, 0, 5, sequential(l.groups.syncGroup), requiredOps{group: acl.Read}},
		{kmsg.DescribeGroups, 0, 5, sequential(l.groups.describeGroups), requiredOps{group: acl.Describe}},
		{kmsg.ListGroups, 0, 5, sequential(l.groups.listGroups), requiredOps{group: acl.Describe, cluster: acl.Describe}},
		{kmsg.ApiVersions, 0, 4, sequential(l.apiVersions), noACLRequired},
		{kmsg.SASLHandshake, 0, 1, startSASLHandshake, noACLRequired},
		{kmsg.SASLAuthenticate, 0, 2, startSASLAuthenticate, noACLRequired},
		{kmsg.CreateTopics, 0, 7, sequential(l.topics.createTopics), requiredOps{cluster: acl.Create, topic: acl.Create}},
		{kmsg.DeleteTopics, 0, 6, sequential(l.topics.deleteTopics), requiredOps{topic: acl.Delete}},
		{kmsg.DeleteRecords, 0, 2, sequential(l.records.deleteRecords), requiredOps{topic: acl.Delete}},
		{kmsg.CreatePartitions, 0, 3, sequential(l.topics.createPartitions), requiredOps{topic: acl.Alter}},
		{kmsg.InitProducerID, 0, 4, sequential(l.records.initProducerID), requiredOps{cluster: acl.IdempotentWrite, topic: acl.Write}},
		{kmsg.OffsetForLeaderEpoch, 2, 4, sequential(l.records.offsetForLeaderEpoch), requiredOps{topic: acl.Describe}},
		{kmsg.DescribeACLs, 1, 3, sequential(l.security.describeACLs), requiredOps{cluster: acl.Describe}},
		{kmsg.CreateACLs, 1, 3, sequential(l.security.createACLs), requiredOps{cluster: acl.Alter}},
		{kmsg.DeleteACLs, 1, 3, sequential(l.security.deleteACLs), requiredOps{cluster: acl.Alter}},
		{kmsg.DeleteGroups, 0, 2, sequential(l.groups.deleteGroups), requiredOps{group: acl.Delete}},
		{kmsg.OffsetDelete, 0, 0, sequential(l.groups.offsetDelete), requiredOps{group: acl.Delete, topic: acl.Read}},
		{kmsg.DescribeConfigs, 0, 4, sequential(l.configs.describeConfigs), requiredOps{cluster: acl.DescribeConfigs, topic: acl.DescribeConfigs}},
		{kmsg.AlterConfigs, 0, 2, sequential(l.configs.alterConfigs), requiredOps{cluster: acl.AlterConfigs, topic: acl.AlterConfigs}},
		{kmsg.IncrementalAlterConfigs, 0, 1, sequential(l.configs.incrementalAlterConfigs), requiredOps{cluster: acl.AlterConfigs, topic: acl.AlterConfigs}},
		{kmsg.DescribeCluster, 0, 1, sequential(l.cluster.describeCluster), noACLRequired},
		{kmsg.DescribeLogDirs, 0, 4, sequential(l.cluster.describeLogDirs), requiredOps{cluster: acl.Describe}},
		{kmsg.ElectLeaders, 0, 2, sequential(l.placement.electLeaders), requiredOps{cluster: acl.Alter}},
		{kmsg.AlterPartitionAssignments, 0, 0, sequential(l.placement.alterReassignments), requiredOps{cluster: acl.Alter}},
		{kmsg.ListPartitionReassignments, 0, 0, sequential(l.placement.listReassignments), requiredOps{cluster: acl.Describe}},
		{kmsg.DescribeClientQuotas, 0, 1, sequential(l.security.describeClientQuotas), requiredOps{cluster: acl.DescribeConfigs}},
		{kmsg.AlterClientQuotas, 0, 1, sequential(l.security.alterClientQuotas), requiredOps{cluster: acl.AlterConfigs}},
		{kmsg.DescribeUserSCRAMCredentials, 0, 0, sequential(l.security.describeCredentials), requiredOps{cluster: acl.Describe}},
		{kmsg.AlterUserSCRAMCredentials, 0, 0, sequential(l.security.alterCredentials), requiredOps{cluster: acl.Alter}},
		{kmsg.ConsumerGroupHeartbeat, 0, 1, l.groups.consumerHeartbeat, requiredOps{group: acl.Read, topic: acl.Describe}},
		{kmsg.ConsumerGroupDescribe, 0, 1, sequential(l.groups.describeConsumerGroups), requiredOps{group: acl.Describe}},
	}
}

// sequential turns a blocking handler into a startFunc. The handler runs only after the responses
// to all earlier requests on the connection have been sent.
func sequential[T kmsg.Request](handle func(context.Context, T) kmsg.Response) startFunc {
	return func(_ context.Context, _ *conn, req kmsg.Request) respondFunc {
		return func(ctx context.Context) kmsg.Response { return handle(ctx, req.(T)) }
	}
}

// sequentialWithConn is like sequential, but also passes the connection to the handler.
func sequentialWithConn[T kmsg.Request](handle func(context.Context, *conn, T) kmsg.Response) startFunc {
	return func(_ context.Context, c *conn, req kmsg.Request) respondFunc {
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

func (l *listener) apiVersions(_ context.Context, req *kmsg.ApiVersionsRequest) kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	if req.Version < 0 { // conn.startRequest marks an unsupported version with -1
		resp.ErrorCode = kerr.UnsupportedVersion.Code
	}
	for _, o := range l.apis {
		k := kmsg.NewApiVersionsResponseApiKey()
		k.ApiKey, k.MinVersion, k.MaxVersion = o.key.Int16(), o.minVersion, o.maxVersion
		// Like Kafka, advertise Produce from version 0 but reject versions below 3. Older
		// librdkafka releases infer the broker's features from this range.
		if o.key == kmsg.Produce {
			k.MinVersion = 0
		}
		resp.ApiKeys = append(resp.ApiKeys, k)
	}
	return resp
}
