// Package accessspec defines ACLs and quotas as nodes and clients share them.
//
// It interprets the parts of an ACL as people type them, and describes the likely mistakes in an ACL
// that is valid, so that the same text means the same ACL in the Go client, mrctl and the web console.
// The cluster, not this package, validates an ACL.
//
// For quotas, it defines the entities that can have one, the limits, and Kafka's order of precedence.
// It also converts them to and from the gRPC API.
//
// The byte rates of users are stored in the user's record, apart from the other quotas, because
// release 0.6.0 reads them there, also after a rollback.
package accessspec
