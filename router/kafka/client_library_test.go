package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestIdentifyClientLibrary(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name, version string
		want          clientLibrary
	}{
		{"apache-kafka-java", "4.4.0", javaLibrary},
		{"librdkafka", "2.0.2", librdkafkaLibrary},
		{"confluent-kafka-go", "2.14.1", librdkafkaLibrary},
		{"wrapper", "1.0-librdkafka-2.8.0", librdkafkaLibrary},
		{"kgo", "1.22.4", franzGoLibrary},
		{"sarama", "v1.62.0", saramaLibrary},
		{"kafka-python", "3.0.13", kafkaPythonLibrary},
		{"billing", "1", otherLibrary},
		{"", "", unnamedLibrary},
	} {
		var c conn
		c.identifyClientLibrary(&kmsg.ApiVersionsRequest{ClientSoftwareName: x.name, ClientSoftwareVersion: x.version})
		if c.clientLibrary() != x.want {
			t.Errorf("identifyClientLibrary(%q, %q) chose library %d, want %d",
				x.name, x.version, c.clientLibrary(), x.want)
		}
	}
}

func TestIdentifyClientLibraryByClientID(t *testing.T) {
	t.Parallel()
	for _, x := range []struct {
		name, clientID string
		want           clientLibrary
	}{
		{"", "kgo", franzGoLibrary},
		{"", "rdkafka", librdkafkaLibrary},
		{"", "kafkajs", unnamedLibrary},
		{"sarama", "kgo", saramaLibrary},
	} {
		c := conn{clientID: x.clientID}
		if x.name != "" {
			c.identifyClientLibrary(&kmsg.ApiVersionsRequest{ClientSoftwareName: x.name})
		}

		c.identifyClientLibrary(&kmsg.ProduceRequest{})

		if got := c.clientLibrary(); got != x.want {
			t.Errorf("library for software name %q and client ID %q = %d, want %d", x.name, x.clientID, got, x.want)
		}
	}
}
