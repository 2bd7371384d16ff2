// Package queuecontrol holds what a node and its clients share to pause queues, to delay jobs and to
// redrive dead letters.
package queuecontrol
