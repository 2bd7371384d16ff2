// Command goclients writes and reads topics with Go clients, for `make test-kafka`.
//
//	goclients create SEEDS TOPIC
//	goclients franz-go|sarama|kafka-go SEEDS TOPIC END START...
//	goclients transact SEEDS TOPIC
//	goclients count SEEDS TOPIC
//	goclients follow SEEDS TOPIC RACK
//
// The first form creates a topic with one partition. It writes one batch for each line of standard
// input, which has the form "CODEC KEY=VALUE...". Each value must start with its batch's codec.
//
// The second form reads from each start offset up to the end offset, and prints each record as
// "OFFSET KEY VALUE". The caller must enforce a timeout.
//
// The third form runs transactions with sarama, as test/kafka/transactions.go describes.
//
// The last two forms produce numbered records and consume them from a rack, until they are killed.
package main
