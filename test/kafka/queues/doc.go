// Package queues tests the share consumers of Java, librdkafka and franz-go against three
// multiraftd processes. It imports no product code. `make test-queues` builds what it needs and
// runs the tests, which are skipped otherwise.
//
// A worker (see test/tools/kafka/queues) receives a few records, accepts them, and then prints one
// line per record:
//
//	job VALUE RECEIVED CONFIRMED
//
// RECEIVED is a time in Unix milliseconds. CONFIRMED is true if the broker confirmed the accept.
package queues
