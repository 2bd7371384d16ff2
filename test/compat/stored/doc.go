// Package stored tests that the data directories and backups of every release still open whole.
//
// The directory testdata has one fixture per release, named after its cluster version. A fixture
// holds the data directories of a three-node cluster, a backup, and a list of what was written. The
// release's own binaries wrote it, and were then killed with SIGKILL. Node 3 was killed halfway, so
// the current code applies entries there that the release had applied on the other nodes. Equal
// state hashes then show that both apply old entries in the same way.
//
// The tests run the nodes on an in-memory network, under the stored addresses. Their fake clock
// starts at the time of the kill, so committed offsets, deleted topics, producers and transactions
// have not expired, however old the fixture is.
//
// To add a release, list its commit in test/compat/compat.mk, extend TestGenerateFixture with its
// features, and run "make stored-fixture CLUSTER_VERSION=N" on Linux.
package stored
