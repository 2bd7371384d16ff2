// Package recordshift moves a consumer offset by a number of records, for mrctl and the web console.
//
// Transaction markers, aborted records and records that compaction removed have offsets, but a
// consumer never receives them. The records must therefore be counted by reading them. The caller
// supplies the function that reads.
package recordshift
