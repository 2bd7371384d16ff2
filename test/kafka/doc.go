// Command kafka runs the test suites of Kafka clients, and programs built on those clients, against
// three real nodes. `make test-kafka` builds what it needs and runs it in a network namespace that
// has only a loopback interface (test/tools/alone), because some suites dial fixed addresses.
//
// The suites are third-party code, run from their published packages. known/SUITE.txt lists each
// expected failure with its reason. A run fails if an unlisted test fails or a listed test passes.
//
//	suites.go       the suites, and how each is run
//	fixture.go      a new cluster for each suite
//	auth.go         certificates, users and ACLs for the suites that need authorization
//	gotests.go      runs a client's own tests from a compiled test binary
//	checks.go       checks for programs that have no tests of their own
//	compaction.go   reads one compacted topic with every client
//	transactions.go runs transactions with Java, sarama and librdkafka
//	nearest.go      fetches from a follower in the consumer's rack, while that follower fails
//	outcomes.go     parses the outcome of each test
//	known.go        compares the outcomes with the expected failures
//
// The command uses only the binaries' command lines and imports no product code.
package main
