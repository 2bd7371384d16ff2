// Package groups serves Kafka's consumer group requests: membership in the classic and KIP-848
// protocols, committed offsets and group administration.
//
// A handler checks the ACLs, sends the request to the group coordinator and converts the reply. The
// state of a consumer group lives in raftcore/coordinator.
package groups
