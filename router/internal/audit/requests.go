package audit

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// DeleteRecordsRequest describes a deletion of records for the audit log. Other actions are
// described by their gRPC request, but the gRPC API has no request for this one.
type DeleteRecordsRequest struct {
	TopicID   uint64
	Partition uint32
	Before    int64
}

// ActionsForRequest returns the actions that a request consists of, or nil if the request is not
// administrative. meta is used to look up the names of topics.
//
// It runs for every unary gRPC call, so it must stay cheap for non-administrative requests.
func ActionsForRequest(meta *metadata.State, req any) iter.Seq[Action] {
	switch r := req.(type) {
	case *multiraftv1.CommitOffsetsRequest:
		if r.GetMemberId() != "" && r.GetMemberEpoch() >= 0 {
			return nil // a consumer group member's own commit is not administrative
		}
		return resetOffsetsActions(meta, r)
	case *multiraftv1.DeleteConsumerGroupRequest:
		return singleAction(NewAction(DeleteGroup, ConsumerGroupTarget(r.GetGroup())))
	case *multiraftv1.AbortTransactionRequest:
		return singleAction(NewAction(AbortTransaction, TransactionalIDTarget(r.GetTransactionalId())))
	case *multiraftv1.CreateUserRequest:
		return appendACLActions(
			[]Action{withQuota(NewAction(CreateUser, UserTarget(r.GetName())), r.GetQuota(), false)}, nil, r.GetRules())
	case *multiraftv1.AlterUserRequest:
		return singleAction(alterUserAction(r))
	case *multiraftv1.DeleteUserRequest:
		return singleAction(NewAction(DeleteUser, UserTarget(r.GetName())))
	case *multiraftv1.ChangeRulesRequest:
		if len(r.GetRemove())+len(r.GetAdd()) == 0 {
			return singleAction(NewAction(AddACL, ClusterTarget))
		}
		return appendACLActions(nil, r.GetRemove(), r.GetAdd())
	case *multiraftv1.SetAuthorizationRequest:
		if r.AuthenticationRequired != nil {
			// A request that sets AuthenticationRequired does not change the authorization setting.
			return singleAction(NewAction(SetAuthentication, ClusterTarget).WithDetail("required",
				r.GetAuthenticationRequired()))
		}
		return singleAction(NewAction(SetAuthorization, ClusterTarget).WithDetail("on", r.GetOn() || r.First != nil))
	case *multiraftv1.BlockAutoCreateRequest:
		return blockAutoCreateActions(r)
	}

	if a := topicAction(meta, req); a.Operation != "" {
		return singleAction(a)
	}
	if a := placementAction(req); a.Operation != "" {
		return singleAction(a)
	}
	return nil
}

func singleAction(a Action) iter.Seq[Action] { return slices.Values([]Action{a}) }

// topicAction describes a request that changes topics. It returns the zero Action for any other.
func topicAction(meta *metadata.State, req any) Action {
	switch r := req.(type) {
	case *multiraftv1.CreateTopicRequest:
		return createTopicAction(r)
	case *multiraftv1.AlterTopicRequest:
		return alterTopicAction(meta, r)
	case *multiraftv1.AddPartitionsRequest:
		return NewAction(AddPartitions, requestedTopicTarget(meta, r)).WithDetail("partitions", r.GetPartitions()).
			WithFlag("pinned", len(r.GetAssignments()) > 0)
	case *multiraftv1.DeleteTopicRequest:
		return NewAction(DeleteTopic, requestedTopicTarget(meta, r)).WithFlag("now", r.GetNow())
	case *multiraftv1.UndeleteTopicRequest:
		if r.GetNewName() != "" {
			return NewAction(UndeleteTopic, requestedTopicTarget(meta, r)).WithDetail("new_name", r.GetNewName())
		}
		return NewAction(UndeleteTopic, requestedTopicTarget(meta, r))
	case *multiraftv1.KeepDeletedTopicsRequest:
		return NewAction(SetUndeletePeriod, ClusterTarget).WithDetail("keep_ms", r.GetKeepMs())
	case *multiraftv1.UnblockAutoCreateRequest:
		if r.GetAll() {
			return NewAction(UnblockAutoCreate, ClusterTarget)
		}
		return NewAction(UnblockAutoCreate, TopicTarget(r.GetName()))
	case *DeleteRecordsRequest:
		return NewAction(DeleteRecords, PartitionTarget(TopicTargetByID(meta, r.TopicID), r.Partition)).
			WithDetail("before", r.Before)
	case *multiraftv1.DropCorruptPackRequest:
		if !r.GetDryRun() {
			return NewAction(DropCorruptPack, PartitionTarget(TopicTarget(r.GetTopic()), r.GetPartition())).
				WithDetail("first_offset", r.GetFirstOffset()).WithDetail("last_offset", r.GetLastOffset())
		}
	}
	return Action{}
}

