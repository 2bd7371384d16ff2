// Package dircheck decides whether a store's directories may be opened. Pebble and the journal take a
// missing file, or a file of another copy, for an older valid state, and would silently lose records.
//
// [Read] collects the facts, and the pure function [Validate] decides. The package also writes the marker
// files on which that decision depends. Three checks are separate: [ValidateParts] runs before the directory
// is locked, [CheckWAL] streams large files, and only the journal's replay can check [RequiredJournalEnd].
package dircheck
