package audit

import (
	"context"
	"errors"
	"iter"
	"slices"
	"sync"

	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
)

// linesPerRequestMax limits the audit log lines that one Request writes for actions that changed
// nothing. It is large enough for a request that creates a user with the maximum number of ACLs:
// one line for the user and one per ACL.
const linesPerRequestMax = metadata.RulesMax + 1

// Request audits one administrative request on the node that the client is connected to. It
// collects the ACL denials and the results of the broker's calls, so that each action gets
// exactly one audit log line. The calls may run concurrently, but must have ended before any method
// of Request is called.
type Request struct {
	gate   *access.Authorizer
	caller access.Caller

	mu               sync.Mutex
	denials          []*aclDenial
	denialByResource map[acl.Resource]*aclDenial
	results          map[actionKey]callResults

	postponedResults []ActionResult
	lineCount        int
}

type aclDenial struct {
	event  access.Event
	logged bool
}

type actionKey struct{ operation, target string }

// callResults summarizes the outcomes of one client request's broker calls that have the same
// audited operation and target.
type callResults struct {
	successCount int // successful calls, which the executing node has already logged
	// err is the error to log. The first error with an unknown outcome is kept. If there is none,
	// the latest error is kept.
	err error
}

type requestContextKey struct{}

// StartRequest starts auditing a client request whose actions all succeed or fail together. It
// returns the Request and the context in which to serve the request. The caller must call LogResult
// and then End.
func StartRequest(ctx context.Context, gate *access.Authorizer) (context.Context, *Request) {
	r := &Request{gate: gate, denialByResource: map[acl.Resource]*aclDenial{}, results: map[actionKey]callResults{}}
	r.caller, _ = access.CallerFromContext(ctx)
	return access.ContextWithDenialHandler(ctx, r.addDenial), r
}

// StartBatchRequest is like StartRequest, but for a client request in which each action succeeds or
// fails separately. The caller must call LogActionResult for each action and then End.
func StartBatchRequest(ctx context.Context, gate *access.Authorizer) (context.Context, *Request) {
	ctx, r := StartRequest(ctx, gate)
	return context.WithValue(ctx, requestContextKey{}, r), r
}

// IsFromClient reports whether a client has sent req directly to this node. Only then must the
// caller start a [Request] to audit it.
func (o Origin) IsFromClient(ctx context.Context, req any) bool {
	who, isNode := o.caller(ctx)
	return !o.Forwarded && !who.PassedOn && !(isNode && isRoutineNodeRequestType(req))
}

func (r *Request) addDenial(on acl.Resource, e access.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.denialByResource[on] == nil {
		// Format the error's text now. Otherwise it would be formatted again for each denied
		// action.
		e.Why = errors.New(e.Why.Error())
		r.denialByResource[on] = &aclDenial{event: e}
		r.denials = append(r.denials, r.denialByResource[on])
	}
}

func (r *Request) addResult(actions iter.Seq[Action], err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for a := range actions {
		key := actionKey{a.Operation, a.Target}
		got := r.results[key]
		if actionTookEffect(err) {
			got.successCount++
		} else if got.err == nil || auditOutcomeForError(got.err) != access.Unknown {
			got.err = err
		}
		r.results[key] = got
	}
}

// auditOutcomeForError returns the audit outcome of an action that ended with a broker error. An
// error that has no reason.Reason comes from a timeout, a cancellation or a failed connection. The
// action may then have taken effect, so the outcome is unknown.
func auditOutcomeForError(err error) access.Decision {
	switch reason.FromError(err) {
	case reason.NotAllowed, reason.LoginFailed:
		return access.Refused
	case reason.OutcomeUnknown, reason.Unspecified:
		return access.Unknown
	}
	return access.Failed
}

// LogResult writes an audit log line for each action if the request failed. It logs nothing after a
// success, because the node that executed the actions logs those. err must be nil or a
// reason.Error.
func (r *Request) LogResult(actions iter.Seq[Action], err error) {
	if actionTookEffect(err) {
		return
	}

	count := 0
	for a := range actions {
		if len(r.denials) > 0 {
			r.logDenial(a, r.denials[0])
		} else {
			r.log(a.toAuditEvent(r.caller, auditOutcomeForError(err), err))
		}

		count++
		if count == linesPerRequestMax {
			return
		}
	}
}

// ActionResult is one action within a client request whose actions succeed or fail separately, such
// as one topic of a Kafka CreateTopics request.
type ActionResult struct {
	Action
	// Resources lists the ACL resources on which the action needs a permission. The cluster
	// resource is implied and need not be listed.
	Resources []acl.Resource
	// Err is the error that the client receives, or nil.
	Err error
	// Decision is the outcome to log by default. An ACL denial, or the result of the broker's Call
	// for this action, takes precedence.
	Decision access.Decision
}

// LogActionResult logs the outcome of one action of the request. It skips a successful action that
// the executing node has already logged.
func (r *Request) LogActionResult(item ActionResult) {
	// Postpone a failed item until End if a broker call with the same operation and target has
	// succeeded. It is not yet known which item made that call:
	//   - It may be this item. Kafka returns a timeout error for a successful call if the request's
	//     timeout is 0.
	//   - It may be a later item with the same target. Postponing lets that item claim the success
	//     first.
	if item.Err != nil && r.results[actionKey{item.Operation, item.Target}].successCount > 0 {
		r.postponedResults = append(r.postponedResults, item)
		return
	}
	r.logActionResultNow(item)
}

func (r *Request) logActionResultNow(item ActionResult) {
	key := actionKey{item.Operation, item.Target}
	got := r.results[key]
	switch d := r.findACLDenial(item); {
	case got.successCount > 0:
		got.successCount--
		r.results[key] = got
	case d != nil:
		r.logDenial(item.Action, d)
	// Log the broker call's error only if the client also receives an error, or if the outcome is
	// unknown. The client can receive a success although the call failed, as when two clients
	// auto-create the same topic.
	case got.err != nil && (item.Err != nil || auditOutcomeForError(got.err) == access.Unknown):
		r.log(item.toAuditEvent(r.caller, auditOutcomeForError(got.err), got.err))
	default:
		r.log(item.toAuditEvent(r.caller, item.Decision, item.Err))
	}
}

func (r *Request) findACLDenial(item ActionResult) *aclDenial {
	if item.Err == nil {
		return nil
	}

	for _, on := range slices.Concat(item.Resources, []acl.Resource{acl.ClusterResource}) {
		if d := r.denialByResource[on]; d != nil {
			return d
		}
	}
	return nil
}

// logDenial writes the audit log line for an action that an ACL denied. As for any other ACL
// denial, the line names the missing permission.
func (r *Request) logDenial(a Action, d *aclDenial) {
	e := a.toAuditEvent(r.caller, access.Refused, d.event.Why)
	e.Act = d.event.Act
	d.logged = true
	r.log(e)
}

func (r *Request) log(e access.Event) {
	if e.Decision != access.Done && e.Decision != access.Unknown {
		r.lineCount++
		if r.lineCount > linesPerRequestMax {
			return
		}
	}
	r.gate.Note(e)
}

// End writes the remaining audit log lines. These are for the items that LogActionResult has
// postponed, and for the ACL denials that belong to no logged action.
func (r *Request) End() {
	for _, item := range r.postponedResults {
		r.logActionResultNow(item)
	}
	for _, d := range r.denials {
		if !d.logged {
			r.log(d.event)
		}
	}
}
