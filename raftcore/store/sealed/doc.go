// Package sealed implements the format of sealed files. A sealed file is immutable, and holds values
// sorted by key, so that the values of one Raft log can be read with few requests.
//
// Every key consists of a prefix, called its series, and an 8-byte number, called its suffix. A run
// holds values of one series with ascending suffixes. The footer lists the runs in file order, and the
// runs follow each other without padding. All numbers are uvarints, unless a size in bytes is given:
//
//	file:      run..., footer, trailer
//	run:       directory, values, the directory again
//	directory: 0, item count, and for each item: suffix minus the previous one, length, checksum (4)
//	footer:    run count, and for each run: length of the series, series, first suffix, last minus
//	           first suffix, size of the directory, its checksum (4), size of the values
//	trailer:   size of the footer (4), its checksum (4), format version (4), "mrsealed"
//
// Checksums are CRC-32C, and numbers of a fixed size are little-endian. A value keeps the checksum with
// which it was first written, so a corrupt one can be replaced by itself. A directory cannot, and
// is therefore stored twice.
//
// An inline run is for values of a few bytes that are never replaced. Its directory starts with 1, and
// holds each value in place of its checksum. One read and one checksum then cover the whole run.
//
// The package does no I/O of its own, and does not know which values are still in use.
package sealed
