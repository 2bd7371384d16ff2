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

// offer is a kind of request in the versions that are served. begin runs in the order of a connection's requests, and must not
// wait; answers come one after the other, in the same order.
type offer struct {
	key      kmsg.Key
	min, max int16
	begin    func(*conn, context.Context, kmsg.Request) answer
	need     need
}

// offers is the table. Clients that do not ask for it send what Kafka has always had, so low versions matter. Fetch stays below 13,
// which names topics by their id alone.
func offers() []offer {
	return []offer{
		{kmsg.Produce, 3, 11, (*conn).produce, need{topic: acl.Write}},
		{kmsg.Fetch, 4, 12, (*conn).fetch, need{topic: acl.Read}},
		{kmsg.ListOffsets, 1, 7, later((*conn).listOffsets), need{topic: acl.Describe}},
		{kmsg.Metadata, 0, 12, later((*conn).metadata), need{topic: acl.Describe}},
		{kmsg.OffsetCommit, 2, 9, later((*conn).offsetCommit), need{group: acl.Read, topic: acl.Read}},
		{kmsg.OffsetFetch, 1, 9, later((*conn).offsetFetch), need{group: acl.Describe, topic: acl.Describe}},
		{kmsg.FindCoordinator, 0, 4, later((*conn).findCoordinator), need{group: acl.Describe}},
		{kmsg.JoinGroup, 0, 9, (*conn).joinGroup, need{group: acl.Read}},
		{kmsg.Heartbeat, 0, 4, later((*conn).heartbeat), need{group: acl.Read}},
		{kmsg.LeaveGroup, 0, 5, later((*conn).leaveGroup), need{group: acl.Read}},
		{kmsg.SyncGroup, 0, 5, later((*conn).syncGroup), need{group: acl.Read}},
		{kmsg.DescribeGroups, 0, 5, later((*conn).describeGroups), need{group: acl.Describe}},
		{kmsg.ListGroups, 0, 5, later((*conn).listGroups), need{group: acl.Describe, cluster: acl.Describe}},
		{kmsg.ApiVersions, 0, 4, later((*conn).apiVersions), open},
		{kmsg.SASLHandshake, 0, 1, (*conn).handshake, open},
		{kmsg.SASLAuthenticate, 0, 2, (*conn).authenticate, open},
		{kmsg.CreateTopics, 0, 7, later((*conn).createTopics), need{cluster: acl.Create, topic: acl.Create}},
		{kmsg.DeleteTopics, 0, 6, later((*conn).deleteTopics), need{topic: acl.Delete}},
		{kmsg.DeleteRecords, 0, 2, later((*conn).deleteRecords), need{topic: acl.Delete}},
		{kmsg.CreatePartitions, 0, 3, later((*conn).createPartitions), need{topic: acl.Alter}},
		{kmsg.InitProducerID, 0, 4, later((*conn).initProducerID), need{cluster: acl.IdempotentWrite, topic: acl.Write}},
		{kmsg.OffsetForLeaderEpoch, 2, 4, later((*conn).epochEnds), need{topic: acl.Describe}},
		{kmsg.DescribeACLs, 1, 3, later((*conn).describeACLs), need{cluster: acl.Describe}},
		{kmsg.CreateACLs, 1, 3, later((*conn).createACLs), need{cluster: acl.Alter}},
		{kmsg.DeleteACLs, 1, 3, later((*conn).deleteACLs), need{cluster: acl.Alter}},
		{kmsg.DeleteGroups, 0, 2, later((*conn).deleteGroups), need{group: acl.Delete}},
		{kmsg.OffsetDelete, 0, 0, later((*conn).offsetDelete), need{group: acl.Delete, topic: acl.Read}},
		{kmsg.DescribeConfigs, 0, 4, later((*conn).describeConfigs), need{cluster: acl.DescribeConfigs, topic: acl.DescribeConfigs}},
		{kmsg.AlterConfigs, 0, 2, later((*conn).alterConfigs), need{cluster: acl.AlterConfigs, topic: acl.AlterConfigs}},
		{kmsg.IncrementalAlterConfigs, 0, 1, later((*conn).incrementalAlterConfigs), need{cluster: acl.AlterConfigs, topic: acl.AlterConfigs}},
		{kmsg.DescribeCluster, 0, 1, later((*conn).describeCluster), open},
		{kmsg.DescribeLogDirs, 0, 4, later((*conn).describeLogDirs), need{cluster: acl.Describe}},
		{kmsg.ElectLeaders, 0, 2, later((*conn).electLeaders), need{cluster: acl.Alter}},
		{kmsg.AlterPartitionAssignments, 0, 0, later((*conn).alterReassignments), need{cluster: acl.Alter}},
		{kmsg.ListPartitionReassignments, 0, 0, later((*conn).listReassignments), need{cluster: acl.Describe}},
		{kmsg.DescribeClientQuotas, 0, 1, later((*conn).describeClientQuotas), need{cluster: acl.DescribeConfigs}},
		{kmsg.AlterClientQuotas, 0, 1, later((*conn).alterClientQuotas), need{cluster: acl.AlterConfigs}},
		{kmsg.DescribeUserSCRAMCredentials, 0, 0, later((*conn).describeCredentials), need{cluster: acl.Describe}},
		{kmsg.AlterUserSCRAMCredentials, 0, 0, later((*conn).alterCredentials), need{cluster: acl.Alter}},
		{kmsg.ConsumerGroupHeartbeat, 0, 1, (*conn).consumerHeartbeat, need{group: acl.Read, topic: acl.Describe}},
		{kmsg.ConsumerGroupDescribe, 0, 1, later((*conn).describeConsumerGroups), need{group: acl.Describe}},
	}
}

// later is for requests of which nothing begins before those ahead of them have been answered.
func later[T kmsg.Request](handle func(*conn, context.Context, T) kmsg.Response) func(*conn, context.Context, kmsg.Request) answer {
	return func(c *conn, _ context.Context, req kmsg.Request) answer {
		return func(ctx context.Context) kmsg.Response { return handle(c, ctx, req.(T)) }
	}
}

func (s *Server) offered(key int16) (offer, bool) {
	i := slices.IndexFunc(s.offers, func(o offer) bool { return o.key.Int16() == key })
	if i < 0 {
		return offer{}, false
	}
	return s.offers[i], true
}

func (c *conn) apiVersions(_ context.Context, req *kmsg.ApiVersionsRequest) kmsg.Response {
	resp := kmsg.NewPtrApiVersionsResponse()
	if req.Version < 0 { // as begin marks one that is not offered: the client learns which ones are
		resp.ErrorCode = kerr.UnsupportedVersion.Code
	}
	for _, o := range c.offers {
		k := kmsg.NewApiVersionsResponseApiKey()
		k.ApiKey, k.MinVersion, k.MaxVersion = o.key.Int16(), o.min, o.max
		if o.key == kmsg.Produce { // Kafka says so too, and refuses what is below 3: older librdkafka finds out by it what a server can do
			k.MinVersion = 0
		}
		resp.ApiKeys = append(resp.ApiKeys, k)
	}
	return resp
}
