package access

import (
	"context"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// Nobody is what callers are called in rules that have not said who they are, as in Kafka.
const Nobody = "ANONYMOUS"

// Caller is who asks for something.
type Caller struct {
	// User is its name; empty = it has not said who it is.
	User string
	// Host is its IP address.
	Host string
	// Node is the node of this cluster that it is; 0 = it is none.
	Node uint64
	// Login is the user as it was when it logged in by a password; nil = it came otherwise, as by a certificate. Another password, or none,
	// ends that.
	Login *metav1.User
	// PassedOn says that another node has asked for it already, and passes its request on.
	PassedOn bool
}

// Principal is what it is called in rules.
func (c Caller) Principal() string {
	if c.User == "" {
		return metadata.PrincipalOf(Nobody)
	}
	return metadata.PrincipalOf(c.User)
}

func (c Caller) asRule() acl.Caller { return acl.Caller{Principal: c.Principal(), Host: c.Host} }

type callerKey struct{}

// With returns a context in which everything happens for a caller.
func With(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// AsNode returns a context in which the node acts for itself: what it has to know to answer somebody need not be what that one may see.
func AsNode(ctx context.Context) context.Context {
	return context.WithValue(ctx, callerKey{}, nil)
}

// Of returns for whom something happens. Where nobody is named it is the node itself that acts: ok is false.
func Of(ctx context.Context) (c Caller, ok bool) {
	c, ok = ctx.Value(callerKey{}).(Caller)
	return c, ok
}
