// Package kafka compares three multiraftd nodes with three Apache Kafka brokers, with Kafka's own
// performance tools and under loads that are hard for a log broker. Kafka runs with its defaults, and
// for writes also with an fsync per batch. The benchmark writes each round's results to a JSON file,
// prints a Markdown table of ratios, and draws the ratios as an SVG chart. `make bench CASE=kafka`
// builds and runs it, and test/bench/README.md describes the method.
//
//	bin/bench kafka -cases consume -systems multiraftd -rounds 1 -scale 0.3 -profile pprof
//	bin/bench kafka -report -chart docs/kafka-comparison.svg first.json second.json
//
// A case fails if a client reports an error or a record is missing. The other cases still run, and
// the command then exits with code 1.
package kafka
