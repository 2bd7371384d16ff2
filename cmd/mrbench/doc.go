// Command mrbench benchmarks a running multiraftd cluster. It can produce records (append), consume
// them (read), or do both at the same time (mixed). It does not start clusters or evaluate results;
// test/bench starts a cluster for it.
//
// # Load
//
// Each client is a separate producer with its own share of the window of records in flight; package
// load describes the scheduling. A client fills one batch for a partition before it moves to the
// next partition, as the client library does for records without a key. In unary mode each batch is
// a separate RPC, with one in flight per client and partition.
//
// # Measurements
//
// The latency of a record is the time from its Append call to the acknowledgment of its batch. It
// includes the linger time, client-side queueing and all retries. There is no warm-up, so the
// maximum includes connection setup. Quantiles come from a histogram whose buckets are less than
// 1/128 wide. The report shows a bucket's upper edge, so a quantile is at most 0.8% too high and
// never too low. The maximum is exact.
//
// Throughput counts acknowledged records from the first Append to the last acknowledgment. Only
// values count toward bytes, and 1 MB is 10^6 bytes. CPU time covers the whole mrbench process
// during the load.
//
// A stall ("stops" in the JSON report) is a period in which records were in flight but none was
// acknowledged, in one partition or in all. With a small window, one stalled partition soon stalls
// the others, because every client waits for space in its window.
//
// # Failures and verification
//
// The first batch that still fails after --timeout ends the run with exit code 1.
//
// With --verify, each record starts with 16 bytes that identify the run, client and sequence number
// and determine the rest of the value. mrbench reads the whole run back. It exits with code 1 if an
// acknowledged record is missing, duplicated, modified, or stored after a later record of the same
// client in the same partition.
//
// "read --verify" compares the number of records read with the start and end offsets of the
// partitions. If --records or --duration ends the read early, only offset continuity and checksums
// are verified.
//
// # Goroutines
//
// mrbench runs one generator per client, one reader per worker or followed partition, and one
// goroutine that prints progress. All of them end before the report is printed. With --until-eof,
// one more goroutine reads standard input until EOF or process exit.
package main
