// Package queues delivers the records of queues (share groups), for all protocols. The partition's
// leader decides what to deliver (package share). This package reads the records, waits for new
// ones, finds the leaders for clients that do not, and writes dead letters.
//
// Waiting fetches share one watch per queue and partition. It remembers that the partition was
// idle, so an empty fetch sends no message to the replica.
//
// An idle worker waits in a call that locks nothing. That call can be long, because canceling it
// cannot cost a job an attempt.
//
// [Admin] creates, changes, describes and deletes queues, and reports their health. The metadata Raft
// group stores their definitions.
package queues
