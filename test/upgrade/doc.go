// Package upgrade tests clusters that mix the current build with each earlier release. They are
// upgraded, rolled back, upgraded again and finalized, while topics are created and records
// appended.
//
// The package contains only tests. They need the old binaries, which `make test-upgrade` builds
// from this repository's history. The simulator (test/sim) covers two versions of the state
// machines on one log.
package upgrade
