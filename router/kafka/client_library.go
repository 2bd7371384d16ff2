package kafka

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// clientLibrary is the Kafka client library at the other end of a connection. It determines the
// response in the few cases in which no single response lets all libraries continue safely.
type clientLibrary uint8

const (
	// unnamedLibrary has sent no software name. KafkaJS and aiokafka never send one.
	unnamedLibrary clientLibrary = iota
	// otherLibrary has a name that is not listed here. An application may have renamed one of the
	// listed libraries.
	otherLibrary
	javaLibrary
	librdkafkaLibrary
	franzGoLibrary
	saramaLibrary
	kafkaPythonLibrary
)

// identifyClientLibrary records which Kafka client library sent a request.
//
// Without a software name, it recognizes the default client IDs of two libraries that send several
// batches at a time. franz-go before 1.21 sends its name only on its first connection to a broker,
// and librdkafka sends none if it predates Kafka 2.4.
func (c *conn) identifyClientLibrary(r kmsg.Request) {
	if req, ok := r.(*kmsg.ApiVersionsRequest); ok && req.ClientSoftwareName != "" {
		c.identifiedLibrary.Store(uint32(libraryNamed(req.ClientSoftwareName, req.ClientSoftwareVersion)))
	}

	if c.clientLibrary() == unnamedLibrary && (c.clientID == "kgo" || c.clientID == "rdkafka") {
		c.identifiedLibrary.Store(uint32(libraryNamed(c.clientID, "")))
	}
}

func (c *conn) clientLibrary() clientLibrary { return clientLibrary(c.identifiedLibrary.Load()) }

// libraryNamed maps a client software name to its library. A wrapper of librdkafka sends its own
// name, but most wrappers include "rdkafka" in that name or in their version.
func libraryNamed(name, version string) clientLibrary {
	switch {
	case name == "apache-kafka-java":
		return javaLibrary
	case strings.HasPrefix(name, "confluent-kafka-"), strings.Contains(name+" "+version, "rdkafka"):
		return librdkafkaLibrary
	case name == "kgo":
		return franzGoLibrary
	case name == "sarama":
		return saramaLibrary
	case name == "kafka-python":
		return kafkaPythonLibrary
	}

	return otherLibrary
}

// restartsSequence reports whether a producer resends its batches from sequence number 0 when a
// partition has no state for it.
func (l clientLibrary) restartsSequence() bool {
	return l == javaLibrary || l == franzGoLibrary
}

// sendsOneBatchAtATime reports whether an idempotent producer waits for the response to a batch
// before it sends the partition's next batch. For unnamedLibrary this is an assumption, which holds
// for KafkaJS and aiokafka.
func (l clientLibrary) sendsOneBatchAtATime() bool {
	return l == unnamedLibrary || l == saramaLibrary || l == kafkaPythonLibrary
}
