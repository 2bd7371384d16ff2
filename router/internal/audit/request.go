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

// linesPerRequestMax limits the lines that one Request writes for actions that changed nothing. It
// allows for a user with the maximum number of ACLs.
const linesPerRequestMax = metadata.RulesMax + 1

// Request is one administrative request on the node that the client is connected to. It collects
// the ACL denials and the results of the broker's calls, so that each action gets exactly one line.
// The calls may run concurrently, but must have ended before any method of Request is called.
type Request struct {
	gate *access.Gate
	who  access.Caller

	mu               sync.Mutex
	denials          []*denial
	denialByResource map[acl.Resource]*denial
	results          map[actionKey]result

	postponedItems []Item
	lineCount      int
}

type denial struct {
	event  access.Event
	logged bool
}

type actionKey struct{ operation, target string }

// result sums up the broker's calls for one operation and target.
type result struct {
	successes int   // the executing node has logged these
	err       error // of the last unsuccessful call, or of any call with an unknown outcome
}

type requestContextKey struct{}

// StartRequest returns a Request whose actions share one result, and the context in which to serve
// it. The caller must call LogResult and then End.
func StartRequest(ctx context.Context, gate *access.Gate) (context.Context, *Request) {
	r := &Request{gate: gate, denialByResource: map[acl.Resource]*denial{}, results: map[actionKey]result{}}
	r.who, _ = access.CallerFromContext(ctx)
	return access.ContextWithDenialHandler(ctx, r.addDenial), r
}

// StartBatchRequest is like StartRequest, for a request that has a separate result for each action.
// The caller must call LogItem for each action and then End.
func StartBatchRequest(ctx context.Context, gate *access.Gate) (context.Context, *Request) {
	ctx, r := StartRequest(ctx, gate)
	return context.WithValue(ctx, requestContextKey{}, r), r
}

// IsFromClient reports whether a client has sent req directly to this node. Only such a request
// needs a Request.
func (o Origin) IsFromClient(ctx context.Context, req any) bool {
	who, isNode := o.caller(ctx)
	return !o.Forwarded && !who.PassedOn && !(isNode && isSentByNodes(req))
}

func (r *Request) addDenial(on acl.Resource, e access.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.denialByResource[on] == nil {
		e.Why = errors.New(e.Why.Error()) // format the message once for all denied actions
		r.denialByResource[on] = &denial{event: e}
		r.denials = append(r.denials, r.denialByResource[on])
	}
}

func (r *Request) addResult(actions iter.Seq[Action], err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for a := range actions {
		key := actionKey{a.Operation, a.Target}
		got := r.results[key]
		if succeeded(err) {
			got.successes++
		} else if got.err == nil || decisionFor(got.err) != access.Unknown {
			got.err = err
		}
		r.results[key] = got
	}
}

// decisionFor returns the outcome of an action that ended with a broker error. An error without a
// reason comes from a timeout, a cancellation or a connection, so the action may have taken effect.
func decisionFor(err error) access.Decision {
	switch reason.FromError(err) {
	case reason.NotAllowed, reason.LoginFailed:
		return access.Refused
	case reason.OutcomeUnknown, reason.Unspecified:
		return access.Unknown
	}
	return access.Failed
}

// LogResult logs the actions unless they succeeded. err must be nil or a reason.Error.
func (r *Request) LogResult(actions iter.Seq[Action], err error) {
	if succeeded(err) {
		return
	}
	count := 0
	for a := range actions {
		if len(r.denials) > 0 {
			r.logDenial(a, r.denials[0])
		} else {
			r.log(a.event(r.who, decisionFor(err), err))
		}
		if count++; count == linesPerRequestMax {
			return
		}
	}
}

// Item is one action of a request that has a separate result for each action.
type Item struct {
	Action
	// Resources lists the ACL resources, apart from the cluster, on which the action needs a
	// permission.
	Resources []acl.Resource
	// Err is the error that the client receives, or nil.
	Err error
	// Decision is the outcome, unless the action was denied or a Call has a result for it.
	Decision access.Decision
}

// LogItem logs the outcome of an item, unless the node that executed it has done so.
func (r *Request) LogItem(item Item) {
	// A client can receive an error for a successful call, such as Kafka's timeout error for a
	// request with a timeout of 0. But if the request repeats the target, the successful call may
	// belong to a later item.
	if item.Err != nil && r.results[actionKey{item.Operation, item.Target}].successes > 0 {
		r.postponedItems = append(r.postponedItems, item)
		return
	}
	r.logItemNow(item)
}

func (r *Request) logItemNow(item Item) {
	key := actionKey{item.Operation, item.Target}
	got := r.results[key]
	switch d := r.denialOf(item); {
	case got.successes > 0:
		got.successes--
		r.results[key] = got
	case d != nil:
		r.logDenial(item.Action, d)
	// The client can receive a success although the call failed, as when two clients auto-create
	// the same topic.
	case got.err != nil && (item.Err != nil || decisionFor(got.err) == access.Unknown):
		r.log(item.event(r.who, decisionFor(got.err), got.err))
	default:
		r.log(item.event(r.who, item.Decision, item.Err))
	}
}

func (r *Request) denialOf(item Item) *denial {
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

// logDenial writes the line for a denied action. Its description is the missing permission, as for
// every other denial.
func (r *Request) logDenial(a Action, d *denial) {
	e := a.event(r.who, access.Refused, d.event.Why)
	e.Act, d.logged = d.event.Act, true
	r.log(e)
}

func (r *Request) log(e access.Event) {
	if e.Decision != access.Done && e.Decision != access.Unknown {
		if r.lineCount++; r.lineCount > linesPerRequestMax {
			return
		}
	}
	r.gate.Note(e)
}

// End writes the remaining lines, including the denials that belong to no action.
func (r *Request) End() {
	for _, item := range r.postponedItems {
		r.logItemNow(item)
	}
	for _, d := range r.denials {
		if !d.logged {
			r.log(d.event)
		}
	}
}
