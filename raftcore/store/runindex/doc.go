// Package runindex locates the values in sealed files. The store's index has one key per run, in place
// of one key per value, and a Reader presents the runs as if those keys still existed.
//
//	prefix R series last suffix   a Run: first suffix, location of the directory, live bytes
//	prefix D owner ID             a pending deletion: a deleted key range
//
// A key that the index holds directly is called plain. These rules decide what a Reader returns:
//
//   - A plain key overrides a run.
//   - A pending deletion hides the keys of runs, but no plain key. A commit writes one for each of its
//     deletions, without reading. ApplyDeletions later trims the runs, and removes it in the same
//     batch.
//
// Invariant: runs do not overlap.
//
// Invariant: no run is added under a pending deletion, which would hide its newer values.
//
// Invariant: a run that is not inline has a value for every suffix in its span.
//
// The package writes only to batches. Its caller must let one goroutine at a time change the runs.
package runindex
