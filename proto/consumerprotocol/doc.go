// Package consumerprotocol encodes and decodes the payloads that Kafka consumers exchange in
// JoinGroup and SyncGroup: a member's subscription and its partition assignment.
//
// A coordinator of the classic group protocol treats these payloads as opaque bytes. They must be
// decoded to describe a group to users, or to take over an assignment that the members computed.
package consumerprotocol
