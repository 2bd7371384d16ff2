// Package diskspace defines how full a node's disk may get. The disk monitor, replica placement,
// compaction and the health checks all use these thresholds.
//
// As free space shrinks, it passes them in this order:
//
//	Background  the cluster stops adding data by itself, and frees space eagerly
//	Resume      appends are accepted again, if they were rejected
//	Low         the node rejects appends from clients
//	Critical    the node also rejects large entries from leaders
package diskspace
