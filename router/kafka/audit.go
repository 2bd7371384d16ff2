package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/internal/audit"
	"github.com/multiraftd/multiraftd/router/reason"
)

// auditedAPIs maps each administrative request type to the function that writes its audit log
// lines. The function writes one line for each item of the request, such as a topic or an ACL, with
// the item's result. The broker package may already have logged an item while executing it, and
// audit.Request then skips the duplicate.
var auditedAPIs = map[kmsg.Key]func(*requestAudit, kmsg.Request, kmsg.Response){
	kmsg.CreateTopics:              adaptAuditLogFunc((*requestAudit).logCreateTopics),
	kmsg.DeleteTopics:              adaptAuditLogFunc((*requestAudit).logDeleteTopics),
	kmsg.CreatePartitions:          adaptAuditLogFunc((*requestAudit).logCreatePartitions),
	kmsg.DeleteRecords:             adaptAuditLogFunc((*requestAudit).logDeleteRecords),
	kmsg.AlterConfigs:              adaptAuditLogFunc((*requestAudit).logAlterConfigs),
	kmsg.IncrementalAlterConfigs:   adaptAuditLogFunc((*requestAudit).logIncrementalAlterConfigs),
	kmsg.ElectLeaders:              adaptAuditLogFunc((*requestAudit).logElectLeaders),
	kmsg.AlterPartitionAssignments: adaptAuditLogFunc((*requestAudit).logAlterReassignments),
	kmsg.OffsetCommit:              adaptAuditLogFunc((*requestAudit).logOffsetCommit),
	kmsg.OffsetDelete:              adaptAuditLogFunc((*requestAudit).logOffsetDelete),
	kmsg.DeleteGroups:              adaptAuditLogFunc((*requestAudit).logDeleteGroups),
	kmsg.WriteTxnMarkers:           adaptAuditLogFunc((*requestAudit).logWriteTxnMarkers),
	kmsg.CreateACLs:                adaptAuditLogFunc((*requestAudit).logCreateACLs),
	kmsg.DeleteACLs:                adaptAuditLogFunc((*requestAudit).logDeleteACLs),
	kmsg.AlterClientQuotas:         adaptAuditLogFunc((*requestAudit).logAlterClientQuotas),
	kmsg.AlterUserSCRAMCredentials: adaptAuditLogFunc((*requestAudit).logAlterCredentials),
}

func adaptAuditLogFunc[Req kmsg.Request, Resp kmsg.Response](
	log func(*requestAudit, Req, Resp),
) func(*requestAudit, kmsg.Request, kmsg.Response) {
	return func(a *requestAudit, req kmsg.Request, resp kmsg.Response) { log(a, req.(Req), resp.(Resp)) }
}

// withAuditLog wraps the administrative handlers in apis so that they write to the node's audit
// log, if it has one. It wraps only the function that builds a handler's response
// (buildResponseFunc), so these handlers must do all their work there.
func withAuditLog(l *listener, apis apiTable) apiTable {
	for i, api := range apis {
		logItems := auditedAPIs[api.key]
		if logItems == nil || !l.server.AccessGate.Audits() {
			continue
		}

		apis[i].startRequest = func(ctx context.Context, c *conn, req kmsg.Request) buildResponseFunc {
			buildResponse := api.startRequest(ctx, c, req)
			if commit, ok := req.(*kmsg.OffsetCommitRequest); ok && commit.MemberID != "" && commit.Generation >= 0 {
				// Do not audit the routine commits of a consumer group member. Only commits from
				// outside the consumer group (offset resets) are audited.
				return buildResponse
			}

			return func(ctx context.Context) kmsg.Response {
				a := &requestAudit{
					metadataLookup:           l.groupHandler.metadataLookup,
					meta:                     l.broker.Table().Meta,
					groupsWithUnknownOutcome: map[string]bool{},
				}

				if deletion, ok := req.(*kmsg.OffsetDeleteRequest); ok {
					a.readOffsetsBeforeDelete(ctx, &l.groupHandler, deletion.Group)
				}

				ctx, a.request = audit.StartBatchRequest(context.WithValue(ctx, requestAuditContextKey{}, a),
					l.server.AccessGate)
				resp := buildResponse(ctx)
				logItems(a, req, resp)
				a.request.End()
				return resp
			}
		}
	}
	return apis
}

