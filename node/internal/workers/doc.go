// Package workers provides the dispatchers that run a node's actors. Each implements protoactor's
// actor.Dispatcher.
//
// [Cache] runs every function immediately and reuses idle goroutines. [Pool] limits how many
// partition replicas run concurrently, so that they cannot starve the other actors. [Yielding] lets
// other goroutines run before the log writer starts an fsync. Pool and Yielding take their
// goroutines from a Cache, and the node closes that Cache after its actors have stopped.
package workers
