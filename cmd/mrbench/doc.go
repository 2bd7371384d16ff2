// Command mrbench benchmarks a running multiraftd cluster. It can produce records (append), consume
// them (read), or do both at the same time (mixed). It does not start clusters or evaluate results;
// test/bench starts a cluster for it.
//
// # Load
//
// Each simulated client is a separate producer. --window limits the total number of records in
// flight, and each client gets an equal share of that limit. Package load describes the scheduling.
// A client fills one batch for a partition before it moves to the next partition, as the client
// library does for records without a key. With "--mode unary", each batch is a separate RPC, with
// one in flight per client and partition.
//
// # Measurements
//
// The latency of a record is the time from its Append call to the acknowledgment of its batch. It
// includes the linger time, client-side queueing and all retries. There is no warm-up, so the
// maximum includes connection setup. Quantiles come from a histogram with a relative error below
// 1/128. The report shows a bucket's upper edge, so a quantile is at most 0.8% too high and never
// too low. The maximum is exact.
//
// Throughput counts acknowledged records from the first Append to the last acknowledgment. Only
// record values count toward bytes, and 1 MB is 10^6 bytes. CPU time covers the whole mrbench
// process during the load.
//
// A stall ("stops" in the JSON report) is a period in which records were in flight but none was
// acknowledged, in one partition or in all. With a small --window, one stalled partition soon
// stalls the others, because its records use up every client's in-flight limit.
//
// # Failures and verification
//
// The first batch that still fails after --timeout ends the run with exit code 1.
//
// With --verify, each record starts with 16 bytes that identify the run, client and sequence number
// and determine the rest of the value. mrbench reads all records of the run back. It exits with
// code 1 if an acknowledged record is missing, duplicated, modified, or stored after a later record
// of the same client in the same partition.
//
// "read --verify" compares the number of records read with the start and end offsets of the
// partitions. If --records or --duration ends the read early, only offset continuity and checksums
// are verified.
//
// # Goroutines
//
// mrbench runs one producing goroutine per client and one goroutine that prints progress. To read a
// fixed range, it runs up to --clients readers; to read while producing, one reader per partition.
// All of them end before the report is printed. With --until-eof, one more goroutine reads standard
// input until EOF or process exit.
package main
