// Command mrsim is a deterministic simulator. It runs whole clusters in one goroutine, injects
// faults, and checks safety and liveness invariants.
//
//	make sim SEEDS=1000                 run many seeds (a sweep)
//	make sim SEED=17 V=1                replay one seed with an event log
//	make sim SEED=1 ARGS="-crowd 2000"  run the overload scenario with 2,000 partitions
//	make sim SEEDS=5000 ARGS=-mirror    run only the short mirror scenario
//	make sim SEEDS=5000 ARGS=-registry  run only the short schema registry scenario
//	make sim SEEDS=5000 ARGS=-queues    run only the short queue scenario
//	make sim SEEDS=5000 ARGS=-tiering   run only a scenario with tiered topics
//	make sim SEEDS=5000 ARGS=-quiesced  run only the short quiesced read scenario
//	make sim-selftest                   check that every mutation is detected
//
// A sweep prints one digest of the traces of all its seeds. A change that only moves or renames
// code must leave the digest unchanged.
//
// # Simulations
//
// A simulation consists of nodes, a network, disks and clients. The nodes run the production code
// below the socket layer: the router, replicas, log writer and clock from node.Assemble, on a
// dispatcher that is a plain queue. Every input that a real node gets from outside derives from the
// seed:
//
//	time       a heap of events; no time passes while an event runs
//	order      ready mailboxes run one at a time, in random order
//	network    transport.InprocNetwork loses, duplicates, delays and reorders frames, and cuts links
//	disks      store.MemKV keeps only a random prefix of the unsynced commits in a crash
//	reads      a small cache; a background job is a coroutine that waits for each uncached read
//	space      each disk has a capacity, and its use is the real size of the node's store
//	elections  crypto/rand.Reader, the source of etcd/raft's timeouts, is replaced
//	limits     queues, commits, entries, frames and reads get limits low enough to be reached
//	clocks     accurate to a second; in half of the simulations one clock is years off
//
// The seed therefore determines the run. Its trace, a hash of every frame, fault and
// acknowledgement, is the same every time. Most optional features have their own random stream
// derived from the seed, so that adding one does not change the other random choices of existing
// seeds.
//
// The standard scenario has these phases:
//
//  1. Bootstrap: the cluster starts and creates a topic, often with a short retention. Half of
//     the simulations add a topic with keyed records, which is compacted.
//  2. Fault phase: faults are injected while clients work and topic settings change.
//  3. Quorum heal: faults stop, but one node may stay absent. All pending requests must finish.
//  4. Full heal: all nodes run, all replicas must converge, and compaction and rebalancing must
//     finish.
//  5. Final checks: the replicas and the clients' histories are compared with the log.
//
// An incarnation is one run of a node's process, from a start to a crash. Callbacks capture the
// incarnation number and do nothing once that incarnation has ended.
//
// # Structure
//
// The simulation type (simulation.go) holds the nodes, the trace and one field for each component:
// the event loop, the network, the clients, the fault injectors and the invariant checkers. A
// component keeps its own state and a pointer to the simulation. A scenario (scenario.go,
// overload.go, disaster.go, transactions.go, rebalancing.go) drives a simulation through its
// phases. Package sweep runs many seeds in worker processes.
//
// # Invariants
//
//	raft_check.go        terms, commit indexes, watermarks, leaders and log hashes, after
//	                     every mailbox run
//	durability.go        votes and acknowledgements are fsynced before they leave a node
//	log_writer_check.go  a busy log writer does not delay elections
//	disk_reads.go        an actor makes only a few uncached reads per message
//	clocks.go            entry timestamps agree with the clocks that the leader knew
//	retention.go         records are removed only when retention allows it in true time, or a
//	                     client deletes them; deleted records are gone when acknowledged
//	compaction.go        compaction removes only superseded records and expired tombstones, and
//	compacted/           readers see the latest value of each key
//	corruption.go        corrupt entries are repaired or their replicas replaced, and the last
//	                     intact copy is never deleted
//	producer.go          a batch acknowledged as a duplicate is really stored
//	topics.go            partitions start at the requested offsets
//	record_check.go      acknowledged and served records are fsynced on a majority, and a valid
//	                     offset is never out of range (offset_range_check.go)
//	reader.go            a follower refuses consumers within four election timeouts of falling
//	                     behind, and never reports an offset as out of range
//	replacement.go       a replaced node is emptied, and removed only afterward
//	latency.go           neither an acknowledgement nor a reader waits for a tick
//	quiesced_reads.go    a read of the end offset wakes no Raft group, a deposed leader never
//	                     returns an old offset, and a term is published before it is sent
//	cut_link.go          with ACLs and one cut link, every partition acknowledges writes within 10 s
//	scripted_faults.go   an isolated coordinator sends no assignment; also builds rare states for
//	                     the other checks
//	liveness.go          pending requests finish, and replicas converge byte for byte
//	consumers.go         partition assignments and committed offsets of a consumer group, with
//	                     client-side or server-side assignment (member_kip848.go)
//	access.go            users, ACLs, the responses to their changes and authorization
//	                     decisions match an independent model (acl_model.go) and are not stale
//	disaster.go          a cluster that lost most disks recovers from the rest, and ignores the
//	                     lost disks if they return
//	transactions.go      transactions are atomic, reads see only committed records, each input of
//	transactional/       a pipeline has exactly one output, and no transaction stays open
//	rebalancing.go       automatic moves are safe, wait for stable nodes, skip pinned partitions,
//	rebalancing/         balance the cluster and stop; a balanced cluster survives a rack's loss
//	mirror.go            a mirror has the source's committed records or reports the difference, is
//	mirrored/            read-only until promoted, and copies offsets only after their records
//	registry.go          a schema ID has one meaning, a registered schema is found, and compaction
//	schemas/             does not change the registry
//	queues.go            a queue loses no record, locks each record once per term, retries no
//	queued/              record early, and never undoes a confirmed accept
//	tiering.go           a retained record is local or in an intact object, reads match an untiered
//	tiered/              copy, and sweeps delete all garbage and nothing else
//	maintenance.go       every Raft group can commit after an action that can-stop, remove or
//	                     drain has approved
//	disk_space_check.go  background work never fills a disk, and dead data is freed; small_disks.go
//	                     has the scenario
//	journaled/           garbage collection and sealing change no value, and read nothing under the
//	                     write lock, with commits and crashes between its steps
//	history/             the clients' responses are consistent with the final log
//
// # Mutations
//
// Each file planted/*.bug is a change to the product's source that breaks one invariant. The
// mutations are compiled into a separate binary with go build -overlay, so the product has no hooks
// for them. A mutation that no longer matches the source fails the build and cannot go stale.
//
// The command does not simulate gRPC, Pebble or the cluster bootstrap protocol. These start
// goroutines and have their own tests.
package main
