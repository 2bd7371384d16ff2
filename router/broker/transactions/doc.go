// Package transactions allocates producer IDs, serves transactional producers, and lists, describes
// and aborts transactions. It routes requests to the coordinators, which hold the state (see
// raftcore/transaction). Transactional batches take the append path of package broker.
package transactions
