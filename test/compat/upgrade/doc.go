// Package upgrade tests clusters that mix the current build with each earlier release. The tests
// upgrade a cluster, roll it back, upgrade it again and finalize the upgrade, while they create
// topics and append records.
//
// The package contains only tests. They need the old binaries, which `make test-upgrade` builds
// from this repository's history. The simulator (test/sim) separately tests that old and new
// versions of the state machines can apply the same Raft log.
package upgrade
