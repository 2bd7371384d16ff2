// Package workers provides the dispatchers that run a node's actors. Each implements protoactor's
// actor.Dispatcher.
//
// [GoroutineCache] runs every function immediately and reuses idle goroutines. [Pool] limits how
// many partition replicas run concurrently, so that they cannot starve the other actors.
// [YieldingDispatcher] lets other goroutines run before the log writer starts an fsync. The latter
// two take their goroutines from a GoroutineCache, which the node closes after its actors have
// stopped.
package workers
