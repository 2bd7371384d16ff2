package access

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/accessspec"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// AnonymousUser is the user name of unauthenticated callers in ACLs, as in Kafka.
const AnonymousUser = "ANONYMOUS"

// Caller identifies the sender of a request.
type Caller struct {
	// User is the user name, or empty if the caller is not authenticated.
	User string
	// Host is the caller's IP address.
	Host string
	// ClientID names the application. Library is the name and version of its client library. The
	// client chooses both, so they must pass through ClientText.
	ClientID, Library string
	// Node is the caller's node ID if it is a node of this cluster, and otherwise 0.
	Node uint64
	// Login is the user's metadata record at the time of the password login. It is nil for other
	// authentication methods, such as a certificate. The login becomes invalid if the password is
	// changed or removed.
	Login *metav1.User
	// Certificate is set if the caller has authenticated with a client certificate.
	Certificate acl.DistinguishedName
	// Groups come from the caller's token. The Authorizer adds the groups in the user's record.
	Groups *Groups
	// ExpiresAt is when the caller's token or console session ends. It is zero for other methods, and
	// for a forwarded request.
	ExpiresAt time.Time
	// PassedOn is set if the request was forwarded by another node, which has already authorized
	// it.
	PassedOn bool
	// PassedOnPassword is set if the caller logged in with a password on the node that forwarded
	// the request.
	PassedOnPassword bool
}

// ClientText converts text from a client to valid UTF-8 of a bounded size. A shortened client ID is
// longer than any that can have a quota of its own.
func ClientText(s string) string {
	if len(s) > accessspec.ClientIDBytesMax {
		s = s[:accessspec.ClientIDBytesMax] + "..."
	}
	return strings.ToValidUTF8(s, "\uFFFD")
}

// Name returns the user name, or AnonymousUser.
func (c Caller) Name() string { return cmp.Or(c.User, AnonymousUser) }

// UsesPassword reports whether the caller logged in with a password, on this node or another.
func (c Caller) UsesPassword() bool { return c.Login != nil || c.PassedOnPassword }

// Principal returns the caller's name in ACLs.
func (c Caller) Principal() string { return metadata.PrincipalOf(c.Name()) }

// IsAnonymous reports whether the caller is neither an authenticated user nor a node.
func (c Caller) IsAnonymous() bool { return c.User == "" && c.Node == 0 }

// WithoutCredentials returns the caller's connection and application, for a new login.
func (c Caller) WithoutCredentials() Caller {
	return Caller{Host: c.Host, ClientID: c.ClientID, Library: c.Library}
}

type callerContextKey struct{}

// ContextWithCaller returns a context that carries c as the caller.
func ContextWithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerContextKey{}, c)
}

// ContextWithoutCaller returns a context without a caller, so that the node acts with its own full
// permissions. Use it when serving a request needs data that the caller is not allowed to see.
func ContextWithoutCaller(ctx context.Context) context.Context {
	return context.WithValue(ctx, callerContextKey{}, nil)
}

// UserFromContext returns the authenticated user in ctx, or "" if there is none.
func UserFromContext(ctx context.Context) string {
	c, _ := CallerFromContext(ctx)
	return c.User
}

// CallerFromContext returns the caller in ctx. ok is false if there is none, which means that the
// node itself is acting.
func CallerFromContext(ctx context.Context) (c Caller, ok bool) {
	c, ok = ctx.Value(callerContextKey{}).(Caller)
	return c, ok
}
