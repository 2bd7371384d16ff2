package admin

import (
	"cmp"
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/reason"
)

// AutoCreateAndAudit calls autoCreateTopic, and logs the outcome.
func (h *TopicHandler) AutoCreateAndAudit(ctx context.Context, name string) (*metav1.Topic, error) {
	ctx, request := audit.StartBatchRequest(ctx, h.authorizer.Access)
	t, err := h.autoCreateTopic(ctx, name)
	code, message := handler.CodeWithMessage(err)
	request.LogActionResult(handler.NewAuditItem(audit.NewAction(audit.AutoCreateTopic, audit.TopicTarget(name)), code,
		message,
		handler.TopicResource(name)))
	request.End()
	return t, err
}

// blockAutoCreateOfRejected bans the auto-creation of each topic that CreateTopics rejected with
// INVALID_CONFIG. Otherwise a producer could auto-create the topic with the default settings. The
// bans, called blocks, are stored in the cluster metadata.
//
// A client must receive INVALID_CONFIG only after the block is stored. If storing fails, each
// INVALID_CONFIG in errs is therefore replaced with a retriable error.
func (h *TopicHandler) blockAutoCreateOfRejected(ctx context.Context, topics []requestedTopic, errs []error) {
	var blocks []*metav1.AutoCreateBlock
	for i, err := range errs {
		if hasErrorCode(err, kerr.InvalidConfig) {
			blocks = append(blocks, &metav1.AutoCreateBlock{Name: topics[i].spec.Name, Reason: err.Error()})
		}
	}

	before := h.broker.Table().Meta.AutoCreateBlocks()
	// Block the auto-creation even if the client has timed out or disconnected.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), autoCreateTimeout)
	defer cancel()

	overflowed, blockErr := h.broker.BlockAutoCreate(ctx, blocks)
	switch {
	case blockErr == nil:
		for _, b := range blocks {
			if !before.Blocks(b.GetName()) {
				h.logger.Warn("blocked auto-creation of a topic whose settings were rejected; "+
					"create the topic or run mrctl topic unblock", "topic", b.GetName(),
					"why", fmt.Sprintf("%.*s", metadata.AutoCreateBlockReasonBytesMax, b.GetReason()))
			}
		}

		if overflowed && !before.Overflowed {
			h.logger.Warn("blocked auto-creation of all topics, because the list of blocked names is full; " +
				"see mrctl cluster health")
		}
	default:
		code, _ := handler.CodeWithMessage(mapAdminError(blockErr))
		for i, err := range errs {
			if hasErrorCode(err, kerr.InvalidConfig) {
				errs[i] = handler.NewError(code,
					fmt.Sprintf("%v; blocking the auto-creation of the topic failed: %v", err, blockErr))
			}
		}
	}
}

// autoCreateTopic creates a topic with the default settings on first use, if the caller may create
// it. If another client creates the topic first, autoCreateTopic returns that topic.
//
// The returned error goes into a Metadata response, where clients treat most codes as fatal. Unless
// access is denied or the name is invalid, the error therefore has one of two retriable codes:
// UNKNOWN_TOPIC_OR_PARTITION if the cluster refuses to create the topic, and LEADER_NOT_AVAILABLE
// if a retry may succeed.
func (h *TopicHandler) autoCreateTopic(ctx context.Context, name string) (*metav1.Topic, error) {
	if err := h.authorizer.AuthorizeCreateTopic(ctx, name); err != nil {
		return nil, err
	}
	if err := metadata.ValidateTopicName(name); err != nil {
		return nil, handler.NewError(kerr.InvalidTopicException.Code, validationErrorText(err))
	}

	code := kerr.UnknownTopicOrPartition.Code
	// A name is blocked from auto-creation after CreateTopics has rejected its settings. The
	// metadata state machine enforces that too, but checking here saves a Raft proposal per
	// Metadata request.
	if h.validateNewTopicName(name) == nil && !h.broker.Table().Meta.AutoCreateBlocks().Blocks(name) {
		ctx, cancel := context.WithTimeout(ctx, autoCreateTimeout)
		defer cancel()

		defaults, err := h.broker.CurrentDefaults(ctx)
		spec := h.defaultTopicSpec(name, defaults)
		spec.AutoCreate = true
		if err == nil {
			_, err = h.broker.CreateTopicFromSpec(ctx, spec)
		}
		if err == nil {
			h.logger.Info("auto-created topic for a Kafka client", "topic", name, "partitions", spec.Partitions,
				"replicas", spec.ReplicationFactor, "retention_ms", cmp.Or(spec.Retention.GetRetentionMs(), -1))
		} else if r := reason.FromError(err); r != reason.TopicExists && r != reason.QuotaExceeded {
			h.logger.Warn("cannot auto-create topic for a Kafka client", "topic", name, "why", err)
		}

		if reason.FromError(err) != reason.InvalidArgument {
			code = kerr.LeaderNotAvailable.Code
		}
	}

	if t, exists := h.broker.Table().Meta.TopicByName(name); exists {
		return t, nil
	}
	return nil, handler.NewError(code, "the topic was not auto-created")
}
