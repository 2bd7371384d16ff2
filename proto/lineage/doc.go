// Package lineage detects that a node's store has been replaced by an older copy.
//
// Each start of a node on a store gets the next start number and a random ID. The node also
// presents the IDs of its earlier starts, so a peer that remembers one start can check that the
// store descends from it. A copy that is restored, or started on another machine, shares only the
// starts from before it was made. Its later starts have different IDs, even if it has been started
// as often as the original or more often.
//
// A restored copy cannot be detected if the original was not restarted after the copy was made,
// because both then have the same start history. In that case only the log entries missing from a
// replica reveal the rollback (raftcore.ErrQuarantine).
package lineage
