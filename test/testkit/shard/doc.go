// Package shard divides a long suite among several CI jobs.
package shard
