// Package tailcache caches recent reads at the end of each partition, so that consumers can share
// them.
//
// After an append, every caught-up consumer of the partition reads the same few records. For such a
// small read, searching the key-value store costs far more than copying the records.
//
// The cache key includes a version of the replica's stored state. Appends, truncation, compaction
// and the end of a transaction all change that version. A hit therefore returns exactly what the
// key-value store would return, and nothing has to be invalidated.
package tailcache
