// Command diff is the differential test, make test-kafka-diff. It sends the same Kafka requests
// to three multiraftd processes and to three Apache Kafka servers, and compares the responses field
// by field. docs/internals/testing.md describes how to run it.
//
// # Recording
//
// A script is a function that sends requests. It runs once against each cluster, and each run
// produces a transcript of the raw requests and responses. There are three kinds of script:
//
//	scenario/NAME   a fixed story, such as a topic that is recreated (scenarios_*.go)
//	sweep/API/N     every offered version of one request type, with fixed seeds (plan.go)
//	random/SEED     a seeded sequence of requests of many types (plan.go)
//
// Sweeps and random sequences build their requests with the generators in generate_*.go. Scripts
// run concurrently. Each uses names with its own prefix and deletes what it has created.
//
// # Determinism
//
// A compared request is sent once. Before that, the script establishes these preconditions with
// requests that are not compared:
//
//   - Every broker has applied all earlier metadata changes (cluster.awaitMetadata).
//   - Each partition has the same leader and replica order in both clusters (topics.go).
//   - Each consumer group has the same coordinator in both clusters (groups.go).
//   - No records are waiting for replication, and no rebalance is in progress unless the script
//     controls it.
//
// # Comparing
//
// The comparison reads only the transcripts, so it can be repeated without servers. normalize.go
// turns each message into a tree without cluster-specific IDs, addresses, times, error messages
// or meaningless order. compare.go finds the differing fields. A difference fails the test unless
// accepted.yaml lists it. Aborted batches are removed from Kafka's Fetch responses first, as a
// consumer would remove them.
//
// Epochs and generations are compared by their relation to the previous value, and a coordinator's
// assignments by their number per topic. If two error codes differ, the other fields of that item
// are not reported. If only one cluster accepts a change, the rest of the script is skipped and
// counted.
//
// Each entry of accepted.yaml has a reason, which "make gen" copies to the manual. The default run
// fails if no script shows a listed difference, unless the entry depends on timing.
//
// The test takes the requests and versions from multiraftd's ApiVersions response, and fails if any
// of them was never compared. A new request type therefore needs a generator in plan.go, or
// scenarios that send each of its versions. For a version that Kafka has removed, Kafka receives
// its oldest version, and the test converts the response.
//
// Kafka runs with multiraftd's defaults where a broker setting can provide them (servers.go).
// multiraftd moves leaders from a minute after its start, so the test replaces that cluster before
// then.
//
// The test does not compare requests that ACLs deny, TLS, quota enforcement or timing.
package main
