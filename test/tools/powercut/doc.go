// Command powercut measures how many acknowledged records are lost when all servers of a cluster
// lose power at the same moment. It runs three processes of multiraftd or Apache Kafka under the
// same load from the same client, on a disk that loses data that was not fsynced (package
// forgetful). During the load it kills all processes and discards the unsynced data. It then
// restarts them and reads everything back.
//
//	bin/powercut -rounds 5 -systems multiraftd,kafka-default
//
// `make power-cut` builds what it needs. It requires root and /dev/fuse, and runs in its own mount
// namespace: otherwise a namespace created elsewhere during the run would hold the disk and prevent
// unmounting it.
//
// The systems multiraftd-sealing and multiraftd-converting have small journal segments, so that the cut
// interrupts the sealing and merging of files, or the conversion of an earlier release's data. In
// multiraftd-reusing, it tears the writes to segments that overwrite deleted ones.
//
// A round is shorter than the 30 s after which Linux writes dirty pages, so Kafka without fsync can
// lose all its records.
//
// A record counts as lost if it was acknowledged but is missing, and as duplicated ("Doubled" in
// the table) if it appears twice. Records that were in flight may or may not appear. The command
// exits with 1 if multiraftd loses or duplicates a record, or if a round fails or is interrupted.
package main