// autoCreateAndAudit calls autoCreateTopic, and logs the outcome.
func (h *topicHandler) autoCreateAndAudit(ctx context.Context, name string) (*metav1.Topic, error) {
	ctx, request := audit.StartBatchRequest(ctx, h.authorizer.accessGate)
	t, err := h.autoCreateTopic(ctx, name)
	code, message := codeAndMessage(err)
	request.LogActionResult(newAuditItem(audit.NewAction(audit.AutoCreateTopic, audit.TopicTarget(name)), code, message,
		topicResource(name)))
	request.End()
	return t, err
}

// requestAudit writes the audit log lines of one administrative request: one for each item, such as
// a topic or an ACL.
type requestAudit struct {
	metadataLookup *metadataLookup
	meta           *metadata.State // as of the start of the request
	request        *audit.Request
	// groupsWithUnknownOutcome holds the consumer groups for which the request failed but may still
	// have taken effect. The response's error codes do not distinguish this from a definite
	// failure.
	groupsWithUnknownOutcome map[string]bool
	// partitionsWithPriorOffset holds the partitions that had a committed offset before an
	// OffsetDelete request. It is nil if the offsets could not be read.
	partitionsWithPriorOffset map[coordinator.Partition]bool
	// txnAbortItems holds the audit log items for the transactions that a WriteTxnMarkers request
	// aborts. They cannot be built from the response, which has no transactional IDs.
	txnAbortItems []audit.ActionResult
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
			broker.ClassifyError(err, a.meta).Reason == reason.OutcomeUnknown) {
		a.groupsWithUnknownOutcome[group] = true
	}
	return err
}

func (a *requestAudit) readOffsetsBeforeDelete(ctx context.Context, h *groupHandler, group string) {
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

// newAuditItem returns an audit log item with the error code and message from a response.
//
// The item's Decision (its outcome) is only a fallback, for an action that never reached the broker
// package. If such an action succeeds, there was nothing to do. A success code therefore maps to
// Unchanged.
func newAuditItem(action audit.Action, code int16, message *string, resources ...acl.Resource) audit.ActionResult {
	item := audit.ActionResult{
		Action:    action,
		Resources: resources,
		Err:       kerr.ErrorForCode(code),
		Decision:  access.Failed,
	}

	if code != 0 && valueOr(message, "") != "" {
		item.Err = errors.New(*message)
	}

	switch code {
	case 0, kerr.ElectionNotNeeded.Code, kerr.NoReassignmentInProgress.Code:
		item.Decision = access.Unchanged
	case kerr.ClusterAuthorizationFailed.Code: // the metadata leader denied the forwarded request
		item.Decision = access.Refused
	}

	return item
}

func (a *requestAudit) log(action audit.Action, code int16, message *string, resources ...acl.Resource) {
	a.request.LogActionResult(newAuditItem(action, code, message, resources...))
}

// logConsumerGroupAction writes the audit log line for an action on a consumer group. Such actions
// go directly to the coordinator, so the broker package, which logs most other actions, does not
// see them.
func (a *requestAudit) logConsumerGroupAction(
	action audit.Action, group string, r auditItemResult, resources ...acl.Resource,
) {
	item := newAuditItem(action, r.code, nil, append([]acl.Resource{{Kind: acl.Group, Name: group}}, resources...)...)
	if r.code == 0 && !r.unchanged {
		item.Decision = access.Done
	} else if a.groupsWithUnknownOutcome[group] &&
		(r.code == kerr.NotCoordinator.Code || r.code == kerr.CoordinatorNotAvailable.Code) {
		item.Decision = access.Unknown
	}
	a.request.LogActionResult(item)
}

func topicResource(name string) acl.Resource { return acl.Resource{Kind: acl.Topic, Name: name} }

func (a *requestAudit) logCreateTopics(req *kmsg.CreateTopicsRequest, resp *kmsg.CreateTopicsResponse) {
	wanted, _ := deduplicate(req.Topics, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic })
	for i, got := range resp.Topics {
		action := audit.NewAction(audit.CreateTopic, audit.TopicTarget(got.Topic)).
			WithFlag("validate_only", req.ValidateOnly).
			WithDetail("partitions", wanted[i].NumPartitions).WithDetail("replicas", wanted[i].ReplicationFactor).
			WithFlag("pinned", len(wanted[i].ReplicaAssignment) > 0)
		for _, c := range wanted[i].Configs {
			action = action.WithSetting(c.Name, c.Value)
		}
		a.log(action, got.ErrorCode, got.ErrorMessage, topicResource(got.Topic))
	}
}

