package groups

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/reason"
)

// AuditedAPIs returns the audit log functions of the administrative requests in this package.
func (h *Handler) AuditedAPIs() handler.AuditTable {
	return handler.AuditTable{
		kmsg.OffsetCommit: auditFunc(h, (*requestAudit).logOffsetCommit),
		kmsg.OffsetDelete: auditFunc(h, (*requestAudit).logOffsetDelete),
		kmsg.DeleteGroups: auditFunc(h, (*requestAudit).logDeleteGroups),
	}
}

// auditFunc returns a function that fills a requestAudit while it serves a request, and then calls
// log.
func auditFunc[Req kmsg.Request, Resp kmsg.Response](h *Handler, log func(*requestAudit, Req, Resp)) handler.AuditFunc {
	return func(
		ctx context.Context, request *handler.AuditedRequest, req kmsg.Request, buildResponse handler.BuildResponseFunc,
	) kmsg.Response {
		a := &requestAudit{AuditedRequest: request, groupsWithUnknownOutcome: map[string]bool{}}
		if deletion, ok := req.(*kmsg.OffsetDeleteRequest); ok {
			a.readOffsetsBeforeDelete(ctx, h, deletion.Group)
		}

		resp := buildResponse(context.WithValue(ctx, requestAuditContextKey{}, a))
		log(a, req.(Req), resp.(Resp))
		return resp
	}
}

// requestAudit adds the state that the audit log lines of consumer group requests need.
type requestAudit struct {
	*handler.AuditedRequest
	// groupsWithUnknownOutcome holds the consumer groups for which the request failed but may still
	// have taken effect. The response's error codes do not distinguish this from a definite
	// failure.
	groupsWithUnknownOutcome map[string]bool
	// partitionsWithPriorOffset holds the partitions that had a committed offset before an
	// OffsetDelete request. It is nil if the offsets could not be read.
	partitionsWithPriorOffset map[coordinator.Partition]bool
}

type requestAuditContextKey struct{}

// auditCoordinatorError inspects the error of a request to a consumer group's coordinator, and
// returns it unchanged. If the request may have taken effect despite the error, the audit log will
// record its outcome as unknown.
func auditCoordinatorError(ctx context.Context, group string, err error) error {
	if err == nil {
		return nil
	}

	a, isAudited := ctx.Value(requestAuditContextKey{}).(*requestAudit)
	if isAudited &&
		(errors.Is(err, errNoCoordinatorResponse) || errors.Is(err, coordinator.ErrWriteNotConfirmed) ||
			request.ClassifyError(err, a.Meta).Reason == reason.OutcomeUnknown) {
		a.groupsWithUnknownOutcome[group] = true
	}
	return err
}

func (a *requestAudit) readOffsetsBeforeDelete(ctx context.Context, h *Handler, group string) {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()

	offsets, err := callCoordinator(ctx, h, group,
		func(reply func([]*coordinatorv1.Committed, error)) coordinator.Request {
			return &coordinator.OffsetFetchRequest{Group: group, Reply: reply}
		})
	if err != nil {
		// It is now unknown which offsets existed. The audit log will record every successful
		// deletion as "done", even one that had nothing to delete.
		return
	}

	a.partitionsWithPriorOffset = map[coordinator.Partition]bool{}
	for _, o := range offsets {
		a.partitionsWithPriorOffset[coordinator.Partition{
			TopicID:        o.GetTopicId(),
			PartitionIndex: o.GetPartition(),
		}] = true
	}
}

