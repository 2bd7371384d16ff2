// Package diskbudget limits the disk work that competes with client writes: catch-up, replica moves,
// garbage collection, compaction, sealing, the scrub, and consumers of uncached records.
//
// An fsync waits for the requests that are ahead of it in the disk's queue, so a Budget limits the
// work in flight instead of its rate. The limit is a window, which grows while steps finish quickly
// and shrinks when they do not. Background work can thus use the idle capacity of any disk without
// tuning, and backs off when client writes keep the disk busy. While those writes are large, the
// window grows in proportion, so that background work keeps a share of a saturated disk.
//
// Background work also takes CPU time, which the window does not see. While fsynced commits are slower
// than usual, it therefore pauses between its steps, unless it is urgent or a consumer waits for it.
//
// Client writes and cached reads never pass through the budget.
//
// A read first tries the page cache (RWF_NOWAIT), and waits for the budget only after a miss. On a
// file system without that flag, every read counts as a miss. Pebble's own reads and compactions
// are outside the budget.
package diskbudget
