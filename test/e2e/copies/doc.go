// Package copies tests that every way of copying topics gives clients what they had at the source.
//
// Each seed fills an in-process cluster with every kind of state in copyplan.Table, and copies it by
// one route into an empty cluster, a cluster in use, or the original cluster. The command may be refused
// only for a reason that the test predicts, and must then leave the target unchanged. The test repeats it
// with the flag that the error names. After the copy, it compares what clients observe in both clusters.
//
// The test uses only the public APIs, and shares no logic with the routes. "make test-copies" runs 300
// seeds, and "make test-copies SEED=17" repeats one.
//
// The test injects no faults, and has no dead-letter topics, Protobuf schemas or Apache Kafka
// source. TestComparisonsFindOmittedState and the mutations in test/sim/planted/copies check that
// it notices missing state.
package copies
