package source

import (
	"errors"
	"strings"

	"github.com/multiraftd/multiraftd/mirror/convert"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// These errors mean that a mirrored topic's source is gone or unavailable.
var (
	ErrOtherCluster   = errors.New("the source has another cluster ID")
	ErrTopicDeleted   = errors.New("the source topic was deleted, or the user may no longer describe it")
	ErrTopicRecreated = errors.New("the source topic was deleted and created again")
	ErrNoLeader       = errors.New("the partition has no leader at the source")
)

// errThrottled stands for the empty response that a broker sends while a client is over its quota.
var errThrottled = errors.New("the broker is enforcing a quota")

// ErrResponseRejected reports a response that is malformed or exceeds a memory limit.
var ErrResponseRejected = errors.New("rejected a response of the source cluster")

var errInvalidTokenURL = errors.New(tokenURLKey + " (Strimzi: oauth.token.endpoint.uri) is missing or invalid; " +
	"write https://HOST/PATH without a user name, or file:///PATH")

// temporaryError is a failed login that kgo retries like a broken connection. It wraps no cause,
// because kgo would mistake a dial error for one of the broker, and not retry.
type temporaryError string

func (e temporaryError) Error() string { return string(e) }
func (temporaryError) Temporary() bool { return true }

// ErrNotOffered means that the source does not implement a request. Managed services omit some.
var ErrNotOffered = errors.New("the source does not offer this request")

// markNotOffered replaces kgo's error for an API that the broker does not list. It has no sentinel.
func markNotOffered(err error) error {
	if err != nil && strings.Contains(err.Error(), "broker is too old") {
		return ErrNotOffered
	}
	return err
}

// IsUncopyableBatch reports whether err is about records whose range of offsets is known.
func IsUncopyableBatch(err error) bool {
	_, ok := errors.AsType[*convert.UncopyableError](err)
	return ok
}

// NeedsSkip reports whether err is about source records that cannot be copied.
func NeedsSkip(err error) bool {
	return IsUncopyableBatch(err) || errors.Is(err, ErrResponseRejected) ||
		errors.Is(err, recordbatch.ErrRecordTooLarge) || errors.Is(err, recordbatch.ErrBatchTooLarge) ||
		errors.Is(err, recordbatch.ErrMalformed) || errors.Is(err, recordbatch.ErrCorrupt)
}
