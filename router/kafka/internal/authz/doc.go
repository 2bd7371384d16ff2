// Package authz checks Kafka requests against the ACLs.
//
// A handler names the resource. The required operation comes from the request's row in the API
// table of package kafka, from which docs/permissions.md is also generated.
package authz