func (a *requestAudit) logDeleteTopics(_ *kmsg.DeleteTopicsRequest, resp *kmsg.DeleteTopicsResponse) {
	for _, got := range resp.Topics {
		if got.Topic != nil {
			a.log(audit.NewAction(audit.DeleteTopic, audit.TopicTarget(*got.Topic)), got.ErrorCode, got.ErrorMessage,
				topicResource(*got.Topic))
		} else {
			a.log(audit.NewAction(audit.DeleteTopic,
				audit.TopicTargetByID(a.meta, a.metadataLookup.topicIDFromUUID(got.TopicID))), got.ErrorCode,
				got.ErrorMessage)
		}
	}
}

func (a *requestAudit) logCreatePartitions(req *kmsg.CreatePartitionsRequest, resp *kmsg.CreatePartitionsResponse) {
	wanted, _ := deduplicate(req.Topics, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic })
	for i, got := range resp.Topics {
		action := audit.NewAction(audit.AddPartitions, audit.TopicTarget(got.Topic)).
			WithFlag("validate_only", req.ValidateOnly).WithDetail("partitions", wanted[i].Count).
			WithFlag("pinned", len(wanted[i].Assignment) > 0)
		a.log(action, got.ErrorCode, got.ErrorMessage, topicResource(got.Topic))
	}
}

func (a *requestAudit) logDeleteRecords(req *kmsg.DeleteRecordsRequest, resp *kmsg.DeleteRecordsResponse) {
	type topicPartition struct {
		topic     string
		partition int32
	}

	offsets := map[topicPartition]int64{}
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			offsets[topicPartition{t.Topic, p.Partition}] = p.Offset
		}
	}

	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			action := audit.NewAction(audit.DeleteRecords,
				audit.PartitionTarget(audit.TopicTarget(t.Topic), p.Partition)).WithDetail("before",
				offsets[topicPartition{t.Topic, p.Partition}])
			a.log(action, p.ErrorCode, nil, topicResource(t.Topic))
		}
	}
}

func configAuditAction(kind kmsg.ConfigResourceType, name string, validateOnly bool) audit.Action {
	if kind == kmsg.ConfigResourceTypeTopic {
		return audit.NewAction(audit.AlterTopic, audit.TopicTarget(name)).WithFlag("validate_only", validateOnly)
	}
	return audit.NewAction(audit.AlterConfigs, audit.ClusterTarget).WithFlag("validate_only", validateOnly).
		WithDetail("type", kind).WithDetail("name", name)
}

func (a *requestAudit) logAlterConfigs(req *kmsg.AlterConfigsRequest, resp *kmsg.AlterConfigsResponse) {
	for i, r := range req.Resources {
		action := configAuditAction(r.ResourceType, r.ResourceName, req.ValidateOnly)
		for _, c := range r.Configs {
			action = action.WithSetting(c.Name, c.Value)
		}
		a.log(action, resp.Resources[i].ErrorCode, resp.Resources[i].ErrorMessage, topicResource(r.ResourceName))
	}
}

func (a *requestAudit) logIncrementalAlterConfigs(
	req *kmsg.IncrementalAlterConfigsRequest, resp *kmsg.IncrementalAlterConfigsResponse,
) {
	for i, r := range req.Resources {
		action := configAuditAction(r.ResourceType, r.ResourceName, req.ValidateOnly)
		for _, c := range r.Configs {
			if c.Op == kmsg.IncrementalAlterConfigOpDelete {
				c.Value = nil
			}
			action = action.WithSetting(c.Name, c.Value)
		}
		a.log(action, resp.Resources[i].ErrorCode, resp.Resources[i].ErrorMessage, topicResource(r.ResourceName))
	}
}

