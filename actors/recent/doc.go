// Package recent shares the last applied entries of each partition with its consumers, within one memory
// budget per node. partition.Recent has the rules of the reads, and this package adds locks and eviction.
//
// Records are readable here as soon as they are applied, before the store has their rows. A busy
// partition always has a write in flight, so each fetch would otherwise wait for the LogWriter.
// Only Kafka fetches are woken that early, and all watches are woken again after the write. Queues
// use the stored offsets, and a fetch that misses the memory needs the store.
//
// A read cannot change a shared batch, so the leader stamps each batch with its expected offset and
// leader epoch. The stamp is only a guess: after a duplicate, a read corrects a copy. A read that
// uses a small part of its entries also returns copies, because a slow consumer would otherwise
// hold more memory than the response buffer counts.
package recent
