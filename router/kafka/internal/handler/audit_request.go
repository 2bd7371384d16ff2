package handler

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/audit"
)

// AuditedRequest writes the audit log lines of one administrative request: one for each item, such as
// a topic or an ACL.
type AuditedRequest struct {
	*audit.Request
	MetadataLookup *MetadataLookup
	Meta           *metadata.State // as of the start of the request
}

// NewAuditItem returns an audit log item with the error code and message from a response.
//
// The item's Decision (its outcome) is only a fallback, for an action that never reached the broker
// package. If such an action succeeds, there was nothing to do. A success code therefore maps to
// Unchanged.
func NewAuditItem(action audit.Action, code int16, message *string, resources ...acl.Resource) audit.ActionResult {
	item := audit.ActionResult{
		Action:    action,
		Resources: resources,
		Err:       kerr.ErrorForCode(code),
		Decision:  access.Failed,
	}

	if code != 0 && message != nil && *message != "" {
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

// Log writes the line of one item. NewItem describes the arguments.
func (a *AuditedRequest) Log(action audit.Action, code int16, message *string, resources ...acl.Resource) {
	a.LogActionResult(NewAuditItem(action, code, message, resources...))
}

// TopicResource returns the ACL resource of a topic.
func TopicResource(name string) acl.Resource { return acl.Resource{Kind: acl.Topic, Name: name} }
