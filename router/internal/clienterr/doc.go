// Package clienterr converts the errors of replicas, the store and the state machines to the
// reason.Error that a client receives. It also builds the errors that several operations share. The
// protocol adapters map each reason to their own error codes.
package clienterr