// logConsumerGroupAction writes the audit log line for an action on a consumer group. Such actions
// go directly to the coordinator, so the broker package, which logs most other actions, does not
// see them.
func (a *requestAudit) logConsumerGroupAction(
	action audit.Action, group string, r auditItemResult, resources ...acl.Resource,
) {
	item := handler.NewAuditItem(action, r.code, nil,
		append([]acl.Resource{{Kind: acl.Group, Name: group}}, resources...)...)
	if r.code == 0 && !r.unchanged {
		item.Decision = access.Done
	} else if a.groupsWithUnknownOutcome[group] &&
		(r.code == kerr.NotCoordinator.Code || r.code == kerr.CoordinatorNotAvailable.Code) {
		item.Decision = access.Unknown
	}
	a.LogActionResult(item)
}

// partitionResults groups the partitions of one topic by their result, so that the audit log gets
// one line for each distinct result instead of one for each partition.
type partitionResults struct {
	resultsInOrder     []auditItemResult
	partitionsByResult map[auditItemResult][]string
}

type auditItemResult struct {
	code      int16
	unchanged bool
}

func (p *partitionResults) add(result auditItemResult, entry string) {
	if p.partitionsByResult == nil {
		p.partitionsByResult = map[auditItemResult][]string{}
	}
	if !slices.Contains(p.resultsInOrder, result) {
		p.resultsInOrder = append(p.resultsInOrder, result)
	}
	p.partitionsByResult[result] = append(p.partitionsByResult[result], entry)
}

func (a *requestAudit) logOffsetCommit(req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse) {
	for i, t := range req.Topics {
		name := t.Topic
		topic := audit.TopicTarget(t.Topic)
		if req.Version >= offsetTopicIDMinVersion {
			id := a.MetadataLookup.TopicIDFromUUID(t.TopicID)
			known, _ := a.Meta.Known(id)
			name = known.GetName()
			topic = audit.TopicTargetByID(a.Meta, id)
		}

		var results partitionResults
		for j, p := range t.Partitions {
			results.add(auditItemResult{code: resp.Topics[i].Partitions[j].ErrorCode},
				fmt.Sprint(p.Partition, ":", p.Offset))
		}

		for _, r := range results.resultsInOrder {
			action := audit.NewAction(audit.ResetOffsets, audit.ConsumerGroupTarget(req.Group)).WithTopic(topic).
				WithDetail("offsets", audit.JoinWithCommas(results.partitionsByResult[r]))
			a.logConsumerGroupAction(action, req.Group, r, handler.TopicResource(name))
		}
	}
}

func (a *requestAudit) logOffsetDelete(req *kmsg.OffsetDeleteRequest, resp *kmsg.OffsetDeleteResponse) {
	for i, t := range req.Topics {
		var results partitionResults
		for j, p := range t.Partitions {
			r := auditItemResult{code: resp.ErrorCode}
			if r.code == 0 { // a response with a top-level error lists no topics
				r.code = resp.Topics[i].Partitions[j].ErrorCode
			}
			key, exists := a.MetadataLookup.CoordinatorPartitionKey(t.Topic, p.Partition)
			r.unchanged = r.code == 0 && exists && a.partitionsWithPriorOffset != nil &&
				!a.partitionsWithPriorOffset[key]
			results.add(r, fmt.Sprint(p.Partition))
		}

		for _, r := range results.resultsInOrder {
			action := audit.NewAction(audit.DeleteOffsets, audit.ConsumerGroupTarget(req.Group)).
				WithDetail("topic", t.Topic).WithDetail("partitions",
				audit.JoinWithCommas(results.partitionsByResult[r]))
			a.logConsumerGroupAction(action, req.Group, r, handler.TopicResource(t.Topic))
		}
	}
}

func (a *requestAudit) logDeleteGroups(_ *kmsg.DeleteGroupsRequest, resp *kmsg.DeleteGroupsResponse) {
	for _, got := range resp.Groups {
		operation := audit.DeleteGroup
		if a.Meta.IsQueueName(got.Group) {
			operation = audit.DeleteQueue
		}

		a.logConsumerGroupAction(audit.NewAction(operation, audit.ConsumerGroupTarget(got.Group)), got.Group,
			auditItemResult{code: got.ErrorCode})
	}
}
