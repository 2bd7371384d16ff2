package kafka

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/internal/audit"
	"github.com/multiraftd/multiraftd/router/reason"
)

// reasonToKafkaError maps the broker's error reasons to Kafka errors. Each code is chosen for how
// clients react to it: after a leadership or storage error, they refresh their metadata and retry.
//
// An append with an unknown outcome gets NOT_ENOUGH_REPLICAS_AFTER_APPEND. After that code all
// clients, including librdkafka, report that the record may have been stored.
var reasonToKafkaError = map[reason.Reason]*kerr.Error{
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

	reason.UnknownTransactionalID:  kerr.InvalidProducerIDMapping,
	reason.InvalidTransactionState: kerr.InvalidTxnState,

	reason.RecordTooLarge:   kerr.MessageTooLarge,
	reason.BatchTooLarge:    kerr.MessageTooLarge,
	reason.InvalidBatch:     kerr.InvalidRecord,
	reason.InvalidTimestamp: kerr.InvalidTimestamp,
	reason.CorruptBatch:     kerr.CorruptMessage,
	reason.UnknownTopic:     kerr.UnknownTopicOrPartition,
	reason.UnknownPartition: kerr.UnknownTopicOrPartition,
	reason.OffsetOutOfRange: kerr.OffsetOutOfRange,

	// NotAllowed means that another node denied a request that this node forwarded to it.
	reason.NotAllowed: kerr.ClusterAuthorizationFailed,
}

// errorCode returns the Kafka error code for a broker error, or 0 for nil.
func errorCode(err error) int16 {
	if err == nil {
		return 0
	}
	if code, ok := authorizationErrorCode(err); ok {
		return code
	}
	if e, ok := reasonToKafkaError[reason.FromError(err)]; ok {
		return e.Code
	}
	return kerr.UnknownServerError.Code
}

// errorWithKafkaCode is an error with an explicit Kafka error code and a message for the client.
type errorWithKafkaCode struct {
	code    int16
	message string
}

func (p *errorWithKafkaCode) Error() string { return p.message }

// codeAndMessage returns the error code and error message of a response. For a nil error it returns
// 0 and nil.
func codeAndMessage(err error) (code int16, text *string) {
	var p *errorWithKafkaCode
	switch {
	case err == nil:
		return 0, nil
	case errors.As(err, &p):
		return p.code, &p.message
	}
	return errorCode(err), kmsg.StringPtr(err.Error())
}

// errorMessagesMax limits how many partitions in one response get an error message, because a small
// request can name millions of partitions. Further partitions get only an error code.
const errorMessagesMax = 1000

// errorMessageLimiter enforces errorMessagesMax for one response. The zero value is ready to use.
type errorMessageLimiter struct{ count int }

// codeAndMessage returns the Kafka error code and the message for err. After errorMessagesMax
// errors, it returns only the code.
func (l *errorMessageLimiter) codeAndMessage(err error) (code int16, text *string) {
	if err == nil {
		return 0, nil
	}

	l.count++
	if l.count <= errorMessagesMax {
		return codeAndMessage(err)
	}
	if coded, ok := errors.AsType[*errorWithKafkaCode](err); ok {
		return coded.code, nil
	}
	return errorCode(err), nil
}

// mapAdminError maps the timeouts and leadership errors of an admin operation to Kafka errors. It
// returns other errors unchanged.
func mapAdminError(err error) error {
	if err == nil {
		return nil
	}
	if audit.IsChangeApplied(err) {
		// A retry completes the change, and KafkaJS retries AlterConfigs only after this code.
		return &errorWithKafkaCode{kerr.NotController.Code, err.Error()}
	}

	if r := reason.FromError(err); r == reason.Unspecified || r == reason.OutcomeUnknown {
		return &errorWithKafkaCode{kerr.RequestTimedOut.Code, err.Error()}
	} else if r == reason.NoLeader || r == reason.NotLeader || r == reason.Stopping {
		// NOT_CONTROLLER makes clients look up the controller again and retry.
		return &errorWithKafkaCode{kerr.NotController.Code, err.Error()}
	}

	return err
}

// mapSecurityError maps the error of an operation on users, quotas or ACLs to a Kafka error.
func mapSecurityError(err error) error {
	if _, isDenial := authorizationErrorCode(err); err == nil || isDenial || hasKafkaCode(err) {
		return err
	}

	codes := map[reason.Reason]*kerr.Error{
		reason.InvalidArgument:   kerr.InvalidRequest,
		reason.UnknownUser:       kerr.ResourceNotFound,
		reason.UpgradeIncomplete: kerr.UnsupportedVersion,
	}

	if e, ok := codes[reason.FromError(err)]; ok {
		return &errorWithKafkaCode{e.Code, err.Error()}
	}
	return mapAdminError(err)
}

func hasKafkaCode(err error) bool {
	var p *errorWithKafkaCode
	return errors.As(err, &p)
}
