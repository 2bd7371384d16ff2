// Package kafkago pins the version of segmentio's kafka-go client. `make test-kafka` builds the
// client's own test suite from this module.
package kafkago

import _ "github.com/segmentio/kafka-go"
