// Package upgrade runs clusters whose nodes are of two builds: this one and a release, for each release.
// They are upgraded, taken back and upgraded for good, while topics are created and records appended.
//
// It has tests alone, which need both builds: make test-upgrade builds the releases from the history of this repository.
// Two builds of the state machines on one log are the simulator's (test/sim).
package upgrade
