package kafka

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/router/api"
	"github.com/multiraftd/multiraftd/router/reason"
)

// codes says what refusals are called in Kafka. What counts is what clients do then: after those of the first two groups they ask
// for new metadata and try again. NOT_ENOUGH_REPLICAS_AFTER_APPEND is the one after which librdkafka, too, says that a record may
// have been stored.
var codes = map[reason.Reason]*kerr.Error{
	reason.NotLeader: kerr.NotLeaderForPartition,
	reason.NoLeader:  kerr.NotLeaderForPartition,
	reason.Stopping:  kerr.NotLeaderForPartition,

	reason.OutcomeUnknown: kerr.NotEnoughReplicasAfterAppend,
	reason.ReplicaFailed:  kerr.KafkaStorageError,
	reason.DiskFull:       kerr.KafkaStorageError,
	reason.Overloaded:     kerr.NotEnoughReplicas,

	reason.SequenceGap:     kerr.OutOfOrderSequenceNumber,
	reason.UnknownProducer: kerr.UnknownProducerID,
	reason.ProducerFenced:  kerr.InvalidProducerEpoch,

	reason.RecordTooLarge:   kerr.MessageTooLarge,
	reason.BatchTooLarge:    kerr.MessageTooLarge,
	reason.InvalidBatch:     kerr.InvalidRecord,
	reason.CorruptBatch:     kerr.CorruptMessage,
	reason.UnknownTopic:     kerr.UnknownTopicOrPartition,
	reason.UnknownPartition: kerr.UnknownTopicOrPartition,
	reason.OffsetOutOfRange: kerr.OffsetOutOfRange,

	reason.NotAllowed: kerr.ClusterAuthorizationFailed, // another node says so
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
