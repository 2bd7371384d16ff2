// Command follow consumes partition 0 of a topic with a current librdkafka, for `make test-kafka`.
//
//	follow SEEDS TOPIC RACK
//
// It prints the offset and key of each record until it is killed, and fails instead of resetting its
// offset.
package main
