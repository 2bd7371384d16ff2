// Package burrow tests the topic __consumer_offsets with Debian's Burrow and Kafka's own formatter,
// against three multiraftd processes. It imports no product code. `make test-burrow` builds what it
// needs and runs the test, which is skipped otherwise.
package burrow
