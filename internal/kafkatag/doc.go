// Package kafkatag lists the tagged fields that multiraftd adds to Kafka's messages. They carry the
// state that a mirror needs from a multiraftd source, and that Kafka does not have. Other brokers and
// clients ignore them.
package kafkatag
