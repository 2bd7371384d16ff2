// Package layout defines the keys of a store and the encoding of its values, which the Raft log and the
// engine share.
//
// A key starts with one byte for its key space (0, 1 or 2), followed by big-endian IDs. A capital
// letter below is a literal byte, and "group" is a Raft group ID. Each value starts with the
// version of its encoding.
//
//	0 F                         storage format
//	0 N                         node record: cluster ID, store ID, node ID, start count
//	0 S                         boot IDs of the most recent starts
//	0 K                         supported cluster version, and since when
//	0 R                         number of the last recovery from a minority of disks
//	0 D group                   marker of a corrupt replica
//	0 J ...                     replay position, space accounting, sealed runs, cursors; not in views
//	1 group I                   replica identity: replica ID, generation, tombstone
//	1 group H                   Raft hard state
//	2 group generation A        applied state: index, hash, ConfState, truncated position
//	2 group generation M ...    state machine data
//	2 group generation L index  log entries
package layout
