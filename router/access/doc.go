// Package access implements authentication, authorization and quotas for all client protocols.
//
//	connection, call --> authenticate: Passwords or a certificate --> Caller
//	Caller, request  --> authorize: Authorizer checks admins, then ACLs --> nil or *DeniedError
//	Caller, amount   --> throttle: Quotas                         --> a delay or *QuotaExceededError
//
// Users, ACLs and the switch that enables authorization are part of the cluster metadata
// (metadata.Access). A change takes effect on a node as soon as the node applies it, including on
// open connections. Each node periodically confirms with the metadata leader that its copy is
// current. A node with no confirmation in the last 30 seconds, or since it started, denies requests
// that need an ACL, because it may have missed a revocation. A revoked ACL therefore stops working
// within 30 seconds, whatever fails.
//
// A caller without credentials is anonymous, and ACLs for User:* apply to it. If the cluster
// requires authentication, the Authorizer rejects anonymous callers whatever the ACLs allow.
//
// Admins are listed in each node's configuration and need no ACL. [Authorizer.LocksOut] detects a change
// that would leave no administrator who can log in. Other nodes of the cluster are callers too.
// They present a certificate bound to their node ID, and act on behalf of the callers whose
// requests they forward.
//
// No client may gain a permission that it was denied by leaving something out. A token without the
// groups claim therefore gets the deny ACLs of all groups, because a user can often choose the
// scopes that produce the claim. Deleting a user copies its groups' deny ACLs to its name, because
// its certificate stays valid. A forwarded call carries all of the token's groups, because a stream
// can outlast a new deny ACL.
//
// A cluster with ACLs and without authorization counts as preparing them. An upgrade, a restore and
// turning authorization off then need no migration, and cannot hide unenforced ACLs. While
// preparing, a node remembers requests instead of decisions, so that a new ACL clears its finding
// immediately.
//
// The package is protocol-neutral and starts no goroutine.
package access
