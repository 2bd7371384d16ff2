// Package upgrade tests upgrades with the real binaries of earlier releases.
//
// The previous release can run beside the current build. Its tests upgrade a cluster one node at a
// time under load, roll it back, upgrade it again and finalize the upgrade. Older releases upgrade
// with a full stop. Their tests check that a node refuses to start beside them, and cover the stored
// data that is too large or too slow for the fixtures of test/compat/stored.
//
// The package contains only tests. They need the old binaries, which `make test-upgrade` builds
// from this repository's history. They therefore need a full clone. The tests of full disks need
// root, and are skipped without it.
package upgrade
