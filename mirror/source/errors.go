package source

import "errors"

// ErrResponseRejected reports a response that is malformed or exceeds a memory limit.
var ErrResponseRejected = errors.New("rejected a response of the source cluster")
