package groups

import (
	"cmp"
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// These request versions change the format of OffsetCommit and OffsetFetch.
const (
	perGroupErrorMinVersion   = 2 // OffsetFetch has an error code per consumer group
	multiGroupFetchMinVersion = 8 // OffsetFetch can name several consumer groups
	// OffsetCommit and OffsetFetch identify topics by ID, not by name.
	offsetTopicIDMinVersion = 10
	// OffsetCommit has a retention time.
	retentionMinVersion, retentionMaxVersion = 2, 4
)

// findTopicForOffsets returns the topic that an OffsetCommit or OffsetFetch request names, and
// checks the caller's permission on it. For an unknown topic name, it returns nil without an error.
//
// It also finds a deleted topic, by ID or by name, if the topic can still be undeleted and no new
// topic has its name.
func (h *Handler) findTopicForOffsets(
	ctx context.Context, req kmsg.Request, meta *metadata.State, name string, uuid [16]byte,
) (*metav1.Topic, error) {
	if req.GetVersion() < offsetTopicIDMinVersion {
		return handler.FindLiveOrDeletedTopic(meta, name), h.authorizer.AuthorizeTopic(ctx, req, name)
	}

	id := h.metadataLookup.TopicIDFromUUID(uuid)
	topic, ok := meta.Topic(id)
	if deleted, wasDeleted := meta.DeletedTopic(id); !ok && wasDeleted {
		topic = handler.FindLiveOrDeletedTopic(meta, deleted.GetTopic().GetName())
		ok = topic.GetTopicId() == id
	}
	if !ok {
		return nil, handler.ErrUnknownTopicID
	}
	return topic, h.authorizer.AuthorizeTopic(ctx, req, topic.GetName())
}

// OffsetCommit stores a consumer group's offsets. Partitions fail individually if they are unknown,
// unauthorized or assigned to another member, or if their metadata is too large.
func (h *Handler) OffsetCommit(ctx context.Context, req *kmsg.OffsetCommitRequest, clientID string) kmsg.Response {
	commit := &coordinator.OffsetCommitRequest{
		Group:         req.Group,
		User:          access.UserFromContext(ctx),
		Generation:    req.Generation,
		MemberID:      handler.ValidUTF8(req.MemberID),
		InstanceID:    handler.StringOrEmpty(req.InstanceID),
		KafkaClientID: &clientID,
		Host:          guard.ClientHost(ctx),
		NowMillis:     time.Now().UnixMilli(),
	}

	resp := kmsg.NewPtrOffsetCommitResponse()
	meta := h.broker.Table().Meta
	groupErr := h.authorizeAndValidateGroup(ctx, req, req.Group)
	var codes []*int16 // codes[i] points to the response's error code for commit.Offsets[i]

	var retentionMillis int64
	if req.Version >= retentionMinVersion && req.Version <= retentionMaxVersion &&
		meta.Version().Has(raftcore.FeatureOffsetLifetime) {
		retentionMillis = max(req.RetentionTimeMillis, 0)
	}

	for _, t := range req.Topics {
		var found *metav1.Topic
		err := groupErr
		if err == nil {
			found, err = h.findTopicForOffsets(ctx, req, meta, t.Topic, t.TopicID)
		}

		topic := kmsg.NewOffsetCommitResponseTopic()
		topic.Topic = t.Topic
		topic.TopicID = t.TopicID
		topic.Partitions = make([]kmsg.OffsetCommitResponseTopicPartition, len(t.Partitions))

		for i, p := range t.Partitions {
			got := &topic.Partitions[i]
			got.Partition = p.Partition
			switch {
			case err != nil:
				got.ErrorCode = handler.CodeForGroup(err)
			case p.Partition < 0 || int(p.Partition) >= len(found.GetPartitions()):
				got.ErrorCode = kerr.UnknownTopicOrPartition.Code
			default:
				codes = append(codes, &got.ErrorCode)
				commit.Offsets = append(commit.Offsets, &coordinatorv1.Committed{
					TopicId:     found.GetTopicId(),
					Partition:   uint32(p.Partition),
					Offset:      p.Offset,
					LeaderEpoch: p.LeaderEpoch,
					Metadata:    handler.StringOrEmpty(p.Metadata),
					RetentionMs: retentionMillis,
				})
			}
		}

		resp.Topics = append(resp.Topics, topic)
	}

	if len(codes) == 0 {
		return resp
	}

	rejected, err := h.commitOffsets(ctx, commit)
	for i, code := range codes {
		*code = handler.CodeForGroup(cmp.Or(err, rejected[i]))
	}
	return resp
}

// commitOffsets sends an offset commit to the coordinator. The returned map holds the errors of
// individually rejected offsets, keyed by their index in commit.Offsets. The returned error is the
// result for all other offsets.
func (h *Handler) commitOffsets(
	ctx context.Context, commit *coordinator.OffsetCommitRequest,
) (map[int]error, error) {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()
	return callCoordinator(ctx, h, commit.Group, func(reply func(map[int]error, error)) coordinator.Request {
		rejected := map[int]error{}
		commit.OnOffsetRejected = func(i int, err error) { rejected[i] = err }
		commit.Reply = func(err error) { reply(rejected, err) }
		return commit
	})
}