// placementAction returns the audit action for a request that changes nodes, replicas or leaders.
// It returns the zero Action for any other request.
func placementAction(req any) Action {
	switch r := req.(type) {
	case *multiraftv1.MovePartitionRequest:
		target := PartitionTarget(TopicTarget(r.GetTopic()), r.GetPartition())
		if r.GetCancel() {
			return NewAction(CancelMove, target)
		}

		// Audit only a request that starts a move. A request with a target ID just reads the
		// progress of an earlier move.
		if r.GetTargetId() == 0 {
			return NewAction(MovePartition, target).WithDetail("nodes",
				JoinWithCommas(r.GetNodes()[:min(len(r.GetNodes()), metadata.ReplicasMax+1)]))
		}
	case *multiraftv1.TransferLeaderRequest:
		if r.GetNodeId() == 0 {
			return NewAction(TransferLeader, PartitionTarget(TopicTarget(r.GetTopic()), r.GetPartition()))
		}
		return NewAction(TransferLeader, PartitionTarget(TopicTarget(r.GetTopic()), r.GetPartition())).
			WithDetail("node", r.GetNodeId())
	case *multiraftv1.SetRebalancingRequest:
		return NewAction(SetRebalancing, ClusterTarget).WithDetail("enabled", r.GetEnabled())
	case *multiraftv1.UnpinPartitionsRequest:
		if r.Partition == nil {
			return NewAction(UnpinPartitions, TopicTarget(r.GetTopic()))
		}
		return NewAction(UnpinPartitions, PartitionTarget(TopicTarget(r.GetTopic()), r.GetPartition()))
	case *multiraftv1.RegisterNodeRequest:
		return NewAction(RegisterNode, nodeTarget(r.GetNodeId())).WithDetail("client_addr", r.GetClientAddr()).
			WithDetail("peer_addr", r.GetPeerAddr())
	case *multiraftv1.JoinNodeRequest:
		return NewAction(JoinNode, ClusterTarget).WithDetail("client_addr", r.GetClientAddr()).
			WithDetail("peer_addr", r.GetPeerAddr())
	case *multiraftv1.DrainNodeRequest:
		if r.GetCancel() {
			return NewAction(CancelDrain, nodeTarget(r.GetNodeId()))
		}
		return NewAction(DrainNode, nodeTarget(r.GetNodeId()))
	case *multiraftv1.RemoveNodeRequest:
		return NewAction(RemoveNode, nodeTarget(r.GetNodeId())).WithFlag("force", r.GetForce())
	case *multiraftv1.FinalizeUpgradeRequest:
		return NewAction(FinalizeUpgrade, ClusterTarget)
	}
	return Action{}
}

// withResponseDetails adds details from the response of a successful action, such as the ID that a
// joining node was assigned.
func withResponseDetails(a Action, resp any) Action {
	switch r := resp.(type) {
	case *multiraftv1.JoinNodeResponse:
		a.Target = nodeTarget(r.GetNodeId())
	case *multiraftv1.FinalizeUpgradeResponse:
		return a.WithDetail("version", r.GetVersion())
	case *multiraftv1.TransferLeaderResponse:
		a.details = nil
		return a.WithDetail("node", r.GetLeader())
	}
	return a
}

// isRoutineNodeRequestType reports whether nodes send this kind of request on their own in normal
// operation, as they do to register themselves.
func isRoutineNodeRequestType(req any) bool {
	switch req.(type) {
	case *multiraftv1.RegisterNodeRequest, *multiraftv1.BlockAutoCreateRequest:
		return true
	}
	return isBootstrapRequest(req)
}

// isBootstrapRequest reports whether req enables authorization in a new cluster.
func isBootstrapRequest(req any) bool {
	r, ok := req.(*multiraftv1.SetAuthorizationRequest)
	return ok && r.GetFirst() != nil
}

// topicRequest is a request that identifies a topic by name or by ID.
type topicRequest interface {
	GetName() string
	GetTopicId() uint64
}

func requestedTopicTarget(meta *metadata.State, r topicRequest) string {
	if r.GetTopicId() != 0 {
		return TopicTargetByID(meta, r.GetTopicId())
	}
	return TopicTarget(r.GetName())
}

func createTopicAction(r *multiraftv1.CreateTopicRequest) Action {
	a := NewAction(CreateTopic, TopicTarget(r.GetName())).WithDetail("partitions", r.GetPartitions()).
		WithDetail("replicas", r.GetReplicas()).
		WithFlag("pinned", len(r.GetAssignments()) > 0)
	if r.GetAutoCreate() {
		a.Operation = AutoCreateTopic
	}
	if ms := r.GetRetention().GetRetentionMs(); ms != 0 {
		a = a.WithDetail("retention_ms", ms)
	}
	if bytes := r.GetRetention().GetRetentionBytes(); bytes != 0 {
		a = a.WithDetail("retention_bytes", bytes)
	}
	if r.Compacting != nil {
		a = a.WithDetail("compacting", r.GetCompacting())
	}
	return withSettings(a, r.GetSettings())
}

