// Package workers provides the dispatchers that run a node's actors. Each implements protoactor's
// actor.Dispatcher.
//
//   - [GoroutineCache] runs every function immediately and reuses idle goroutines.
//   - [Pool] limits how many partition replicas run concurrently, so that they cannot starve the
//     other actors.
//   - [YieldingDispatcher] lets other goroutines run before the actor that writes the Raft logs
//     starts an fsync.
//
// Pool and YieldingDispatcher take their goroutines from a GoroutineCache. The node closes that
// cache after its actors have stopped.
package workers
