package share

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// commitTimeout limits the wait for the commit of a request's acknowledgements.
const commitTimeout = 10 * time.Second

// Conn is the client connection on which a request arrived.
type Conn interface {
	// ReserveResponse waits until the response that is being built has at least the given memory.
	ReserveResponse(ctx context.Context, bytes int) error
	// ShrinkResponse frees the response's memory beyond the given size.
	ShrinkResponse(bytes int)
	// ThrottleReads pauses the connection, and returns the response's throttle time.
	ThrottleReads(wait time.Duration) (millis int32)
	// ReleasesOnClose reports whether the client library adds a release for each unprocessed record
	// to the request that closes its session.
	ReleasesOnClose() bool
	// FetchesFromAllNodes reports whether the client library does so at once. See prefetchGuard.
	FetchesFromAllNodes() bool
}

// sessionRequest is a ShareFetch or ShareAcknowledge request in progress.
//
// Its acknowledgements are proposed as soon as it is read. A connection builds its responses in
// order, so they could otherwise wait behind a fetch until their locks expire.
type sessionRequest struct {
	*Handler
	conn        Conn
	req         kmsg.Request
	session     *session
	accessState access.State // from before the request was authorized
	// results has an entry for each partition in the response. The Java client reports a failure
	// unless that includes every acknowledged partition.
	results     map[partitionKey]*partitionResult
	topics      map[[16]byte]topicLookup
	leaders     []kmsg.ShareFetchResponseNodeEndpoint // the nodes that the response's leader hints name
	messages    handler.MessageLimiter
	withheld    *broker.SharePartition // see prefetchGuard
	hasBuffered bool                   // see bufferedRecords
}

type partitionResult struct {
	partitionKey
	batches                  []acknowledgementBatch
	awaitCommit              func(context.Context) error // nil if nothing was proposed
	acknowledgeErr, fetchErr error
	records                  []byte
	acquired                 []share.Delivery
}

type topicLookup struct {
	topic *metav1.Topic
	err   error
}

func (h *Handler) newSessionRequest(conn Conn, req kmsg.Request) *sessionRequest {
	return &sessionRequest{
		Handler:     h,
		conn:        conn,
		req:         req,
		accessState: h.authorizer.Access.State(),
		results:     map[partitionKey]*partitionResult{},
		topics:      map[[16]byte]topicLookup{},
	}
}

// identify admits the request, and returns the key of its session.
func (r *sessionRequest) identify(ctx context.Context, group, member *string) (sessionKey, error) {
	if group == nil || member == nil {
		return sessionKey{}, errInvalidID
	}

	caller, _ := access.CallerFromContext(ctx) // every Kafka connection has a caller
	key := sessionKey{principal: caller.Principal(), group: *group, member: *member}
	return key, r.admit(ctx, r.req, key.group, key.member)
}

// result returns a partition's entry in the response, and adds it if necessary.
func (r *sessionRequest) result(key partitionKey) *partitionResult {
	if r.results[key] == nil {
		r.results[key] = &partitionResult{partitionKey: key}
	}
	return r.results[key]
}

// findPartition checks that a partition exists, and that the caller may read it.
func (r *sessionRequest) findPartition(ctx context.Context, key partitionKey) (broker.SharePartition, error) {
	found, isCached := r.topics[key.topicUUID]
	if !isCached {
		found.topic, found.err = r.findTopic(ctx, key.topicUUID)
		r.topics[key.topicUUID] = found
	}

	if found.err == nil && (key.number < 0 || int(key.number) >= len(found.topic.GetPartitions())) {
		found.err = errUnknownPartition
	}
	return broker.SharePartition{TopicID: found.topic.GetTopicId(), Number: key.number}, found.err
}

func (r *sessionRequest) findTopic(ctx context.Context, uuid [16]byte) (*metav1.Topic, error) {
	topic, exists := r.broker.Table().Meta.Topic(r.metadataLookup.TopicIDFromUUID(uuid))
	if !exists {
		return nil, errUnknownTopic
	}

	err := r.authorizer.AuthorizeTopic(ctx, r.req, topic.GetName())
	if handler.IsTemporaryDenial(err) {
		return nil, errTopicUnverified
	}
	if err != nil {
		return nil, errTopicDenied
	}
	return topic, nil
}

// proposeAcknowledgements starts the acknowledgements of all partitions, and then closes the
// session if the epoch requests that.
func (r *sessionRequest) proposeAcknowledgements(ctx context.Context, epoch int32, allowsRenewal bool) {
	// Some libraries release their remaining records when they close. The close ends those locks.
	omitsReleases := epoch == closeEpoch && r.conn.ReleasesOnClose()
	isRelease := func(a share.Acknowledgement) bool { return a.Action == share.Release }

	for key, result := range r.results { // order does not matter
		partition, lookupErr := r.findPartition(ctx, key)
		acks, parseErr := parseBatches(result.batches, allowsRenewal)
		result.acknowledgeErr = cmp.Or(lookupErr, parseErr)
		if omitsReleases {
			acks = slices.DeleteFunc(acks, isRelease)
		}
		if result.acknowledgeErr != nil || len(acks) == 0 {
			continue
		}

		r.session.guard.acknowledge(time.Now(), allowsRenewal)
		r.session.buffered.acknowledge(partition, acks)
		result.awaitCommit = r.broker.Queues().StartAcknowledge(r.session.group, r.session.owner, partition, acks)
	}

	if epoch == closeEpoch {
		r.sessions.close(r.session)
	}
}

// awaitResults waits for the commits, and returns the results sorted by topic and partition.
func (r *sessionRequest) awaitResults(ctx context.Context) []*partitionResult {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()

	results := slices.SortedFunc(maps.Values(r.results), func(a, b *partitionResult) int {
		return cmp.Or(bytes.Compare(a.topicUUID[:], b.topicUUID[:]), cmp.Compare(a.number, b.number))
	})
	for _, result := range results {
		if result.awaitCommit != nil {
			result.acknowledgeErr = partitionError(result.awaitCommit(ctx))
		}
	}
	return results
}

// leaderHint has the same fields in both responses.
type leaderHint = kmsg.ShareFetchResponseTopicPartitionCurrentLeader

// hintLeader names a partition's leader if one of the codes is NOT_LEADER_OR_FOLLOWER, and adds the
// leader's address to r.leaders.
func (r *sessionRequest) hintLeader(key partitionKey, codes ...int16) leaderHint {
	if !slices.Contains(codes, kerr.NotLeaderForPartition.Code) {
		return leaderHint{}
	}

	unknown := leaderHint{LeaderID: -1, LeaderEpoch: -1}
	partitions := r.topics[key.topicUUID].topic.GetPartitions()
	if key.number < 0 || int(key.number) >= len(partitions) {
		return unknown
	}

	leader := r.broker.Partition(partitions[key.number]).Leader
	node, _ := r.broker.Table().Meta.Node(leader.Node) // an unknown node is nil and has no address
	b, hasAddress := r.metadataLookup.BrokerForNode(node)
	if !hasAddress || uint64(leader.Node) == r.broker.Node() {
		return unknown
	}

	isLeader := func(e kmsg.ShareFetchResponseNodeEndpoint) bool { return e.NodeID == b.NodeID }
	if !slices.ContainsFunc(r.leaders, isLeader) {
		r.leaders = append(r.leaders, kmsg.ShareFetchResponseNodeEndpoint(b))
	}
	return leaderHint{LeaderID: b.NodeID, LeaderEpoch: handler.LeaderEpoch(leader.Term)}
}
