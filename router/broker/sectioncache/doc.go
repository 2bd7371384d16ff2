// Package sectioncache loads the sections of remote objects in the background, and keeps them in a
// bounded amount of memory. A read never waits for the bucket while it holds a view of the store or
// space in the response buffer: it gets a *PendingError, and tries again once the section has arrived.
//
// Each download is billed, so a section stays until a reader has finished it, however slow that reader
// is. A section that is not finished is evicted only if it seems abandoned, or for a reader that keeps
// waiting for memory (eviction.go). Read-ahead follows each reader's pace (read_ahead.go).
package sectioncache
