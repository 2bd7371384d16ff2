// Package txn serves the requests of Kafka's transactional producers, and the admin requests that
// list, describe and abort transactions.
//
// The state of a transaction lives in raftcore/transaction. Package kafka serves transactional
// Produce requests and read_committed fetches.
package txn
