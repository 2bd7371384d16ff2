package admin

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// AuditedAPIs returns the audit log functions of the administrative requests in this package.
func AuditedAPIs() handler.AuditTable {
	return handler.AuditTable{
		kmsg.CreateTopics:              handler.AuditFromResponse(logCreateTopics),
		kmsg.DeleteTopics:              handler.AuditFromResponse(logDeleteTopics),
		kmsg.CreatePartitions:          handler.AuditFromResponse(logCreatePartitions),
		kmsg.AlterConfigs:              handler.AuditFromResponse(logAlterConfigs),
		kmsg.IncrementalAlterConfigs:   handler.AuditFromResponse(logIncrementalAlterConfigs),
		kmsg.ElectLeaders:              handler.AuditFromResponse(logElectLeaders),
		kmsg.AlterPartitionAssignments: handler.AuditFromResponse(logAlterReassignments),
		kmsg.CreateACLs:                handler.AuditFromResponse(logCreateACLs),
		kmsg.DeleteACLs:                handler.AuditFromResponse(logDeleteACLs),
		kmsg.AlterClientQuotas:         handler.AuditFromResponse(logAlterClientQuotas),
		kmsg.AlterUserSCRAMCredentials: handler.AuditFromResponse(logAlterCredentials),
	}
}

func logCreateTopics(a *handler.AuditedRequest, req *kmsg.CreateTopicsRequest, resp *kmsg.CreateTopicsResponse) {
	wanted, _ := deduplicate(req.Topics, func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic })
	for i, got := range resp.Topics {
		action := audit.NewAction(audit.CreateTopic, audit.TopicTarget(got.Topic)).
			WithFlag("validate_only", req.ValidateOnly).
			WithDetail("partitions", wanted[i].NumPartitions).WithDetail("replicas", wanted[i].ReplicationFactor).
			WithFlag("pinned", len(wanted[i].ReplicaAssignment) > 0)
		for _, c := range wanted[i].Configs {
			action = action.WithSetting(c.Name, c.Value)
		}
		a.Log(action, got.ErrorCode, got.ErrorMessage, handler.TopicResource(got.Topic))
	}
}

func logDeleteTopics(a *handler.AuditedRequest, _ *kmsg.DeleteTopicsRequest, resp *kmsg.DeleteTopicsResponse) {
	for _, got := range resp.Topics {
		if got.Topic != nil {
			a.Log(audit.NewAction(audit.DeleteTopic, audit.TopicTarget(*got.Topic)), got.ErrorCode, got.ErrorMessage,
				handler.TopicResource(*got.Topic))
		} else {
			a.Log(audit.NewAction(audit.DeleteTopic,
				audit.TopicTargetByID(a.Meta, a.MetadataLookup.TopicIDFromUUID(got.TopicID))), got.ErrorCode,
				got.ErrorMessage)
		}
	}
}

func logCreatePartitions(
	a *handler.AuditedRequest, req *kmsg.CreatePartitionsRequest, resp *kmsg.CreatePartitionsResponse,
) {
	wanted, _ := deduplicate(req.Topics, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic })
	for i, got := range resp.Topics {
		action := audit.NewAction(audit.AddPartitions, audit.TopicTarget(got.Topic)).
			WithFlag("validate_only", req.ValidateOnly).WithDetail("partitions", wanted[i].Count).
			WithFlag("pinned", len(wanted[i].Assignment) > 0)
		a.Log(action, got.ErrorCode, got.ErrorMessage, handler.TopicResource(got.Topic))
	}
}

func configAuditAction(kind kmsg.ConfigResourceType, name string, validateOnly bool) audit.Action {
	if kind == kmsg.ConfigResourceTypeTopic {
		return audit.NewAction(audit.AlterTopic, audit.TopicTarget(name)).WithFlag("validate_only", validateOnly)
	}
	if kind == kmsg.ConfigResourceTypeGroupConfig {
		return audit.NewAction(audit.AlterQueue, audit.ConsumerGroupTarget(name)).
			WithFlag("validate_only", validateOnly)
	}
	return audit.NewAction(audit.AlterConfigs, audit.ClusterTarget).WithFlag("validate_only", validateOnly).
		WithDetail("type", kind).WithDetail("name", name)
}

func logAlterConfigs(a *handler.AuditedRequest, req *kmsg.AlterConfigsRequest, resp *kmsg.AlterConfigsResponse) {
	for i, r := range req.Resources {
		action := configAuditAction(r.ResourceType, r.ResourceName, req.ValidateOnly)
		for _, c := range r.Configs {
			action = action.WithSetting(c.Name, c.Value)
		}
		a.Log(action, resp.Resources[i].ErrorCode, resp.Resources[i].ErrorMessage,
			handler.ConfigResource(r.ResourceType, r.ResourceName))
	}
}

