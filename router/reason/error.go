package reason

import (
	"errors"
	"fmt"
	"time"
)

// Error describes a failed request in protocol-neutral terms. The broker core returns it, and each
// protocol adapter (gRPC or Kafka) maps it to its own error codes in one place.
type Error struct {
	Reason           Reason
	Message          string
	InvalidFieldName string            // the request field that an InvalidArgument error is about
	Metadata         map[string]string // details for programs, such as the leader's address
	RetryAfter       time.Duration     // how long the client should wait before a retry; 0 = the reason's default
	// InvalidRecordIndexes holds the positions in the batch of records that have an invalid
	// timestamp, lack a required key or fail schema validation.
	InvalidRecordIndexes []int32
	// InvalidRecordMessages is empty, or has the cause for each of InvalidRecordIndexes.
	InvalidRecordMessages []string
	// Cause is the underlying error, if any: another node's response, a transport error or a
	// context error. The gRPC and Kafka adapters use Cause to keep the original status code.
	//
	// Error deliberately has no Unwrap method, so that errors.Is does not also classify the failure
	// by its Cause.
	Cause error
}

func (e *Error) Error() string { return e.Message }

// ToGRPCStatusError converts an Error to an error that has a gRPC status. Package api sets it
// during initialization, so that the broker core does not import gRPC.
var ToGRPCStatusError func(*Error) error

// As lets errors.As and status.FromError find the gRPC status of e. This is for in-process callers
// of router.Services.Local, which may expect every error to have a gRPC status.
func (e *Error) As(target any) bool {
	return ToGRPCStatusError != nil && errors.As(ToGRPCStatusError(e), target)
}

// Errorf returns an error with the given reason and a formatted message.
func Errorf(r Reason, format string, args ...any) *Error {
	return &Error{Reason: r, Message: fmt.Sprintf(format, args...)}
}

// InvalidField returns an InvalidArgument error whose message starts with the name of the field.
func InvalidField(field, format string, args ...any) *Error {
	e := Errorf(InvalidArgument, field+": "+format, args...)
	e.InvalidFieldName = field
	return e
}

// FromError returns the reason of the first [Error] in err's tree, or Unspecified if there is none.
func FromError(err error) Reason {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Reason
	}
	return Unspecified
}
