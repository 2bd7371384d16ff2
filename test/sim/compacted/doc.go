// Package compacted is the simulator's model of a topic with keyed records. It checks that log
// compaction removes only the records that it may remove (invariants 37 to 42).
//
// A Topic follows the metadata log and derives which settings a partition leader may be using. A
// Partition follows the log of one partition and keeps every record that was ever accepted. After
// each compaction command it reads the partition with the product's code, and requires a reason for
// each record that is missing. Because the model then knows which command removed which record, it
// can check a read from any replica exactly, however far that replica lags.
//
// A KeyValueTable is the state that a client builds by reading a partition to its end. Generator
// creates the records and the settings.
//
// The package does not import raftcore/compaction, so that a bug in the cleaner cannot also hide
// in the model. It schedules nothing and reads no clock.
package compacted
