// Package systemd tests the unit in deploy/systemd. It checks that systemd-analyze finds no
// problem, and that a real daemon starts from the sample configuration and makes no system call
// that the unit forbids.
//
// The package has only tests. It does not run systemd, so only a machine booted with systemd can
// show that the daemon works inside the complete sandbox.
package systemd
