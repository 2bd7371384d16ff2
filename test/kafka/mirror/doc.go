// Package mirror tests `mrctl mirror` against Apache Kafka. Each test starts one Kafka broker and
// three multiraftd processes, and uses only the binaries and the Kafka protocol.
//
// With one broker, the tests do not cover a leader that moves between Kafka brokers. Package mirror
// has the tests with a multiraftd source, such as the property test TestPromotionIsSafe.
//
// The package imports no product code. `make test-mirror` builds what it needs and runs the tests,
// which are skipped otherwise.
package mirror
