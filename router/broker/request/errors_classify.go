package request

import (
	"errors"
	"slices"
	"strconv"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/outcome"
	"github.com/multiraftd/multiraftd/router/reason"
)

func matchesAnyError(err error, targets []error) bool {
	return slices.ContainsFunc(targets, func(t error) bool { return errors.Is(err, t) })
}

// ClassifyError converts an internal error to the error that a client receives. No other function
// maps internal errors to client error reasons.
func ClassifyError(err error, m *metadata.State) *reason.Error {
	var f *reason.Error
	var led *actors.NotLeaderError
	var badMeta *metadata.InvalidError
	var limit *metadata.LimitError
	var offset *partition.OutOfRangeError
	var unexpected *partition.UnexpectedOffsetError
	var full *dispatch.DiskFullError
	var denied *access.DeniedError
	var quota *access.QuotaExceededError
	var txn transaction.Error

	is := func(targets ...error) bool { return matchesAnyError(err, targets) }
	switch {
	case errors.As(err, &f):
		return f
	case errors.As(err, &denied):
		return toPermissionDeniedError(denied)
	case errors.As(err, &quota):
		return toQuotaExceededError(quota)
	case errors.As(err, &txn):
		return classifyTransactionError(txn)
	case errors.As(err, new(*partition.RemoteError)):
		// Clients retry this reason, and never skip the records.
		return reason.Errorf(reason.ReplicaFailed, "%v", err)
	case errors.As(err, &led):
		return NotLeader(led.Leader, led.Term, m)
	case outcome.IsUnknown(err), is(actors.ErrOutcomeUnknown):
		return reason.Errorf(reason.OutcomeUnknown, "%v", err)
	case is(actors.ErrOverloaded, actors.ErrDiskStalled, partition.ErrTooManyProducers,
		partition.ErrProducerMemoryFull):
		return reason.Errorf(reason.Overloaded, "%v", err)
	case is(actors.ErrPayloadTooLarge, recordbatch.ErrBatchTooLarge):
		return reason.Errorf(reason.BatchTooLarge, "%v", err)
	case is(recordbatch.ErrRecordTooLarge):
		return reason.Errorf(reason.RecordTooLarge, "%v", err)
	case is(recordbatch.ErrCorrupt):
		return reason.Errorf(reason.CorruptBatch, "%v", err)
	case is(recordbatch.ErrMalformed, recordbatch.ErrCompressed):
		return reason.Errorf(reason.InvalidBatch, "%v", err)
	case errors.As(err, &full):
		return reason.Errorf(reason.DiskFull, "%v", err)
	case is(dispatch.ErrNotHosted):
		return reason.Errorf(reason.NotLeader, "%v", err)
	case is(actors.ErrReadTimeout, actors.ErrVoterClocksUnknown, store.ErrNoGroup, store.ErrReplicaDeleted):
		return reason.Errorf(reason.NoLeader, "%v", err)
	case is(actors.ErrStopped, actors.ErrAckedEntriesLost, partition.ErrCorrupt, store.ErrDamaged, store.ErrNotFound):
		return reason.Errorf(reason.ReplicaFailed, "%v", err)
	case is(store.ErrClosed, store.ErrFailed):
		return reason.Errorf(reason.Stopping, "%v", err)
	case errors.As(err, &offset):
		return outOfRangeError(offset)
	case errors.As(err, &unexpected):
		f = reason.Errorf(reason.OffsetInUse, "%v", unexpected)
		f.Metadata = map[string]string{"high_watermark": strconv.FormatInt(int64(unexpected.HighWatermark), 10)}
		return f
	case is(partition.ErrOffsetInUse):
		return reason.Errorf(reason.OffsetInUse, "cannot append the batch with keep_offsets: "+
			"its base offset is below the partition's high watermark. Check whether the batch is already stored, "+
			"or another client is appending to the partition")
	case errors.As(err, &badMeta):
		return reason.InvalidField(badMeta.Field, "%s", badMeta.Reason)
	case errors.As(err, &limit):
		return reason.InvalidField(limit.Resource, "the request would exceed the cluster-wide limit on %s, which is %d",
			limit.Resource, limit.Max)
	case is(metadata.ErrUnknownTopic, metadata.ErrUnknownDeletedTopic):
		return reason.Errorf(reason.UnknownTopic, "%v", err)
	case is(metadata.ErrTopicExists):
		return reason.Errorf(reason.TopicExists, "%v", err)
	case is(metadata.ErrNotEnoughNodes):
		return reason.Errorf(reason.NotEnoughNodes, "%v", err)
	case is(metadata.ErrDataDirChanged):
		return reason.Errorf(reason.StoreChanged, "%v", err)
	case is(metadata.ErrDataDirOutdated):
		return reason.Errorf(reason.StaleNodeStart, "%v", err)
	case is(metadata.ErrDataDirCopied):
		return reason.Errorf(reason.StoreCopied, "%v", err)
	case is(actors.ErrNoEligibleNewLeader, actors.ErrTransferInProgress):
		return reason.Errorf(reason.NoSuccessor, "%v", err)
	default:
		return classifyMetadataError(err)
	}
}

