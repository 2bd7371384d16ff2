// Package load is the load generator of mrbench. Its simulated clients append records through any
// Producer and collect throughput and latency statistics.
//
// # Scheduling
//
// Each client has a window: a limit on its records in flight. The limit is InFlightRecordsMax
// divided by the number of clients. A client waits while its window is full, so the load is
// closed-loop.
//
// With a target rate, clients also send on a schedule, and the result reports how far they fell
// behind it. Check that lag, because the measured latency omits the time that a record waits to be
// sent.
//
// A Generator (one per client) adds a record to its window and passes it to the Producer. When the
// cluster responds, the Producer calls CompleteOldestRecords. That call removes the record from the
// window and adds its latency to a histogram.
//
// A client moves to the next partition when it has filled a batch, when the linger time has passed,
// or when it has sent a quarter of its window to the current partition.
//
// # Measurements
//
// Throughput counts acknowledged records from the first Append to the last acknowledgment. Only
// record values count toward bytes, and there is no warm-up. Quantiles come from a histogram with a
// relative error below 1/128, and are reported as the bucket's upper edge.
//
// By default every value is different pseudorandom data, so that no lower layer benefits from
// compression. Text values are available for measuring compression.
//
// # Goroutines
//
// Run starts one goroutine per client and one that prints progress, all of which end before it
// returns. If Run is given an input, one more goroutine reads it until EOF or process exit.
//
// The package does not depend on the system under test, parse flags or evaluate results.
package load
