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
// The simulator overwrites reused memory as soon as a real node could: outgoing frames, their
// buffers, and the record batch of an append once its replica has replied.
//
// # Injected faults
//
//	network  lost, duplicated, delayed and reordered frames; broken connections
//	nodes    crashes, restarts, and a mix of old and new builds
//	racks    power loss or disconnection of a rack; changed and removed labels
//	disks    lost unsynced writes, failed writes, corruption, full disks, loss of a majority
//
// A disk caches 16, 64 or 256 blocks, and none after a restart. An actor may make 16 uncached reads
// per message, including 3 index rows. The disk budget is not simulated.
//
// In a quarter of the seeds, the cluster starts at the previous release's cluster version, and
// finalizes the upgrade under faults.
//
// # Scenarios
//
// Every seed runs the standard scenario, and a part of the seeds also runs each of these. The
// violations of a separate simulation start with its name, such as "queues:". The digest covers the
// mirror, registry, queue and tiering scenarios only in a run with their flag.
//
//	Scenario           Seeds  Not covered
//	transactions       1/3    expiry of transactional IDs, upgrades, disaster recovery,
//	                          journaled disks, joins, drains
//	racks              1/12   improvements that need a chain of moves; delays in freeing space
//	replacement        1/5    the catch-up probe
//	latency            1/5    faults
//	cut link           1/4    relays, pings and the Kafka protocol, which test/network runs
//	scripted faults    1/4    combinations of faults
//	quiesced reads     all    membership changes
//	mirror             1/2    compression, --existing, compaction and retention in the mirror,
//	                          capping offsets at the cut, loss of all replicas; a source that
//	                          loses its tail inside a transaction, or over 16 compacted offsets
//	registry           1/2    HTTP, schema languages, restores, promotions
//	queues             1/3    the Kafka protocol, ACLs, pauses of a failing worker, restores,
//	                          setting changes, added partitions, delays, acknowledgements that
//	                          need several commands
//	tiering            1/2    the section cache, the S3 client, a node with another bucket, an
//	                          object that is lost after its commit
//	small disks        1/6    manual moves, coordinators, Pebble's files
//	store maintenance  1/3    (runs one store without a cluster; the flag -store selects it)
//
// The transaction, mirror, registry and queue scenarios have no corruption, and no clock that is
// wrong by years. A test fails if the first seeds never reach an event such as a compaction pass or
// an abort, because its checks would then pass trivially.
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
