package kafka

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/router/api"
	"github.com/multiraftd/multiraftd/router/refusal"
)

// codes says what refusals are called in Kafka. What counts is what clients do then: after those of the first two groups they ask
// for new metadata and try again. NOT_ENOUGH_REPLICAS_AFTER_APPEND is the one after which librdkafka, too, says that a record may
// have been stored.
var codes = map[refusal.Reason]*kerr.Error{
	refusal.NotLeader: kerr.NotLeaderForPartition,
	refusal.NoLeader:  kerr.NotLeaderForPartition,
	refusal.Stopping:  kerr.NotLeaderForPartition,

	refusal.OutcomeUnknown: kerr.NotEnoughReplicasAfterAppend,
	refusal.ReplicaFailed:  kerr.KafkaStorageError,
	refusal.DiskFull:       kerr.KafkaStorageError,
	refusal.Overloaded:     kerr.NotEnoughReplicas,

	refusal.SequenceGap:     kerr.OutOfOrderSequenceNumber,
	refusal.UnknownProducer: kerr.UnknownProducerID,
	refusal.ProducerFenced:  kerr.InvalidProducerEpoch,

	refusal.RecordTooLarge:   kerr.MessageTooLarge,
	refusal.BatchTooLarge:    kerr.MessageTooLarge,
	refusal.InvalidBatch:     kerr.InvalidRecord,
	refusal.CorruptBatch:     kerr.CorruptMessage,
	refusal.UnknownTopic:     kerr.UnknownTopicOrPartition,
	refusal.UnknownPartition: kerr.UnknownTopicOrPartition,
	refusal.OffsetOutOfRange: kerr.OffsetOutOfRange,

	refusal.NotAllowed: kerr.ClusterAuthorizationFailed, // another node says so
}

// codeOf is the code of an error of the seam; 0 for none.
func codeOf(err error) int16 {
	if err == nil {
		return 0
	}
	if code, ok := denialOf(err); ok {
		return code
	}
	if e, ok := codes[api.ReasonOf(err)]; ok {
		return e.Code
	}
	return kerr.UnknownServerError.Code
}
