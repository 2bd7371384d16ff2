// Package consumerprotocol encodes and decodes the payloads that Kafka consumers exchange in
// JoinGroup and SyncGroup: a member's subscription and its partition assignment.
//
// A coordinator of the classic group protocol treats these payloads as opaque bytes. The broker
// decodes them to describe a consumer group to users, and to migrate a consumer group with its
// current assignment to the KIP-848 protocol.
package consumerprotocol
