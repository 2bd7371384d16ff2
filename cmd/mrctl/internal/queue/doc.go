// Package queue implements "mrctl queue", which manages queues and runs a program for each of their
// records. See docs/queues.md.
package queue