func alterTopicAction(meta *metadata.State, r *multiraftv1.AlterTopicRequest) Action {
	a := NewAction(AlterTopic, requestedTopicTarget(meta, r))
	if r.Replicas != nil {
		a = a.WithDetail("replicas", r.GetReplicas())
	}
	if r.RetentionMs != nil {
		a = a.WithDetail("retention_ms", r.GetRetentionMs())
	}
	if r.RetentionBytes != nil {
		a = a.WithDetail("retention_bytes", r.GetRetentionBytes())
	}
	if r.Compacting != nil {
		a = a.WithDetail("compacting", r.GetCompacting())
	}
	return withSettings(a, r.GetSettings())
}

func withSettings(a Action, settings []*multiraftv1.TopicSetting) Action {
	for _, s := range settings {
		a = a.WithSetting(s.GetName(), s.Value)
	}
	return a
}

func blockAutoCreateActions(r *multiraftv1.BlockAutoCreateRequest) iter.Seq[Action] {
	return func(yield func(Action) bool) {
		for _, b := range r.GetBlocks() {
			if !yield(NewAction(BlockAutoCreate, TopicTarget(b.GetName()))) {
				return
			}
		}
	}
}

// resetOffsetsActions returns one reset-offsets audit action for each topic in r.
func resetOffsetsActions(meta *metadata.State, r *multiraftv1.CommitOffsetsRequest) iter.Seq[Action] {
	if len(r.GetOffsets()) == 0 {
		return singleAction(NewAction(ResetOffsets, ConsumerGroupTarget(r.GetGroup())))
	}

	return func(yield func(Action) bool) {
		sorted := slices.Clone(r.GetOffsets())
		slices.SortStableFunc(sorted, func(a, b *multiraftv1.OffsetToCommit) int {
			return cmp.Compare(a.GetTopicId(), b.GetTopicId())
		})
		var offsets []string

		for i, o := range sorted {
			if len(offsets) <= metadata.PartitionsMax {
				offsets = append(offsets, fmt.Sprint(o.GetPartition(), ":", o.GetOffset()))
			}
			if i+1 < len(sorted) && sorted[i+1].GetTopicId() == o.GetTopicId() {
				continue
			}
			if !yield(NewAction(ResetOffsets, ConsumerGroupTarget(r.GetGroup())).
				WithTopic(TopicTargetByID(meta, o.GetTopicId())).WithDetail("offsets", JoinWithCommas(offsets))) {
				return
			}
			offsets = nil
		}
	}
}

func alterUserAction(r *multiraftv1.AlterUserRequest) Action {
	a := NewAction(SetQuota, UserTarget(r.GetName()))
	if len(r.GetKeys()) > 0 {
		a.Operation = SetPassword
	} else if r.GetName() == "" {
		a.Target = ClusterTarget
	}

	for _, k := range r.GetKeys()[:min(len(r.GetKeys()), scramMechanismCount)] {
		if len(k.GetStoredKey()) == 0 {
			a = a.WithDetail(k.GetMechanism(), "deleted")
		} else {
			a = a.WithDetail(k.GetMechanism(), "set")
		}
	}

	return withQuota(a, r.GetQuota(), r.GetPartly())
}

// scramMechanismCount is the number of supported SCRAM mechanisms. A user can have one credential
// for each.
const scramMechanismCount = 2

// withQuota adds the limits of quota q to the action's details. If isPartial is true, a limit of 0
// means "unchanged" and is omitted.
func withQuota(a Action, q *multiraftv1.UserQuota, isPartial bool) Action {
	add := func(name string, bytes uint64, usesDefault bool) {
		if usesDefault {
			a = a.WithDetail(name, "(default)")
		} else if q != nil && (bytes > 0 || !isPartial) {
			a = a.WithDetail(name, bytes)
		}
	}

	add("append_bytes", q.GetAppendBytes(), q.GetAppendsAsAll())
	add("read_bytes", q.GetReadBytes(), q.GetReadsAsAll())
	return a
}

// appendACLActions returns the actions in first, followed by one action for each ACL in
// remove and in add.
func appendACLActions(first []Action, remove, add []*multiraftv1.AccessRule) iter.Seq[Action] {
	return func(yield func(Action) bool) {
		for _, a := range first {
			if !yield(a) {
				return
			}
		}

		for _, r := range remove {
			if !yield(aclAction(RemoveACL, r)) {
				return
			}
		}

		for _, r := range add {
			if !yield(aclAction(AddACL, r)) {
				return
			}
		}
	}
}

// aclAction returns the audit action for adding or removing an ACL. The ACL comes
// straight from the client's request, so it may be invalid.
func aclAction(operation string, r *multiraftv1.AccessRule) Action {
	kind, kindOK := acl.ParseResourceType(r.GetKind())
	aclOperation, operationOK := acl.ParseOperation(r.GetOperation())
	a := NewAction(operation, ACLTarget(acl.Rule{
		Principal: r.GetPrincipal(),
		Host:      cmp.Or(r.GetHost(), acl.AnyHost),
		Operation: aclOperation,
		Deny:      r.GetDeny(),
		Pattern:   acl.Pattern{Resource: acl.Resource{Kind: kind, Name: r.GetName()}, Prefixed: r.GetPrefixed()},
	}))

	if !kindOK || !operationOK {
		return a.WithDetail("kind", r.GetKind()).WithDetail("operation", r.GetOperation())
	}
	return a
}
