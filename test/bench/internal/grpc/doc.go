// Package grpc runs `mrbench append --verify` against three real nodes on this machine, once per
// record size. After mrbench's own results it prints batching statistics: Raft messages (envelopes)
// per network frame, appends per log entry, and Raft log writes (group appends) per fsync. They are
// computed from the nodes' counters just before and just after the run.
//
// With -rounds it compares configurations instead. Each -arm flag defines one configuration (an
// arm): a directory of binaries, with an environment and flags for the nodes. Every arm runs once
// per round, in rotating order. The output has each arm's medians, and its paired ratios to the
// first arm with 95% confidence intervals. It covers throughput, latency, CPU time, memory and, if
// the build counts them, bytes written by the nodes' key-value stores. For example, to measure the
// cost of tracing against an earlier build:
//
//	bin/bench -sizes 1024 -rounds 10 -arm before=/tmp/before/bin -arm off=bin \
//		-arm "1%=bin --trace-ratio 0.01" -arm "100%=bin --trace-ratio 1"
//
// By default each run has new processes and data. That inflates the results, because a key-value
// store is fastest in its first seconds. With -warm, the clusters of all arms keep running and get
// a warm-up load before the first round, and each run starts once the previous cluster is idle.
// With -read, the runs read the warm-up data. To compare two configurations of one build:
//
//	bin/bench -sizes 1024 -rounds 10 -warm -arm off=bin -arm "on=GOGC=200 bin"
//
// To compare 50 partitions with 5,000:
//
//	bin/bench -sizes 100 -rounds 10 -warm -keep -topics 5 -partitions 10,1000 \
//		-arm few=bin -arm many=bin -- --clients 4
//
// The command has no pass or fail thresholds. The nodes share the disk and the CPUs with the load
// generator, so the results only compare runs on one machine, not machines or products. `make
// bench` runs it. Arguments after "--" are passed to mrbench unchanged.
package grpc
