// Package largebatch measures what producers of large batches do to nodes with little memory, and to
// the latency of another topic.
package largebatch