func (a *requestAudit) logElectLeaders(_ *kmsg.ElectLeadersRequest, resp *kmsg.ElectLeadersResponse) {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			a.log(audit.NewAction(audit.TransferLeader, audit.PartitionTarget(audit.TopicTarget(t.Topic), p.Partition)),
				p.ErrorCode, p.ErrorMessage)
		}
	}

	// If a request for all partitions was rejected or needed no election, its response lists no
	// partitions. Log one line for the whole cluster in that case.
	if !slices.ContainsFunc(resp.Topics, func(t kmsg.ElectLeadersResponseTopic) bool { return len(t.Partitions) > 0 }) {
		a.log(audit.NewAction(audit.TransferLeader, audit.ClusterTarget), resp.ErrorCode, nil)
	}
}

func (a *requestAudit) logAlterReassignments(
	req *kmsg.AlterPartitionAssignmentsRequest, resp *kmsg.AlterPartitionAssignmentsResponse,
) {
	for i, t := range req.Topics {
		for j, p := range t.Partitions {
			action := audit.NewAction(audit.CancelMove, audit.PartitionTarget(audit.TopicTarget(t.Topic), p.Partition))
			if p.Replicas != nil {
				action = audit.NewAction(audit.MovePartition, action.Target).WithDetail("nodes",
					audit.JoinWithCommas(p.Replicas))
			}
			got := resp.Topics[i].Partitions[j]
			a.log(action, got.ErrorCode, got.ErrorMessage)
		}
	}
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
			id := a.metadataLookup.topicIDFromUUID(t.TopicID)
			known, _ := a.meta.Known(id)
			name = known.GetName()
			topic = audit.TopicTargetByID(a.meta, id)
		}

		var results partitionResults
		for j, p := range t.Partitions {
			results.add(auditItemResult{code: resp.Topics[i].Partitions[j].ErrorCode},
				fmt.Sprint(p.Partition, ":", p.Offset))
		}

		for _, r := range results.resultsInOrder {
			action := audit.NewAction(audit.ResetOffsets, audit.ConsumerGroupTarget(req.Group)).WithTopic(topic).
				WithDetail("offsets", audit.JoinWithCommas(results.partitionsByResult[r]))
			a.logConsumerGroupAction(action, req.Group, r, topicResource(name))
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
			key, exists := a.metadataLookup.coordinatorPartitionKey(t.Topic, p.Partition)
			r.unchanged = r.code == 0 && exists && a.partitionsWithPriorOffset != nil &&
				!a.partitionsWithPriorOffset[key]
			results.add(r, fmt.Sprint(p.Partition))
		}

		for _, r := range results.resultsInOrder {
			action := audit.NewAction(audit.DeleteOffsets, audit.ConsumerGroupTarget(req.Group)).
				WithDetail("topic", t.Topic).WithDetail("partitions",
				audit.JoinWithCommas(results.partitionsByResult[r]))
			a.logConsumerGroupAction(action, req.Group, r, topicResource(t.Topic))
		}
	}
}

func (a *requestAudit) logDeleteGroups(_ *kmsg.DeleteGroupsRequest, resp *kmsg.DeleteGroupsResponse) {
	for _, got := range resp.Groups {
		a.logConsumerGroupAction(audit.NewAction(audit.DeleteGroup, audit.ConsumerGroupTarget(got.Group)), got.Group,
			auditItemResult{code: got.ErrorCode})
	}
}

// auditTransactionAbort records, for the audit log, the result of aborting a transaction on one
// partition of a WriteTxnMarkers request.
func auditTransactionAbort(ctx context.Context, action audit.Action, err error) {
	if a, isAudited := ctx.Value(requestAuditContextKey{}).(*requestAudit); isAudited {
		code, message := codeAndMessage(err)
		a.txnAbortItems = append(a.txnAbortItems, newAuditItem(action, code, message))
	}
}

