package transport

import (
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// These errors are the reasons for rejecting a peer's handshake or the header of its unary RPC.
// Most of them report a wrong cluster, node ID or data directory (invariants 19 and 20 in
// docs/internals/invariants.md).
var (
	ErrMalformedPeerMessage    = errors.New("malformed header or handshake from a peer")
	ErrWrongCluster            = errors.New("peer belongs to a different cluster")
	ErrWrongNode               = errors.New("node ID mismatch")
	ErrWrongDataDir            = errors.New("node was restarted with a different data directory under the same node ID")
	ErrOutdatedDataDir         = errors.New("node was started from an outdated copy of its data directory")
	ErrCopiedDataDir           = errors.New("node was started from a copy of its data directory")
	ErrWrongCert               = errors.New("TLS certificate is not valid for this node ID")
	ErrDuplicateNodeProcess    = errors.New("another process with the same node ID is already connected")
	ErrTooManyNodes            = errors.New("this node has reached its limit on distinct peer node IDs")
	ErrPeerVersionTooOld       = errors.New("a later build is needed")
	ErrPeerMissedRecovery      = errors.New("the cluster was recovered without the node's disk")
	ErrLocalNodeMissedRecovery = errors.New(
		"this node's data directory was left out of a disaster recovery of the cluster")
)

// Errors that end an Exchange stream.
var (
	ErrStreamSuperseded    = errors.New("the peer replaced this connection with a newer one")
	ErrHandshakeTimeout    = errors.New("peer handshake timed out")
	ErrFrameSenderMismatch = errors.New(
		"the sender named in a peer's message differs from the sender in the connection's handshake")
	ErrPeerClosedStream = errors.New("peer closed the stream")
	ErrPeerSilent       = errors.New("the peer's pings have stopped arriving")
	errStreamLagging    = errors.New("the direct link does not carry the frames in time")
	errLinkRestored     = errors.New("the direct link works again")
)

// Errors that end a snapshot transfer.
var (
	ErrUnknownNode          = errors.New("peer address is unknown")
	ErrTooManySnapshots     = errors.New("too many concurrent snapshot transfers")
	ErrSnapshotStalled      = errors.New("snapshot transfer timed out without progress")
	ErrSnapshotResumeFailed = errors.New("cannot resume the snapshot transfer")
)

// Errors returned before Start and after Close.
var (
	ErrNotStarted = errors.New("node belongs to no cluster yet")
	ErrClosed     = errors.New("transport is closed")
)

// ErrInvalidConfig is wrapped by the error for an invalid Config, which lists every invalid field.
var ErrInvalidConfig = errors.New("invalid transport configuration")

// errorStatusMapping maps an error to its gRPC status code and its metric label.
type errorStatusMapping struct {
	err    error
	code   codes.Code
	reason string
}

// errorStatusMappings is the only mapping from this package's errors to gRPC codes. The first match
// wins.
var errorStatusMappings = [...]errorStatusMapping{
	{ErrMalformedPeerMessage, codes.InvalidArgument, "malformed"},
	{ErrWrongCluster, codes.FailedPrecondition, "wrong_cluster"},
	{ErrWrongNode, codes.FailedPrecondition, "wrong_node"},
	{ErrWrongDataDir, codes.FailedPrecondition, "wrong_store"},
	{ErrOutdatedDataDir, codes.FailedPrecondition, "old_incarnation"},
	{ErrCopiedDataDir, codes.FailedPrecondition, "copied_store"},
	{ErrWrongCert, codes.PermissionDenied, "wrong_certificate"},
	{ErrDuplicateNodeProcess, codes.Aborted, "other_exchange"},
	{ErrTooManyNodes, codes.ResourceExhausted, "too_many_nodes"},
	{ErrPeerVersionTooOld, codes.FailedPrecondition, "old_build"},
	{ErrPeerMissedRecovery, codes.FailedPrecondition, "old_disk"},
	{ErrLocalNodeMissedRecovery, codes.FailedPrecondition, "later_recovery"},
	{ErrStreamSuperseded, codes.Aborted, "superseded"},
	{ErrHandshakeTimeout, codes.DeadlineExceeded, "handshake_timeout"},
	{ErrFrameSenderMismatch, codes.FailedPrecondition, "foreign_frame"},
	{ErrTooManySnapshots, codes.ResourceExhausted, "too_many_snapshots"},
	{ErrSnapshotStalled, codes.DeadlineExceeded, "snapshot_stalled"},
	{ErrNotStarted, codes.Unavailable, "not_started"},
	{ErrClosed, codes.Unavailable, "closed"},
}

// errorStatusMappingIndex returns the index of err in errorStatusMappings, or -1.
func errorStatusMappingIndex(err error) int {
	for i := range errorStatusMappings {
		if errors.Is(err, errorStatusMappings[i].err) {
			return i
		}
	}
	return -1
}

// toGRPCStatus converts an error listed in errorStatusMappings to a gRPC status. It returns other
// errors unchanged.
func toGRPCStatus(err error) error {
	if err == nil {
		return nil
	}
	if i := errorStatusMappingIndex(err); i >= 0 {
		return status.Error(errorStatusMappings[i].code, err.Error())
	}
	return err
}
