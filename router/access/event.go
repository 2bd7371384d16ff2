package access

import (
	"context"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// Decision is the outcome of an audited action.
type Decision string

// The possible outcomes of an audited action.
const (
	Allowed   Decision = "allowed" // authorized; the action itself may still fail
	Refused   Decision = "refused"
	Done      Decision = "done"      // the change took effect
	Unchanged Decision = "unchanged" // the action had nothing to change
	Failed    Decision = "failed"    // the action had no effect because of an error
	Unknown   Decision = "unknown"   // the action may or may not have taken effect
)

// Event is an audit log entry. It never contains secrets or record contents.
type Event struct {
	Who      Caller // the principal and host that made the request
	Groups   string // the groups of Who that have an effect, separated by commas; Authorizer.Note sets them
	Act      string // description of the audited action
	Decision Decision
	Why      error // the reason for a refusal or a failure

	// Operation, Target and Details are set only for the outcome of an administrative action. An
	// example is "drain-node" on "node:3". Details is a space-separated list of NAME=VALUE pairs.
	Operation, Target, Details string
}

// isAdminOperation reports whether op changes the cluster, as opposed to accessing records.
func isAdminOperation(op acl.Operation) bool {
	switch op {
	case acl.Create, acl.Delete, acl.Alter, acl.AlterConfigs, acl.ClusterAction:
		return true
	default:
		return false
	}
}

// Note writes an event to the audit log, through the Config.Noted callback. Use it for events that
// the Authorizer does not see, such as a failed login.
func (g *Authorizer) Note(e Event) {
	if g.Audits() {
		if e.Act != "log in" { // the user name of a failed login is only a claim
			e.Groups = strings.Join(g.GroupsOf(e.Who), ",")
		}
		g.cfg.Noted(e)
	}
}

// Audits reports whether the Authorizer has an audit log.
func (g *Authorizer) Audits() bool { return g != nil && g.cfg.Noted != nil }

type denialHandlerContextKey struct{}

// ContextWithDenialHandler returns a context in which the Authorizer does not write denials to the audit
// log, but passes them to the handle callback. This lets the caller add details, such as the denied
// action. The caller must then write the event with Authorizer.Note.
func ContextWithDenialHandler(ctx context.Context, handle func(acl.Resource, Event)) context.Context {
	return context.WithValue(ctx, denialHandlerContextKey{}, handle)
}

func (g *Authorizer) auditDenial(ctx context.Context, on acl.Resource, e Event) {
	if handle, ok := ctx.Value(denialHandlerContextKey{}).(func(acl.Resource, Event)); ok {
		handle(on, e)
		return
	}
	g.Note(e)
}