// TableSource provides a node's current routing table, which includes its metadata.
type TableSource interface {
	Table() *dispatch.Table
}

// ClientError calls [ClassifyError] with the node's current metadata. It returns nil if err is
// nil.
func ClientError(core TableSource, err error) error {
	if err == nil {
		return nil
	}
	return ClassifyError(err, core.Table().Meta)
}

// metadataErrorReasons maps the metadata state machine's errors about nodes, Raft groups, users and
// queues to client error reasons.
var metadataErrorReasons = []struct {
	err    error
	reason reason.Reason
}{
	{metadata.ErrUnknownNode, reason.UnknownNode},
	{metadata.ErrNodeRemoved, reason.NodeRemoved},
	{metadata.ErrNodeDraining, reason.NodeDraining},
	{metadata.ErrNodeInUse, reason.NodeInUse},
	{metadata.ErrMoveInProgress, reason.MoveInProgress},
	{metadata.ErrReplicaRemovalPending, reason.RemovalPending},
	{metadata.ErrUnknownRaftGroup, reason.UnknownGroup},
	{metadata.ErrMetadataVotersUnknown, reason.NoLeader},
	{metadata.ErrBuildTooOld, reason.BuildTooOld},
	{metadata.ErrUnknownUser, reason.UnknownUser},
	{metadata.ErrUnknownShareGroup, reason.UnknownQueue},
	{metadata.ErrShareGroupExists, reason.QueueExists},
}

func classifyMetadataError(err error) *reason.Error {
	for _, m := range metadataErrorReasons {
		if errors.Is(err, m.err) {
			return reason.Errorf(m.reason, "%v", err)
		}
	}
	return &reason.Error{Message: err.Error(), Cause: err}
}

// toPermissionDeniedError converts an authorization failure to a client error. The error names the
// missing permission in its message, and also in its metadata so that programs can parse it.
func toPermissionDeniedError(d *access.DeniedError) *reason.Error {
	switch {
	case d.LoginInvalidated, d.AuthenticationRequired:
		return reason.Errorf(reason.LoginFailed, "%v", d)
	case d.ACLsMayBeStale:
		return reason.Errorf(reason.NoLeader, "%v", d)
	}

	f := reason.Errorf(reason.NotAllowed, "%v", d)
	f.Metadata = map[string]string{
		"principal": d.Principal,
		"operation": d.Operation.String(),
		"resource":  d.Resource.String(),
	}
	return f
}

// toQuotaExceededError returns a QUOTA_EXCEEDED error with the delay after which the client may
// retry.
func toQuotaExceededError(e *access.QuotaExceededError) *reason.Error {
	f := reason.Errorf(reason.QuotaExceeded, "%v", e)
	f.RetryAfter = e.RetryAfter
	return f
}

// NotLeader returns NOT_LEADER with the leader's ID and address, or NO_LEADER if leader is 0.
func NotLeader(leader raftcore.NodeID, term uint64, m *metadata.State) *reason.Error {
	if leader == 0 {
		return reason.Errorf(reason.NoLeader, "the Raft group for this request has no leader (term %d): "+
			"an election is in progress or a majority of its replicas is down", term)
	}

	f := reason.Errorf(reason.NotLeader, "this node is not the leader; the leader is node %d (term %d)", leader, term)
	f.Metadata = map[string]string{
		"leader_id": strconv.FormatUint(uint64(leader), 10),
		"term":      strconv.FormatUint(term, 10),
	}
	if n, ok := m.Node(leader); ok {
		f.Metadata["leader_addr"] = n.GetClientAddr()
	}
	return f
}

func outOfRangeError(e *partition.OutOfRangeError) *reason.Error {
	f := reason.Errorf(reason.OffsetOutOfRange, "offset %d is out of range (log start offset %d, end offset %d)",
		e.Offset, e.LogStart, e.HighWatermark)
	f.Metadata = map[string]string{
		"start_offset":   strconv.FormatInt(int64(e.LogStart), 10),
		"high_watermark": strconv.FormatInt(int64(e.HighWatermark), 10),
	}
	return f
}

// batchRejectionReasons maps a state machine's rejections to client error reasons.
var batchRejectionReasons = map[raftcore.Verdict]reason.Reason{
	raftcore.SequenceGap:     reason.SequenceGap,
	raftcore.UnknownProducer: reason.UnknownProducer,
	raftcore.Fenced:          reason.ProducerFenced,
	raftcore.TooLarge:        reason.BatchTooLarge,
	raftcore.Invalid:         reason.InvalidBatch,
}

// RejectedProposal returns the client error for a proposal that the state machine rejected.
func RejectedProposal(o raftcore.Outcome) error {
	if err, ok := o.Value.(error); ok && o.Verdict == raftcore.Refused {
		return err
	}
	if r, ok := batchRejectionReasons[o.Verdict]; ok {
		return reason.Errorf(r, "the partition rejected the batch: %v", o.Verdict)
	}
	return reason.Errorf(reason.InvalidArgument, "request rejected: %v", o.Verdict)
}
