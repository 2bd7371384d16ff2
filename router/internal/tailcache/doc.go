// Package tailcache shares the result of a read at the end of a partition among consumers.
//
// After an append, every consumer that follows the partition reads the same few records. For such a
// small read, searching the store costs far more than copying the records.
//
// A cached result is valid for one version of a replica's stored state, so a hit returns exactly what
// the store would return. Appends, truncation, compaction and the end of a transaction all change the
// version, and nothing has to be invalidated.
package tailcache
