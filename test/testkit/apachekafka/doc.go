// Package apachekafka runs Apache Kafka for comparisons with multiraftd. test/tools/kafka/server
// selects the Kafka release. The package starts three processes on loopback, each both broker and
// controller, by default with the options of Kafka's own scripts. It also runs Kafka's tools.
//
// It does not wait until the processes are ready, so clients must retry. The caller kills the
// processes and removes the directories.
package apachekafka
