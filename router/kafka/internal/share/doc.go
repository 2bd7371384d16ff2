// Package share serves Kafka's share consumers (KIP-932): ShareGroupHeartbeat, ShareFetch and
// ShareAcknowledge.
//
// A node has one [Members] table, for the groups that it coordinates, and one [Sessions] table, for
// the consumers that fetch from it. Both are in memory only, and they are independent: a session
// owns record locks, whereas membership only gives a consumer its list of partitions. A change of
// coordinator therefore interrupts no delivery.
//
// Every member gets every partition. There is thus no rebalance, and a stuck member keeps no
// partition from the others.
//
// [Admin] serves the admin requests for share groups and their offsets. Only a group's coordinator does
// so, because only it knows the members. Package groups calls it for ListGroups and DeleteGroups. Group
// configs are in package admin.
//
// The delivery state lives in raftcore/share. This package starts no goroutine.
//
// # Differences from Kafka
//
//   - ShareFetch responds as soon as it has a record. It ignores MinBytes and BatchSize, and returns
//     one batch even if MaxBytes is 0.
//   - Kafka halves the batch of a record that fails repeatedly. Here the record is delivered alone
//     only for its last attempt.
//   - When a session's connection breaks, each of its locked records loses an attempt. None does if
//     the consumer opens the session again on the same connection, or releases the record in the
//     request that closes the session.
//   - Only Kafka share consumers count as members when an admin request needs an empty group.
package share
