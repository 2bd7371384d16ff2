// Package acl evaluates access control lists (ACLs) with Kafka's semantics:
//
//   - If a deny ACL matches, the operation is denied.
//   - Otherwise, if an allow ACL matches, it is allowed.
//   - Otherwise it is denied.
//
// A Rule is one ACL. It matches by principal, host, operation and resource pattern. Operations and
// resource kinds use the numbers of the Kafka protocol, so Kafka clients and native clients share
// them. The host is an IP address or a CIDR range; ParseHost returns its canonical form.
//
// A Rules set is immutable: With and Without return new sets that share the unchanged parts. ACLs
// are indexed by principal and then by pattern, so a decision takes a few binary searches however
// many there are.
//
// The package does not handle authentication, connections or callers that are exempt from ACLs.
package acl
