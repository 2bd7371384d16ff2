package kafka

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/broker"
)

// A Fetch that names a rack may be served by a follower in that rack (KIP-392). The leader
// redirects the consumer with the response field PreferredReadReplica.
//
// A node that cannot serve such a Fetch sends the consumer back to the leader in two ways, because
// clients differ:
//
//   - It returns NOT_LEADER_OR_FOLLOWER, which makes the Java client return to the leader.
//   - It names the leader as the preferred read replica. franz-go and librdkafka 2.0 need this,
//     because after the error alone they stay with the follower if the leader is unchanged.

// consumerLocation is the location of a consumer, relative to this node.
type consumerLocation uint8

const (
	// rackIgnored means that racks play no part in this Fetch. The request or this node has no
	// rack.
	rackIgnored consumerLocation = iota
	sameRack
	otherRack
)

func (f *activeFetch) locateConsumer() consumerLocation {
	if f.req.Rack == "" {
		return rackIgnored
	}

	switch f.replicaSelector.LocalRack() {
	case "":
		return rackIgnored
	case f.req.Rack:
		return sameRack
	}

	return otherRack
}

// redirectToFollower redirects the consumer to a follower in the consumer's rack, if there is a
// suitable one. It sets r.preferredReplica and leaves r without records. It validates the fetch
// offset first, because only the leader can do that reliably.
func (f *activeFetch) redirectToFollower(
	ctx context.Context, led *broker.LeaderPartition, r *fetchResult,
) (redirected bool, err error) {
	nodes := slices.DeleteFunc(f.replicaSelector.FollowersInRack(led, f.req.Rack), func(n *metav1.Node) bool {
		_, hasAddress := f.metadataLookup.BrokerForNode(n)
		return !hasAddress
	})
	if len(nodes) == 0 {
		return false, nil
	}

	bounds, err := led.ReadBoundsOnly(ctx, raftcore.Offset(r.partition.Offset))
	group := r.metadata.GetGroupId()
	if err != nil || !f.conn.redirectGuard.AllowRedirectToFollower(group, r.partition.Offset, time.Now()) {
		return false, err
	}

	r.setOffsetBounds(bounds.LogStart, bounds.LastStable, bounds.HighWatermark)
	r.preferredReplica = int32(nodes[group%uint64(len(nodes))].GetNodeId())
	f.respondNow = true
	return true, nil
}

// readFromFollower reads a partition into r from this node's follower replica. leaderErr is the
// error that checkFetchLeader returned for the partition.
func (f *activeFetch) readFromFollower(ctx context.Context, r *fetchResult, leaderErr error) error {
	// UNKNOWN_LEADER_EPOCH means that this follower has missed an election. The Java client would
	// keep fetching from the follower after that error, so return NOT_LEADER_OR_FOLLOWER instead.
	if errors.Is(leaderErr, kerr.UnknownLeaderEpoch) {
		return kerr.NotLeaderForPartition
	}

	p := r.partition
	from := raftcore.Offset(r.partition.Offset)
	follower := f.replicaSelector.Follower(&p.Watch, p.Index, f.req.IsolationLevel != isolationReadCommitted)
	if follower == nil || !errors.Is(leaderErr, kerr.NotLeaderForPartition) {
		return leaderErr
	}

	follower.FetchedInSession(f.fetcher, f.session.Activity(), &p.Watch, from)
	follower.AwaitOffset(ctx, from, f.startedAt.Add(fetchStoreWriteTimeout))
	var err error
	if isLeaderEpochSet(p.LastFetchedEpoch) {
		err = follower.CheckLastFetchedEpoch(ctx, uint64(p.LastFetchedEpoch), from)
	}
	if err == nil {
		err = f.readRecords(ctx, follower, r)
	}
	if errors.Is(err, partition.ErrFetchFromLeader) {
		return kerr.NotLeaderForPartition
	}
	return err
}

// redirectToLeader redirects the consumer to the leader if r has an error that is specific to this
// node: NOT_LEADER_OR_FOLLOWER or a storage error. It does so by setting r.preferredReplica.
//
// A follower that is cut off from the cluster names the last leader that it knew. If that node is
// no longer the leader, it redirects the consumer in turn.
func (f *activeFetch) redirectToLeader(r *fetchResult) {
	if r.metadata == nil ||
		r.errorCode != kerr.NotLeaderForPartition.Code && r.errorCode != kerr.KafkaStorageError.Code {
		return
	}

	leader := f.replicaSelector.RemoteLeaderNode(r.metadata, f.consumerLocation == sameRack)
	node, _ := f.broker.Table().Meta.Node(leader) // an unknown node is nil and has no address
	b, ok := f.metadataLookup.BrokerForNode(node)
	if !ok || !f.conn.redirectGuard.AllowRedirectToLeader(r.metadata.GetGroupId(), time.Now()) {
		return
	}

	r.preferredReplica = b.NodeID
	if f.ignoresRedirectWithError() {
		// A client may store the offsets of any response without an error.
		r.errorCode = 0
		if o, known := r.partition.Watch.Offsets(); known {
			r.setOffsetBounds(o.LogStart, o.LastStable, o.HighWatermark)
		}
	}
}

// fetchRackMinVersion is the first version of Fetch with a rack, and the last that KafkaJS supports.
const fetchRackMinVersion = 11

// ignoresRedirectWithError reports whether the client is kafka-python or may be KafkaJS. Both stay
// with their follower after an error, and read the preferred read replica only from a successful
// response. Like KafkaJS, aiokafka sends no software name, but it handles the error. Its default
// client ID identifies it.
func (f *activeFetch) ignoresRedirectWithError() bool {
	if f.conn.clientLibrary() == kafkaPythonLibrary {
		return true
	}
	return f.req.Version == fetchRackMinVersion && f.conn.clientLibrary() == unnamedLibrary &&
		!strings.HasPrefix(f.fetcher.Client, "aiokafka-")
}

// countFetchedBytes adds the record bytes of a Fetch response to the same-rack or other-rack
// metric, depending on the consumer's location.
func (c *Counters) countFetchedBytes(location consumerLocation, bytes int) {
	switch location {
	case sameRack:
		c.fetchedBytesSameRack.Add(uint64(bytes))
	case otherRack:
		c.fetchedBytesOtherRack.Add(uint64(bytes))
	}
}
