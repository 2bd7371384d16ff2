package kafka

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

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

// codeOf is the code of an error of the broker; 0 for none.
func codeOf(err error) int16 {
	if err == nil {
		return 0
	}
	if code, ok := denialOf(err); ok {
		return code
	}
	if e, ok := codes[reason.Of(err)]; ok {
		return e.Code
	}
	return kerr.UnknownServerError.Code
}

// problem is why a request about a topic fails: Kafka's code, and a sentence.
type problem struct {
	code int16
	text string
}

func (p *problem) Error() string { return p.text }

// describeProblem is nil for nil.
func describeProblem(err error) (code int16, text *string) {
	var p *problem
	switch {
	case err == nil:
		return 0, nil
	case errors.As(err, &p):
		return p.code, &p.text
	}
	return codeOf(err), kmsg.StringPtr(err.Error())
}

// adminProblem is a problem that is not the topic's.
func adminProblem(err error) error {
	if err == nil {
		return nil
	}
	if r := reason.Of(err); r == reason.Plain || r == reason.OutcomeUnknown {
		return &problem{kerr.RequestTimedOut.Code, err.Error()}
	} else if r == reason.NoLeader || r == reason.NotLeader || r == reason.Stopping {
		return &problem{kerr.NotController.Code, err.Error()} // clients look for another one, and try again
	}
	return err
}

// accessProblem is what a refusal to show or change users and rules is called in Kafka.
func accessProblem(err error) error {
	if _, isDenial := denialOf(err); err == nil || isDenial || isProblem(err) {
		return err
	}
	codes := map[reason.Reason]*kerr.Error{reason.InvalidArgument: kerr.InvalidRequest, reason.UnknownUser: kerr.ResourceNotFound, reason.UpgradeIncomplete: kerr.UnsupportedVersion}
	if e, ok := codes[reason.Of(err)]; ok {
		return &problem{e.Code, err.Error()}
	}
	return adminProblem(err)
}

func isProblem(err error) bool {
	var p *problem
	return errors.As(err, &p)
}
