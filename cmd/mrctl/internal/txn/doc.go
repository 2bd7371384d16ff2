// Package txn implements "mrctl txn", which lists, describes and aborts transactions.
package txn
