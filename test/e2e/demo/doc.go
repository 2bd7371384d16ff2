// Command demo demonstrates the durability guarantee on three real nodes. It appends the Go
// toolchain's source code line by line, while the leader is repeatedly killed with SIGKILL and
// restarted. Then it reads everything back. `make demo` runs it in full, and the end-to-end test
// runs it on a smaller input (-lines).
//
// With one partition, the output must equal the input byte for byte. With three partitions, the
// sorted output must equal the sorted input, and each partition must have the offsets 0..n-1. In
// both cases the receipts (append acknowledgments) must count every record once. Each receipt must
// report an fsync on a majority of the replicas.
//
// The demo also measures the failover time of each kill. The time starts just before the SIGKILL.
// It ends when `mrctl append --receipt` prints the partition's first receipt with a higher Raft
// term. A late receipt from the killed leader carries the old term, so it does not count. The time
// is what a producer sees: it includes the election, the client's retry and the pipe from mrctl.
//
// A node is killed only while the cluster is healthy and the leader's term matches the latest
// receipt. The node is restarted after two fifths of the kill interval, but not before the new
// leader has acknowledged a record. The two remaining nodes must therefore recover on their own.
//
// The demo fails if it could not perform all kills, or if a node exits unexpectedly. Results go to
// stdout and progress to stderr. Processes are killed by PID. The scratch directory is removed
// unless -keep is given.
package main
