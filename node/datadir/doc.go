// Package datadir manages the files in a node's data directory: the store, the version file, the record
// of the last start, the marker of an excluded node, and the safety copies of disaster recoveries.
//
// A starting node calls [Check] and then [Open]. Commands for a stopped node, such as "multiraftd
// recover", call [OpenOffline] or [OpenForRecovery]. Opening a store for writing locks out the builds
// before raftcore.OldestRunningVersion. The package does not contact other nodes, so the caller must
// first decide whether that is wanted (see [NeedsUpgrade]).
package datadir
