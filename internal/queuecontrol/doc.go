// Package queuecontrol holds the names that a node and its clients share to pause queues and to
// delay jobs.
package queuecontrol
