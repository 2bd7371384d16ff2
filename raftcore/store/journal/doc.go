// Package journal is a log in segment files, and the home of what is written to it: a value is written once, synced with all that
// was appended before, and read where it lies.
//
//	Append(ops, values) ──▶ │ frame │ frame │ frame │ seal │   00000007.seg
//	        │               │ frame │ frame │ …                 00000008.seg, written
//	        └─ Span of each value
//
// It knows frames and values, not keys. Its caller, raftcore/store, keeps an index of its own that says which Span belongs to which
// key, and makes that from the frames after a crash. A frame is one commit:
//
//	magic 4 · checksum of the rest of the head 4 · bytes of ops 4 · number of values 4 · own position 8 · synced position 8 ·
//	for each value: its length 4, its checksum 4 · ops
//	body: the values, one after the other
//
// So a replay reads heads, and skips the bodies. The checksums are CRC-32C. Cold values at the end of a frame go past the
// system's cache, where they are many and the File can (cold.go).
//
// Invariant: a segment ends with a seal, a frame of its own kind, and is synced before the next one has a frame.
//
// Invariant: what a frame calls synced was so before the frame was written. What is not valid below such a position is damage, and
// the journal stays shut; what is not valid above it is a torn tail, of which nobody was told that it is stored, and is cut off.
// When nothing follows the last frame, Vouch writes an empty frame into the next block, so that the last one is covered too.
//
// One goroutine at a time appends; any may sync and read. Nothing is written after the first failure: the kernel may have dropped the
// pages that an fsync failed for, and report success the next time. The package starts no goroutine and reads no clock. It does not
// decide which values are needed: its caller drops segments, which stay readable for those who have pinned them.
package journal
