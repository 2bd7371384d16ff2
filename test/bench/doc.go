// Command bench runs `mrbench append --verify` against three real processes on this machine, for each record
// size, and prints beside mrbench's own figures what the nodes' counters say of the batching behind them:
// envelopes per frame, appends merged per log entry, and group appends that shared one fsync. Those are
// differences of the sums over all nodes, taken right before and right after the run.
//
// With -rounds it compares instead: every -arm (the binaries of a folder, with an environment and flags for the nodes) has one
// turn per round, in an order that moves on. At the end stand the medians of each arm, and its ratios to the first one, over the
// pairs of the rounds, with their 95 % intervals: of speed and latency, and of what the nodes took for it, which is their processor
// time, memory, and what their stores have written, if they count that. To see what tracing costs, against the tree before it:
//
//	bin/bench -sizes 1024 -rounds 10 -arm before=/tmp/before/bin -arm off=bin -arm "1%=bin --trace-ratio 0.01" -arm "100%=bin --trace-ratio 1"
//
// Each turn has new processes and data, which flatters: the first seconds of a store are its fastest. With -warm the clusters of all
// arms run all the time, and have had a load before the first round; a turn begins when the cluster before it has come to rest.
// With -read the turns read that load. Two configurations of one build:
//
//	bin/bench -sizes 1024 -rounds 10 -warm -arm off=bin -arm "on=GOGC=200 bin"
//
// And 50 partitions beside 5,000:
//
//	bin/bench -sizes 100 -rounds 10 -warm -keep -topics 5 -partitions 10,1000 -arm few=bin -arm many=bin -- --clients 4
//
// It judges nothing. All processes share the machine's disk and processors with the load generator, so its
// figures compare runs on one machine, not machines or products. `make bench` runs it; arguments after "--" go to
// mrbench as they are.
package main
