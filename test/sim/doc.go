// Command mrsim runs whole clusters in one goroutine, with faults, and checks what they may never do.
//
//	make sim SEEDS=1000            many seeds
//	make sim SEED=17 V=1           one seed again, with what happened in it
//	make sim SEED=1 ARGS="-crowd 2000"  a crowd: thousands of partitions on nodes that are busy for a while (crowd.go)
//	make sim-selftest              bugs planted on purpose, each of which must be found
//
// A sweep ends with one number for the traces of all its seeds. After a pure move of code it is what it was.
//
// # A world
//
// A world is some nodes, a network, disks and clients. The nodes are the real ones below their sockets:
// node.Assemble's router, replicas, log writer and clock, on a dispatcher that is a queue. Everything that a
// real node gets from outside is drawn from the seed:
//
//	time        a heap of events; nothing happens between two of them
//	order       mailboxes that are ready run one at a time, which next is drawn
//	network     transport.Inproc: real frames, lost, doubled, delayed, overtaken, cut
//	disks       store.MemKV: what was not synced is lost in a crash, but for a prefix that is drawn
//	elections   crypto/rand.Reader is replaced: etcd/raft draws its timeouts from it
//	limits      of queues, commits, entries, turns, frames and reads: as small as what happens here is little
//	clocks      right within a second, and in half of the worlds one is years off (clocks.go)
//
// So a seed is a run: its trace, a hash over every frame, fault and acknowledgement, is the same each time.
//
//	start -> topic created, often with a short retention -> faults while clients work and retention changes -> calm: a quorum heals -> everybody heals -> all compared
//
// # Structure
//
// The world type (world.go) holds the nodes, the trace and one field for each part: the event loop,
// the network, the clients, the fault injectors and the invariant checks. A part keeps its own state
// and a pointer to the world. A scenario (scenario.go, crowd.go, worst.go) drives a world through
// its phases. Package sweep runs many seeds in worker processes.
//
// # Who checks what
//
//	watch.go      after every mailbox run: terms, commit, watermark, leaders, hash chains of the node that ran
//	durability.go each vote and acknowledgement that leaves a node, against what is synced on its disk
//	overload.go   what a busy node does for elections: its log does not keep them waiting
//	clocks.go     the time in each entry, against the clocks that its leader has heard
//	retention.go  each record that goes, against what the topic promised its clients, by true time
//	retention.go  also that records which clients delete are gone when they are told so, and no other ones
//	rotting.go    that corrupt entries are repaired or their replicas replaced, and that no last intact copy is deleted
//	responses.go  that a valid offset is never out of range, and that an acknowledged duplicate is really stored
//	topics.go     that partitions begin at the offsets that their client wanted
//	ledger.go     each answer to a client, against what is synced on a majority
//	liveness.go   that everything pending ends, and that all replicas are alike to the last byte
//	consumers.go  who reads what in a consumer group, and from where on: a member assigns, or the coordinator (sharer.go)
//	access.go     what nodes show of users and rules, and what changes of them are answered
//	access.go     also what nodes decide when somebody calls, against the rules that they have applied, and those that others have
//	rules.go      who may do what, as the log says it: an account beside the product's
//	worst.go      that a cluster which has lost most disks goes on from the others, and never believes them when they come back
//	history/      what clients were told, against the log that came out of it
//
// # Planted bugs
//
// planted/*.bug are changes of the product's source, each of which breaks one rule. They are compiled into a
// binary of its own with go build -overlay: the product itself has no hook for them. A change that no longer
// fits the source fails the build, so that none of them goes stale.
//
// The command does not simulate gRPC, Pebble or the founding of a cluster: these start goroutines, and have
// tests of their own.
package main
