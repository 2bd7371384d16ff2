// Package dircheck decides whether a store's directories may be opened. Pebble and the journal take a
// missing file, or a file of another copy, for an older valid state, and would silently lose records.
//
// [Read] collects the facts, and the pure function [Judge] decides. The package also writes the marker
// files on which that decision depends. [CheckWAL] is separate, because it streams large files, and so is
// [RequiredJournalEnd], whose result only the journal's replay can check.
package dircheck
