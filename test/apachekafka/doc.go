// Package apachekafka runs the Apache Kafka release that test/tools/kafka/server names, for
// comparisons with multiraftd. It starts three processes on loopback, each both broker and
// controller, by default with the options of Kafka's own scripts. It also runs Kafka's tools.
//
// It does not wait until they are ready, so clients must retry. The caller kills the processes and
// removes the directories.
package apachekafka