func (a *requestAudit) logWriteTxnMarkers(*kmsg.WriteTxnMarkersRequest, *kmsg.WriteTxnMarkersResponse) {
	for _, item := range a.txnAbortItems {
		a.request.LogActionResult(item)
	}
}

func (a *requestAudit) logCreateACLs(req *kmsg.CreateACLsRequest, resp *kmsg.CreateACLsResponse) {
	for i, got := range resp.Results {
		if got.ErrorCode != 0 { // log only failures; the broker package logs each created ACL
			// The rule is needed only to name the ACL in the log. Ignore its validation error,
			// which got.ErrorCode already reports.
			rule, _ := aclFromCreateRequest(req.Creations[i], a.meta.Version())
			a.log(audit.NewAction(audit.AddACL, audit.ACLTarget(rule)), got.ErrorCode, got.ErrorMessage)
		}
	}
}

// logDeleteACLs writes an audit log line for each DeleteAcls filter that failed or matched no ACL.
// ACLs that were deleted need no line here, because the broker package logs them.
func (a *requestAudit) logDeleteACLs(req *kmsg.DeleteACLsRequest, resp *kmsg.DeleteACLsResponse) {
	for i, f := range req.Filters {
		got := resp.Results[i]
		if len(got.MatchingACLs) > 0 {
			continue
		}

		action := audit.NewAction(audit.RemoveACL, "acl-filter").WithDetail("permission", f.PermissionType).
			WithDetail("principal", valueOr(f.Principal, "(any)")).
			WithDetail("operation", f.Operation).WithDetail("type", f.ResourceType).
			WithDetail("name", valueOr(f.ResourceName, "(any)")).
			WithDetail("pattern", f.ResourcePatternType).WithDetail("host", valueOr(f.Host, "(any)"))

		// Take the outcome from the filter's error code. The broker package records its result per
		// matched ACL, but an error response does not list the matched ACLs, so that result cannot
		// be looked up.
		item := newAuditItem(action, got.ErrorCode, got.ErrorMessage)
		if got.ErrorCode == kerr.RequestTimedOut.Code {
			item.Decision = access.Unknown
		}
		a.request.LogActionResult(item)
	}
}

func valueOr(text *string, ifNil string) string {
	if text == nil {
		return ifNil
	}
	return *text
}

func (a *requestAudit) logAlterClientQuotas(req *kmsg.AlterClientQuotasRequest, resp *kmsg.AlterClientQuotasResponse) {
	wanted, _ := deduplicate(req.Entries, quotaEntityKey)
	for i, got := range resp.Entries {
		action := audit.NewAction(audit.SetQuota, audit.ClusterTarget).WithFlag("validate_only", req.ValidateOnly)
		for _, e := range got.Entity[:min(len(got.Entity), auditedQuotaFieldsMax)] {
			if e.Type != userEntity {
				action = action.WithDetail(e.Type, valueOr(e.Name, "(default)"))
			} else if e.Name != nil {
				action.Target = audit.UserTarget(*e.Name)
			}
		}

		for _, op := range wanted[i].Ops[:min(len(wanted[i].Ops), auditedQuotaFieldsMax)] {
			if op.Remove {
				action = action.WithDetail(op.Key, "(default)")
			} else {
				action = action.WithDetail(op.Key, fmt.Sprintf("%.20g", op.Value))
			}
		}

		a.log(action, got.ErrorCode, got.ErrorMessage)
	}
}

// auditedQuotaFieldsMax limits how many entity types, and how many quota keys, one audit log line
// lists. Kafka defines fewer than that.
const auditedQuotaFieldsMax = 8

func (a *requestAudit) logAlterCredentials(
	_ *kmsg.AlterUserSCRAMCredentialsRequest, resp *kmsg.AlterUserSCRAMCredentialsResponse,
) {
	for _, got := range resp.Results {
		a.log(audit.NewAction(audit.SetPassword, audit.UserTarget(got.User)), got.ErrorCode, got.ErrorMessage)
	}
}
