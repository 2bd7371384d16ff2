package client

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// callOutcome tracks whether a failed attempt of a unary call may have changed the cluster.
//
// An error describes only its own attempt. A retry can be rejected, or find no node, after an
// earlier attempt has taken effect and lost its response. rpcClient.callWithRetries therefore puts
// a callOutcome in the context, the interceptor recordAttempt updates it, and the call's error
// passes through errorToReport. An RPC counts as a change unless needsOutcome excludes it, so a new
// call needs no code to report an unknown outcome.
type callOutcome struct {
	mayHaveTakenEffect bool
}

type callOutcomeKey struct{}

// outcomeOf returns the outcome of the call that ctx belongs to, or nil outside callWithRetries.
func outcomeOf(ctx context.Context) *callOutcome {
	outcome, _ := ctx.Value(callOutcomeKey{}).(*callOutcome)
	return outcome
}

// conclusiveReasons lists, by RPC, the rejection that also proves that no earlier attempt has
// succeeded. A node recognizes the retry of such an attempt, and reports success for it.
var conclusiveReasons = map[string]Reason{
	multiraftv1.AdminService_CreateTopic_FullMethodName:          TopicExists,
	multiraftv1.TransactionService_EndTransaction_FullMethodName: InvalidTransactionState,
}

// recordAttempt is a gRPC interceptor that updates the callOutcome in ctx.
func recordAttempt(
	ctx context.Context, method string, req, reply any,
	conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
) error {
	outcome := outcomeOf(ctx)
	if outcome == nil || !needsOutcome(method, req) {
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	if err := ctx.Err(); err != nil {
		return err
	}

	var node peer.Peer // node.Addr stays nil if the request never got a connection
	err := invoke(ctx, method, req, reply, conn, append(opts, grpc.Peer(&node))...)
	if err == nil {
		return nil
	}

	e := errorFromStatus(method, err)
	switch {
	case reachedNoHandler(method, e, node.Addr != nil):
	case e.mayHaveBeenStored():
		outcome.mayHaveTakenEffect = true
	case e.Reason == conclusiveReasons[method]:
		outcome.mayHaveTakenEffect = false
	}

	return err
}

// reachedNoHandler reports whether an attempt failed with e before a node could execute it.
func reachedNoHandler(method string, e *Error, hadConnection bool) bool {
	switch {
	case e.Code == codes.Unimplemented:
		return true
	case e.isUnreachable():
		// A TLS listener rejects a plaintext call without a Reason. Every release keeps these
		// words.
		return !hadConnection || strings.Contains(e.Message, "the client speaks plaintext")
	case method == multiraftv1.LogService_AppendOnce_FullMethodName,
		method == multiraftv1.TransactionService_EndTransaction_FullMethodName:
		return false // any timeout of these calls is an unknown outcome
	}
	return e.Reason == "" && !hadConnection
}

// needsOutcome reports whether a request can have an effect that the caller must know about.
func needsOutcome(method string, req any) bool {
	switch req := req.(type) {
	case *multiraftv1.InitProducerRequest, *multiraftv1.ConsumerHeartbeatRequest:
		return false // an unused producer ID is harmless, and an abandoned member times out
	case *multiraftv1.ReceiveRequest:
		return false // an abandoned lock expires
	case *multiraftv1.AcknowledgeRequest:
		return req.GetAction() != multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_RENEW
	case *multiraftv1.MovePartitionRequest:
		return req.GetTargetId() == 0 // otherwise the request only polls a move
	case *multiraftv1.DropCorruptPackRequest:
		return !req.GetDryRun()
	}

	return changesState(method)
}

// errorToReport returns the result of the call r, whose last attempt ended with err.
func (o *callOutcome) errorToReport(r unaryRequest, err error) error {
	if err == nil || !o.mayHaveTakenEffect {
		return err
	}

	message := cmp.Or(r.unknownOutcomeMessage, "the request may or may not have taken effect")
	if r.atMostOnce {
		return newUnknownOutcome(r.operationName, message, err)
	}
	return wrapAsUnknownOutcome(r.operationName, message, err)
}

// newUnknownOutcome returns an error that matches only OutcomeUnknown. cause can be nil.
func newUnknownOutcome(op, message string, cause error) *Error {
	if cause != nil {
		message += ": " + strings.Replace(cause.Error(), op+": ", "", 1)
	}
	return &Error{Op: op, Code: codes.Aborted, Reason: OutcomeUnknown, Message: message}
}

// wrapAsUnknownOutcome is like newUnknownOutcome, but the error also matches why the client gave
// up, such as context.DeadlineExceeded. It never matches the Reason of cause.
func wrapAsUnknownOutcome(op, message string, cause error) *Error {
	e := newUnknownOutcome(op, message, cause)
	e.lastAttemptErr = cause
	if last, ok := errors.AsType[*Error](cause); ok {
		e.Metadata = last.Metadata
	}
	return e
}

// unknownOutcomeError returns the error for an append that the client gave up on without learning
// whether it was stored.
func unknownOutcomeError(cause error) error {
	return newUnknownOutcome("append", unknownAppendMessage, cause)
}

const unknownAppendMessage = "the records may or may not have been stored"

// lastAttemptError returns the error of a call's last attempt. That error describes the current
// state of the cluster, but does not show whether the call had an effect.
func lastAttemptError(err error) error {
	if e, ok := errors.AsType[*Error](err); ok && e.lastAttemptErr != nil {
		return e.lastAttemptErr
	}
	return err
}

// isRetryRejected reports whether a call was rejected with reason after an earlier attempt that
// may have taken effect.
func isRetryRejected(err error, reason Reason) bool {
	return errors.Is(err, OutcomeUnknown) && errors.Is(lastAttemptError(err), reason)
}
