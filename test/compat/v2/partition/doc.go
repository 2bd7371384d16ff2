// Package partition is a frozen copy of the partition state machine at commit 7d1c418, the last
// build before cluster versions were introduced.
//
// Its behavior must never change. During a rolling upgrade, it runs next to the current code on the
// same log, and both must reach the same state until the cluster version is raised. The simulator
// runs both in the same way (test/sim/upgrade.go). If they disagree, the current code is wrong or
// needs a new version (raftcore/version.go).
//
// It imports the current proto, raftcore and store packages, because a program can link only one
// copy of the protobuf types. Changes to those packages must keep whatever this package uses. No
// product code imports it.
package partition
