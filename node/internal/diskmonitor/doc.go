// Package diskmonitor polls the free space on the disk of a node's data directory, and publishes it to
// the actors. It keeps a reserve file, which it deletes when the disk is nearly full.
package diskmonitor
