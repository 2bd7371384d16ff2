// Package mirrormaker tests a migration from Apache Kafka. For each Kafka version, it starts one
// Kafka broker, three multiraftd processes and MirrorMaker 2, and checks that records, partition
// counts, topic settings and committed offsets arrive. It also checks that multiraftd compacts the
// copies of compacted topics and MirrorMaker's internal topics. MirrorMaker runs with the
// configuration in mm2.properties, which docs/mirror.md recommends, and with short intervals.
//
// The package imports no product code. `make test-mirrormaker` and `make test-apps` build what it
// needs and run the tests, which are skipped otherwise.
package mirrormaker
