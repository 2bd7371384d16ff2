// Package apachekafka runs the Apache Kafka release from Maven Central
// (test/tools/peers/kafkaserver) for comparisons with multiraftd. It starts three processes on
// loopback, each both broker and controller, with the options of Kafka's own scripts.
//
// It does not wait until they are ready, so clients must retry. The caller kills the processes and
// removes the directories.
package apachekafka
