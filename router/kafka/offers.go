package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// answer makes the response to a request that has begun; nil = the client wants none.
type answer func(context.Context) kmsg.Response

// beginFunc starts a request that arrived on a connection.
type beginFunc func(context.Context, *conn, kmsg.Request) answer

// offer is a kind of request in the versions that are served. begin runs in the order of a connection's requests, and must not
// wait; answers come one after the other, in the same order.
type offer struct {
	key      kmsg.Key
	min, max int16
	begin    beginFunc
	need     need
}

// offers is the table. Clients that do not ask for it send what Kafka has always had, so low versions matter. Fetch stays below 13,
// which names topics by their id alone.
func offers(l *listener) offerTable {
	return offerTable{
		{kmsg.Produce, 3, 11, l.records.produce, need{topic: acl.Write}},
		{kmsg.Fetch, 4, 12, l.records.fetch, need{topic: acl.Read}},
		{kmsg.ListOffsets, 1, 7, later(l.records.listOffsets), need{topic: acl.Describe}},
		{kmsg.Metadata, 0, 12, laterOnConn(l.cluster.metadata), need{topic: acl.Describe}},
		{kmsg.OffsetCommit, 2, 9, later(l.groups.offsetCommit), need{group: acl.Read, topic: acl.Read}},
		{kmsg.OffsetFetch, 1, 9, later(l.groups.offsetFetch), need{group: acl.Describe, topic: acl.Describe}},
		{kmsg.FindCoordinator, 0, 4, later(l.cluster.findCoordinator), need{group: acl.Describe}},
		{kmsg.JoinGroup, 0, 9, l.groups.joinGroup, need{group: acl.Read}},
		{kmsg.Heartbeat, 0, 4, later(l.groups.heartbeat), need{group: acl.Read}},
		{kmsg.LeaveGroup, 0, 5, later(l.groups.leaveGroup), need{group: acl.Read}},
		{kmsg.SyncGroup, 0, 5, later(l.groups.syncGroup), need{group: acl.Read}},
		{kmsg.DescribeGroups, 0, 5, later(l.groups.describeGroups), need{group: acl.Describe}},
		{kmsg.ListGroups, 0, 5, later(l.groups.listGroups), need{group: acl.Describe, cluster: acl.Describe}},
		{kmsg.ApiVersions, 0, 4, later(l.apiVersions), open},
		{kmsg.SASLHandshake, 0, 1, beginHandshake, open},
		{kmsg.SASLAuthenticate, 0, 2, beginAuthenticate, open},
		{kmsg.CreateTopics, 0, 7, later(l.topics.createTopics), need{cluster: acl.Create, topic: acl.Create}},
		{kmsg.DeleteTopics, 0, 6, later(l.topics.deleteTopics), need{topic: acl.Delete}},
		{kmsg.DeleteRecords, 0, 2, later(l.records.deleteRecords), need{topic: acl.Delete}},
		{kmsg.CreatePartitions, 0, 3, later(l.topics.createPartitions), need{topic: acl.Alter}},
		{kmsg.InitProducerID, 0, 4, later(l.records.initProducerID), need{cluster: acl.IdempotentWrite, topic: acl.Write}},
		{kmsg.OffsetForLeaderEpoch, 2, 4, later(l.records.epochEnds), need{topic: acl.Describe}},
		{kmsg.DescribeACLs, 1, 3, later(l.security.describeACLs), need{cluster: acl.Describe}},
		{kmsg.CreateACLs, 1, 3, later(l.security.createACLs), need{cluster: acl.Alter}},
		{kmsg.DeleteACLs, 1, 3, later(l.security.deleteACLs), need{cluster: acl.Alter}},
		{kmsg.DeleteGroups, 0, 2, later(l.groups.deleteGroups), need{group: acl.Delete}},
		{kmsg.OffsetDelete, 0, 0, later(l.groups.offsetDelete), need{group: acl.Delete, topic: acl.Read}},
		{kmsg.DescribeConfigs, 0, 4, later(l.configs.describeConfigs), need{cluster: acl.DescribeConfigs, topic: acl.DescribeConfigs}},
		{kmsg.AlterConfigs, 0, 2, later(l.configs.alterConfigs), need{cluster: acl.AlterConfigs, topic: acl.AlterConfigs}},
		{kmsg.IncrementalAlterConfigs, 0, 1, later(l.configs.incrementalAlterConfigs), need{cluster: acl.AlterConfigs, topic: acl.AlterConfigs}},
		{kmsg.DescribeCluster, 0, 1, later(l.cluster.describeCluster), open},
		{kmsg.DescribeLogDirs, 0, 4, later(l.cluster.describeLogDirs), need{cluster: acl.Describe}},
		{kmsg.ElectLeaders, 0, 2, later(l.placement.electLeaders), need{cluster: acl.Alter}},
		{kmsg.AlterPartitionAssignments, 0, 0, later(l.placement.alterReassignments), need{cluster: acl.Alter}},
		{kmsg.ListPartitionReassignments, 0, 0, later(l.placement.listReassignments), need{cluster: acl.Describe}},
		{kmsg.DescribeClientQuotas, 0, 1, later(l.security.describeClientQuotas), need{cluster: acl.DescribeConfigs}},
		{kmsg.AlterClientQuotas, 0, 1, later(l.security.alterClientQuotas), need{cluster: acl.AlterConfigs}},
		{kmsg.DescribeUserSCRAMCredentials, 0, 0, later(l.security.describeCredentials), need{cluster: acl.Describe}},
		{kmsg.AlterUserSCRAMCredentials, 0, 0, later(l.security.alterCredentials), need{cluster: acl.Alter}},
		{kmsg.ConsumerGroupHeartbeat, 0, 1, l.groups.consumerHeartbeat, need{group: acl.Read, topic: acl.Describe}},
		{kmsg.ConsumerGroupDescribe, 0, 1, later(l.groups.describeConsumerGroups), need{group: acl.Describe}},
	}
}

// later is for requests of which nothing begins before those ahead of them have been answered.
func later[T kmsg.Request](handle func(context.Context, T) kmsg.Response) beginFunc {
	return func(_ context.Context, _ *conn, req kmsg.Request) answer {
		return func(ctx context.Context) kmsg.Response { return handle(ctx, req.(T)) }
	}
}

// laterOnConn is later for a handler that needs the connection.
func laterOnConn[T kmsg.Request](handle func(context.Context, *conn, T) kmsg.Response) beginFunc {
	return func(_ context.Context, c *conn, req kmsg.Request) answer {
		return func(ctx context.Context) kmsg.Response { return handle(ctx, c, req.(T)) }
	}
}

// offerTable lists the supported request types.
type offerTable []offer

func (t offerTable) find(key int16) (offer, bool) {
	i := slices.IndexFunc(t, func(o offer) bool { return o.key.Int16() == key })
	if i < 0 {
		return offer{}, false
	}
	return t[i], true
}

func (l *listener) apiVersions(_ context.Context, req *kmsg.ApiVersionsRequest) kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	if req.Version < 0 { // as begin marks one that is not offered: the client learns which ones are
		resp.ErrorCode = kerr.UnsupportedVersion.Code
	}
	for _, o := range l.offers {
		k := kmsg.NewApiVersionsResponseApiKey()
		k.ApiKey, k.MinVersion, k.MaxVersion = o.key.Int16(), o.min, o.max
		if o.key == kmsg.Produce { // Kafka says so too, and refuses what is below 3: older librdkafka finds out by it what a server can do
			k.MinVersion = 0
		}
		resp.ApiKeys = append(resp.ApiKeys, k)
	}
	return resp
}
