// Package aclspec interprets the parts of an ACL as people type them, and describes the likely
// mistakes in an ACL that is valid. The Go client, mrctl and the web console share it, so that the
// same text means the same ACL everywhere. The cluster, not this package, validates an ACL.
package aclspec
