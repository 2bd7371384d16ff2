// Package confluent pins Confluent's Go client, which wraps librdkafka. `make test-kafka` builds
// the client's own test suite from this module.
package confluent

import _ "github.com/confluentinc/confluent-kafka-go/v2/kafka"
