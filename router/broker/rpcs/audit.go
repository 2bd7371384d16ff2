package rpcs

import (
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/audit"
)

// Audit describes an administrative RPC in the audit log.
type Audit struct {
	// Operations lists the operation names that the RPC's actions can have. External programs match
	// them, so they must not change.
	Operations []string

	actions func(meta *metadata.State, req any) iter.Seq[audit.Action]
}

// auditAs logs every request as one action with the given operation. describe returns the action's
// target and details.
func auditAs[R any](operation string, describe func(*metadata.State, R) audit.Action) Audit {
	return auditWith(func(meta *metadata.State, r R) iter.Seq[audit.Action] {
		a := describe(meta, r)
		a.Operation = operation
		return singleAction(a)
	}, operation)
}

// auditWith is for an RPC whose operation or number of actions depends on the request. actions
// returns nil for a request that is not administrative.
func auditWith[R any](actions func(*metadata.State, R) iter.Seq[audit.Action], operations ...string) Audit {
	return Audit{
		Operations: operations,
		actions:    func(meta *metadata.State, req any) iter.Seq[audit.Action] { return actions(meta, req.(R)) },
	}
}

// AuditActions returns the actions that a request consists of, or nil if the request is not
// administrative. meta is used to look up the names of topics.
//
// It runs for every unary gRPC call, so it must stay cheap for non-administrative requests.
func AuditActions(meta *metadata.State, req any) iter.Seq[audit.Action] {
	switch r := req.(type) {
	case *audit.DeleteRecordsRequest:
		target := audit.PartitionTarget(audit.TopicTargetByID(meta, r.TopicID), r.Partition)
		return singleAction(audit.NewAction(audit.DeleteRecords, target).WithDetail("before", r.Before))
	case proto.Message:
		if rpc := byRequestName[proto.MessageName(r)]; rpc != nil && rpc.Audit.actions != nil {
			return rpc.Audit.actions(meta, req)
		}
	}
	return nil
}

// actionOn starts the description of an action for auditAs, which adds the operation.
func actionOn(target string) audit.Action { return audit.Action{Target: target} }

func singleAction(a audit.Action) iter.Seq[audit.Action] { return slices.Values([]audit.Action{a}) }

func requestedTopicTarget(meta *metadata.State, r topicRequest) string {
	if r.GetTopicId() != 0 {
		return audit.TopicTargetByID(meta, r.GetTopicId())
	}
	return audit.TopicTarget(r.GetName())
}

// partitionRequest is a request that identifies a partition by topic name and number.
type partitionRequest interface {
	GetTopic() string
	GetPartition() uint32
}

func requestedPartitionTarget(r partitionRequest) string {
	return audit.PartitionTarget(audit.TopicTarget(r.GetTopic()), r.GetPartition())
}