func logIncrementalAlterConfigs(
	a *handler.AuditedRequest, req *kmsg.IncrementalAlterConfigsRequest, resp *kmsg.IncrementalAlterConfigsResponse,
) {
	for i, r := range req.Resources {
		action := configAuditAction(r.ResourceType, r.ResourceName, req.ValidateOnly)
		for _, c := range r.Configs {
			if c.Op == kmsg.IncrementalAlterConfigOpDelete {
				c.Value = nil
			}
			action = action.WithSetting(c.Name, c.Value)
		}
		a.Log(action, resp.Resources[i].ErrorCode, resp.Resources[i].ErrorMessage,
			handler.ConfigResource(r.ResourceType, r.ResourceName))
	}
}

func logElectLeaders(a *handler.AuditedRequest, _ *kmsg.ElectLeadersRequest, resp *kmsg.ElectLeadersResponse) {
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			a.Log(audit.NewAction(audit.TransferLeader, audit.PartitionTarget(audit.TopicTarget(t.Topic), p.Partition)),
				p.ErrorCode, p.ErrorMessage)
		}
	}

	// If a request for all partitions was rejected or needed no election, its response lists no
	// partitions. Log one line for the whole cluster in that case.
	if !slices.ContainsFunc(resp.Topics, func(t kmsg.ElectLeadersResponseTopic) bool { return len(t.Partitions) > 0 }) {
		a.Log(audit.NewAction(audit.TransferLeader, audit.ClusterTarget), resp.ErrorCode, nil)
	}
}

func logAlterReassignments(
	a *handler.AuditedRequest, req *kmsg.AlterPartitionAssignmentsRequest, resp *kmsg.AlterPartitionAssignmentsResponse,
) {
	for i, t := range req.Topics {
		for j, p := range t.Partitions {
			action := audit.NewAction(audit.CancelMove, audit.PartitionTarget(audit.TopicTarget(t.Topic), p.Partition))
			if p.Replicas != nil {
				action = audit.NewAction(audit.MovePartition, action.Target).WithDetail("nodes",
					audit.JoinWithCommas(p.Replicas))
			}
			got := resp.Topics[i].Partitions[j]
			a.Log(action, got.ErrorCode, got.ErrorMessage)
		}
	}
}

func logCreateACLs(a *handler.AuditedRequest, req *kmsg.CreateACLsRequest, resp *kmsg.CreateACLsResponse) {
	for i, got := range resp.Results {
		if got.ErrorCode != 0 { // log only failures; the broker package logs each created ACL
			// The rule is needed only to name the ACL in the log. Ignore its validation error,
			// which got.ErrorCode already reports.
			rule, _ := aclFromCreateRequest(req.Creations[i])
			a.Log(audit.NewAction(audit.AddACL, audit.ACLTarget(rule)), got.ErrorCode, got.ErrorMessage)
		}
	}
}

// logDeleteACLs writes an audit log line for each DeleteAcls filter that failed or matched no ACL.
// ACLs that were deleted need no line here, because the broker package logs them.
func logDeleteACLs(a *handler.AuditedRequest, req *kmsg.DeleteACLsRequest, resp *kmsg.DeleteACLsResponse) {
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
		item := handler.NewAuditItem(action, got.ErrorCode, got.ErrorMessage)
		if got.ErrorCode == kerr.RequestTimedOut.Code {
			item.Decision = access.Unknown
		}
		a.LogActionResult(item)
	}
}

func valueOr(text *string, ifNil string) string {
	if text == nil {
		return ifNil
	}
	return *text
}

func logAlterClientQuotas(
	a *handler.AuditedRequest, req *kmsg.AlterClientQuotasRequest, resp *kmsg.AlterClientQuotasResponse,
) {
	wanted, _ := deduplicate(req.Entries, quotaEntityKey)
	for i, got := range resp.Entries {
		action := audit.NewAction(audit.SetQuota, audit.ClusterTarget).WithFlag("validate_only", req.ValidateOnly)
		for _, e := range got.Entity[:min(len(got.Entity), auditedQuotaFieldsMax)] {
			if e.Type != userEntity {
				action = action.WithDetail(e.Type, valueOr(e.Name, "(default)"))
			} else if e.Name != nil {
				action.Target = audit.UserTarget(*e.Name)
			} else if len(got.Entity) > 1 {
				action = action.WithDetail(e.Type, "(default)")
			}
		}

		for _, op := range wanted[i].Ops[:min(len(wanted[i].Ops), auditedQuotaFieldsMax)] {
			if op.Remove {
				action = action.WithDetail(op.Key, "(default)")
			} else {
				action = action.WithDetail(op.Key, fmt.Sprintf("%.20g", op.Value))
			}
		}

		a.Log(action, got.ErrorCode, got.ErrorMessage)
	}
}

// auditedQuotaFieldsMax limits how many entity types, and how many quota keys, one audit log line
// lists. Kafka defines fewer than that.
const auditedQuotaFieldsMax = 8

func logAlterCredentials(
	a *handler.AuditedRequest, _ *kmsg.AlterUserSCRAMCredentialsRequest, resp *kmsg.AlterUserSCRAMCredentialsResponse,
) {
	for _, got := range resp.Results {
		a.Log(audit.NewAction(audit.SetPassword, audit.UserTarget(got.User)), got.ErrorCode, got.ErrorMessage)
	}
}
