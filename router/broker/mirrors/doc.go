// Package mirrors implements the node's side of mirroring: it starts and promotes mirrored topics,
// and holds the reports of the copiers. The copier itself is a client, in package mirror/copier.
//
// Facts that must survive a restart, such as missed records, are stored in the metadata. Lag and
// temporary errors are kept only in the memory of the metadata leader, because copiers repeat them
// every few seconds.
package mirrors
