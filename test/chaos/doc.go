// Command chaos injects faults into clusters of real processes on this machine and measures the
// effects. Each scenario runs on its own cluster and prints one line. It fails if an acknowledged
// record is lost, duplicated, changed or reordered, if an expected state is not reached, or if a
// node exits unexpectedly. `make chaos` runs all scenarios, and `make chaos ARGS="rolling groups"`
// runs the named ones.
//
// The scenarios are:
//
//   - life: The cluster grows from 3 to 5 nodes and shrinks to 3, under half of the peak rate that
//     mrbench has just measured. Two nodes join, every partition moves, and two of the original
//     nodes are drained, stopped and removed. Then a node is killed permanently, and the controller
//     replaces it.
//   - grow: Three nodes with 300 partitions (-grow-partitions) grow to six under a fixed-rate Kafka
//     load, with no command but the joins. Replica and leader counts must end within 10% of even,
//     after at most 1.1 times the necessary moves, and the moves must then stop.
//   - zones: Six nodes run in three racks. Rack c stays down until its replicas are replaced, and
//     returns. Once every Raft group is spread over the racks again, each rack is killed in turn.
//     No partition's writes may stall for more than 3 s.
//   - space: The same cluster runs on small disks for ten minutes (-space-time). Each round starts
//     at 60% full, and combines a rack outage, compaction, a drain and rebalancing. No disk may get
//     so full that writes stop. Requires root.
//   - cold: Three nodes run on cloud volumes for ten minutes (-cold-time), with ten times more data
//     than their caches hold. A follower returns, records expire, a consumer replays topics, and a
//     node is replaced. Apart from failovers, there may be no election, and no write may wait a
//     second. It prints a line for each phase. Requires root and /dev/fuse.
//   - snapshot: A follower stays down until the log that it needs is truncated, and catches up
//     through InstallSnapshot. A proxy between it and its peers first leaves the stream alone, then
//     cuts it at random points, then flips bits in it.
//   - controller: The metadata leader is killed with SIGKILL during joins, moves, a drain, a
//     replacement and a snapshot. The scenario fails if an operation finishes before the kill.
//   - remedies: Each problem that `mrctl cluster health` can report is caused. Once the command
//     reports it (exit code 10), the suggested fix is run as printed, and the cluster must become
//     healthy. One node runs on a loop-mounted ext4 file system that is filled, frozen and rolled
//     back. Requires root.
//   - bits: One bit is flipped in each kind of file on one of three nodes, under load. The result
//     shows which corruption is repaired automatically and which requires replacing the node.
//   - recover, recover5: A cluster with 1,000 partitions (-groups) loses 2 of 3, or 3 of 5, disks
//     under load. The commands that `multiraftd recover` prints are run, and the lost records are
//     compared with its report. Then all old disks come back together, and new nodes replace them.
//   - disks: Under load, the disk of one of three nodes tears writes in a power cut, then fails an
//     fsync, then acknowledges writes that it has not stored. Requires root and /dev/fuse.
//   - rolling: Three nodes are restarted one by one, alternately with SIGTERM and with SIGKILL.
//   - strangers: A lowest-priority process floods one node with each kind of flood in test/chaos/flood
//     (-floods selects some), while all nodes serve a quarter of the measured peak rate. The result
//     is the throughput of that regular load and the cost of the flood to the node.
//   - consumers: Six members of a consumer group read 48 partitions that are being written. The
//     group's coordinator, which also leads a third of the partitions, is killed ten times. Some
//     members are killed too.
//   - protocols: The same members leave one by one and are replaced by members that use the
//     consumer protocol (KIP-848). Their coordinator is killed, and then they are replaced by
//     classic members again.
//   - clients: Unmodified Kafka clients write and read numbered records. In each of ten rounds
//     every leader is transferred and a node is killed. Half of the rounds have a produce quota.
//     The producers are idempotent, and the consumers may not reset their offsets.
//   - transactions: Producers of both transaction protocol versions move money between accounts
//     while nodes are killed or paused 200 times (-faults). Some transactions are aborted, fenced or
//     abandoned. The ledger checks every read_committed read, and no transaction may stay open.
//   - queues: Four share consumers work on six partitions during 100 node kills, 100 worker kills
//     (-faults is their sum) and four power cuts. Every job must run, and no confirmed accept may be
//     undone. Requires root and /dev/fuse.
//   - groups: A cluster runs 1,000 Raft groups (-groups) with three replicas. The result is the
//     time to create and to quiesce them, their memory and idle CPU use, the restart time, and the
//     failover time while they are quiesced.
//   - nodes: 24 nodes with 200 idle partitions must hold no election.
//
// These scenarios run each node in its own network namespace, with TLS and ACLs. They require root.
//
//   - links: Each link of three nodes is cut, cut one way, rejects connections and forgets them. New
//     Java, librdkafka and franz-go clients start at every node. Within 10 s, they must write to every
//     partition, commit a transaction, consume and commit in a group, and accept a queue's jobs. A
//     schema must be registered too. The check is repeated after 10 s, or 35 s for a cut.
//   - weak-links: The same, for a link that carries 64 KiB/s, drops large packets or blocks a client port.
//   - two-links: The same, with five nodes and two cut links.
//   - lossy: One node is isolated, cannot dial, or has a flapping link or packet loss.
//     No partition's writes may stall for more than 10 s.
//   - slow-node: One node is limited to 10 Mbit/s under a load of 1.2 MB/s. After 20 s, no write may
//     take half a second, and health must name the node.
//   - steady: Two clusters run under load (-steady-time), one with a zone 80 ms away. No node may be
//     demoted.
//   - zone-cut: Two racks of nine nodes are cut apart. Health must name one fault, and can-stop
//     must approve every node of the third rack but the last.
//   - hot, overload: Producers saturate equal network cards, or the CPUs. No node may be demoted.
//
// The other scenarios' load is `mrbench append --verify`, which reads everything back at the end and measures
// stalls: periods in which records were in flight but none was acknowledged, for one partition or
// for all. Where a few records are enough, mrctl appends and reads them.
//
// The command uses only the binaries' command lines and imports no product code. Its Kafka clients
// are franz-go. It sets no thresholds on timings, except where stated above, because all
// processes share the CPUs and the disk of one machine. Results go to stdout and progress to
// stderr. Data and logs are kept after a failure or with -keep.
//
// The scenarios grow and zones fail if the file system is more than 90% full, because the
// controller then moves only nearly empty replicas.
//
// # Cold scenario
//
// The scenario needs about 8 GiB of memory. Each node has --memory 256MiB, 32 MiB of page cache and
// 20 MiB of its own caches. Six franz-go producers send 280 batches per second (2.4 MB/s), with
// records of 100 B, 1 KB or 16 KiB, to permanent and expiring topics. There are six phases: quiet,
// follower down, follower returns, records expire, consumer replays, and node replaced. Each lasts
// a sixth of the time, or until its event has ended. Node 3 is killed before the second and the
// last phase, and the next 3 s count as a failover, in which a write may wait for 10 s.
//
// The scenario also fails if a node rejects a write other than to redirect it, if an event takes
// five minutes, or if a catch-up or the replay has read too little from the volumes to be uncached.
// Each phase prints the produce p99 and its ratio to that of the quiet phase. The goal is a ratio
// of at most 3, which the scenario does not enforce.
package main
