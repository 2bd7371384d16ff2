// Package history records the requests and responses of one partition's clients, and checks them
// against the replicas' final log.
//
//	calls and responses                    the final log
//	      |  append to a slice                   |  SetFinalLog
//	      v                                      v
//	   History ------------------------------> appendLogMatcher: which append is at which offset
//	                                             |                  |
//	                                     Check: the whole      Porcupine: searches
//	                                     history, linear time  each window for an order
//
// The partition is an append-only log of records with unique values, and a batch is stored whole or
// not at all. Offsets give the only order in which appends can have taken effect. A history is
// therefore linearizable exactly if there are no operations x and y such that x returned before y
// was called and y precedes x in the log.
//
// Check looks for such pairs in one pass (check_time.go has the argument). It also finds violations
// unrelated to time: lost, changed, duplicated and invented records, wrong producer sequences, and
// torn batches. CheckWithPorcupine does not rely on that argument: it searches for a valid order
// with the third-party Porcupine checker. The two share only appendLogMatcher, and tests compare
// their results.
//
// Writes is a separate check for all kinds of writes, including transaction commands, offset commits
// and metadata commands: an attempt that fails with a definite error must have no effect.
//
// # Event order
//
// The simulator is one goroutine, so events are recorded in the order in which they happen, even at
// equal simulated times. Record a call when the client sends it, and a response when the client
// receives it.
//
// # Limits
//
// Records below the final log start are known only from client responses. An offset there whose
// batch no client observed is a hole, and nothing is concluded from it.
//
// The package does not record node internals (terms, votes, durability) and does not choose which
// operations to run. It reads no clock, and Porcupine's search is bounded in steps, so results are
// repeatable.
package history
