// Command demo demonstrates the durability guarantee on three real nodes. It appends the Go
// toolchain's source code line by line, while the leader is repeatedly killed with SIGKILL and
// restarted. Then it reads everything back. `make demo` runs it in full, and the end-to-end test
// runs it on a smaller input (-lines).
//
// With one partition, the output must equal the input byte for byte. With three partitions, the
// sorted output must equal the sorted input, and each partition must have the offsets 0..n-1. In
// both cases the receipts must count every record once, and each must report an fsync on a majority
// of the replicas.
//
// The demo also measures the failover time of each kill. It runs from just before the SIGKILL until
// `mrctl append --receipt` prints the partition's first receipt with a term above the killed
// leader's. Receipts from the old leader carry the old term, so they cannot be mistaken for new
// ones, however late they are read. The time is what a producer sees: it includes the election, the
// client's retry and the pipe.
//
// A node is killed only while the cluster is healthy and the reported leader's term matches the
// latest receipt. It is restarted two fifths of the kill interval later, but not before the new
// leader has acknowledged a record, so the two remaining nodes must recover on their own.
//
// The demo fails if it could not perform all kills, or if a node exits unexpectedly. Results go to
// stdout and progress to stderr. Processes are killed by PID. The scratch directory is removed
// unless -keep is given.
package main
