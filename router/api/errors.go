package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// errorDomain is the ErrorInfo domain of multiraftd.
const errorDomain = "multiraft"

// reasons is the one table of codes. retry is the pause that RetryInfo asks for; 0 = sending the request again
// unchanged does not help.
var reasons = [reason.Count]struct {
	code  codes.Code
	retry time.Duration
}{
	reason.Plain:            {codes.Unknown, 0},
	reason.NotLeader:        {codes.Unavailable, 10 * time.Millisecond},
	reason.NoLeader:         {codes.Unavailable, 50 * time.Millisecond},
	reason.Stopping:         {codes.Unavailable, 100 * time.Millisecond},
	reason.ReplicaFailed:    {codes.Unavailable, 100 * time.Millisecond},
	reason.OutcomeUnknown:   {codes.Aborted, 0},
	reason.Overloaded:       {codes.ResourceExhausted, 50 * time.Millisecond},
	reason.DiskFull:         {codes.ResourceExhausted, time.Second},
	reason.SequenceGap:      {codes.FailedPrecondition, 0},
	reason.UnknownProducer:  {codes.FailedPrecondition, 0},
	reason.ProducerFenced:   {codes.FailedPrecondition, 0},
	reason.RecordTooLarge:   {codes.InvalidArgument, 0},
	reason.BatchTooLarge:    {codes.InvalidArgument, 0},
	reason.InvalidBatch:     {codes.InvalidArgument, 0},
	reason.CorruptBatch:     {codes.DataLoss, 0},
	reason.UnknownTopic:     {codes.NotFound, 0},
	reason.UnknownPartition: {codes.NotFound, 0},
	reason.UnknownGroup:     {codes.NotFound, 0},
	reason.OffsetOutOfRange: {codes.OutOfRange, 0},
	reason.TopicExists:      {codes.AlreadyExists, 0},
	reason.NotEnoughNodes:   {codes.FailedPrecondition, 0},
	reason.InvalidArgument:  {codes.InvalidArgument, 0},
	reason.StoreChanged:     {codes.FailedPrecondition, 0},
	reason.StaleStart:       {codes.FailedPrecondition, 0},
	reason.StoreCopied:      {codes.FailedPrecondition, 0},
	reason.UnknownNode:      {codes.NotFound, 0},
	reason.NodeRemoved:      {codes.FailedPrecondition, 0},
	reason.NodeDraining:     {codes.FailedPrecondition, 0},
	reason.NodeInUse:        {codes.FailedPrecondition, 0},
	reason.MoveUnderWay:     {codes.FailedPrecondition, 0},
	reason.RemovalPending:   {codes.Unavailable, 200 * time.Millisecond},
	reason.NoSuccessor:      {codes.FailedPrecondition, 0},
	reason.WrongCluster:     {codes.FailedPrecondition, 0},
	// Not final: builds of version 2 would tell their owner to remove the node.
	reason.OldBuild:          {codes.Unavailable, time.Second},
	reason.UpgradeIncomplete: {codes.FailedPrecondition, 0},

	reason.UnknownConsumerGroup: {codes.NotFound, 0},
	reason.ConsumerGroupInUse:   {codes.FailedPrecondition, 0},
	reason.ConsumerReplaced:     {codes.FailedPrecondition, 0},

	reason.LoginFailed:  {codes.Unauthenticated, 0},
	reason.NotAllowed:   {codes.PermissionDenied, 0},
	reason.UserExists:   {codes.AlreadyExists, 0},
	reason.UnknownUser:  {codes.NotFound, 0},
	reason.NodeUnproven: {codes.FailedPrecondition, 0},

	reason.QuotaExceeded: {codes.ResourceExhausted, time.Second},
}

// failure is an error as a client sees it.
type failure struct {
	reason   reason.Reason
	code     codes.Code // of a plain one
	message  string
	field    string // of an INVALID_ARGUMENT
	metadata map[string]string
	retry    time.Duration // that RetryInfo asks for; 0 = the reason's
}

func fail(r reason.Reason, format string, args ...any) *failure {
	return &failure{reason: r, code: reasons[r].code, message: fmt.Sprintf(format, args...)}
}

func badField(field, format string, args ...any) *failure {
	f := fail(reason.InvalidArgument, field+": "+format, args...)
	f.field = field
	return f
}

func (f *failure) Error() string { return f.message }

func (f *failure) pause() time.Duration { return cmp.Or(f.retry, reasons[f.reason].retry) }

// GRPCStatus makes a failure the status of the call that returns it.
func (f *failure) GRPCStatus() *status.Status {
	st := status.New(f.code, f.message)
	if f.reason == reason.Plain {
		return st
	}
	details := []protoadapt.MessageV1{&errdetails.ErrorInfo{Reason: f.reason.Name(), Domain: errorDomain, Metadata: f.metadata}}
	if d := f.pause(); d > 0 {
		details = append(details, &errdetails.RetryInfo{RetryDelay: durationpb.New(d)})
	}
	if f.field != "" {
		details = append(details, &errdetails.BadRequest{FieldViolations: []*errdetails.BadRequest_FieldViolation{{Field: f.field, Description: f.message}}})
	}
	full, err := st.WithDetails(details...)
	if err != nil { // only for messages that cannot be marshalled, such as invalid UTF-8 in metadata
		return st
	}
	return full
}

// item is the failure as the answer to one item of an Append stream.
func (f *failure) item() *multiraftv1.AppendError {
	return &multiraftv1.AppendError{Code: int32(f.code), Reason: f.reason.Name(), Message: f.message, Metadata: f.metadata,
		RetryAfterMs: uint32(f.pause().Milliseconds())}
}

// fromItem is the way back, for AppendErrors of another node.
func fromItem(e *multiraftv1.AppendError) *failure {
	return &failure{reason: reason.Named(e.GetReason()), code: codes.Code(e.GetCode()), message: e.GetMessage(), metadata: e.GetMetadata()}
}

// fromStatus is what another node answered. A plain failure did not come from its services, but from the
// connection or from the caller's own end.
func fromStatus(err error) *failure {
	var f *failure
	if errors.As(err, &f) {
		return f
	}
	st := status.Convert(err)
	if errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		st = status.FromContextError(err)
	}
	f = &failure{code: st.Code(), message: st.Message()}
	for _, d := range st.Details() {
		switch d := d.(type) {
		case *errdetails.ErrorInfo:
			if d.GetDomain() == errorDomain {
				f.reason, f.metadata = reason.Named(d.GetReason()), maps.Clone(d.GetMetadata())
			}
		case *errdetails.BadRequest:
			if v := d.GetFieldViolations(); len(v) > 0 {
				f.field = v[0].GetField()
			}
		}
	}
	return f
}

// explain is the one switch from errors to what a client sees.
func explain(err error, m *metadata.State) *failure {
	var f *failure
	var led *actors.NotLeaderError
	var badMeta *metadata.InvalidError
	var limit *metadata.LimitError
	var offset *partition.OutOfRangeError
	var full *dispatch.DiskFullError
	var denied *access.Denied
	var quota *access.OverQuota
	is := func(targets ...error) bool {
		return slices.ContainsFunc(targets, func(t error) bool { return errors.Is(err, t) })
	}
	switch {
	case errors.As(err, &f):
		return f
	case errors.As(err, &denied):
		return notAllowed(denied)
	case errors.As(err, &quota):
		return overQuota(quota)
	case errors.As(err, &led):
		return leaderElsewhere(led.Leader, led.Term, m)
	case is(actors.ErrOutcomeUnknown):
		return fail(reason.OutcomeUnknown, "%v", err)
	case is(actors.ErrOverloaded, actors.ErrDiskStalled, partition.ErrTooManyProducers):
		return fail(reason.Overloaded, "%v", err)
	case is(actors.ErrTooLarge, recordbatch.ErrBatchTooLarge):
		return fail(reason.BatchTooLarge, "%v", err)
	case is(recordbatch.ErrRecordTooLarge):
		return fail(reason.RecordTooLarge, "%v", err)
	case is(recordbatch.ErrCorrupt):
		return fail(reason.CorruptBatch, "%v", err)
	case is(recordbatch.ErrMalformed, recordbatch.ErrCompressed):
		return fail(reason.InvalidBatch, "%v", err)
	case errors.As(err, &full):
		return fail(reason.DiskFull, "%v", err)
	case is(dispatch.ErrNotHosted):
		return fail(reason.NotLeader, "%v", err)
	case is(actors.ErrReadTimeout, actors.ErrNoTime, store.ErrNoGroup, store.ErrTombstone):
		return fail(reason.NoLeader, "%v", err)
	case is(actors.ErrStopped, actors.ErrQuarantined, partition.ErrCorrupt, store.ErrDamaged, store.ErrNotFound):
		return fail(reason.ReplicaFailed, "%v", err)
	case is(store.ErrClosed, store.ErrFailed):
		return fail(reason.Stopping, "%v", err)
	case errors.As(err, &offset):
		return outOfRange(offset)
	case errors.As(err, &badMeta):
		return badField(badMeta.Field, "%s", badMeta.Reason)
	case errors.As(err, &limit):
		return badField(limit.What, "the request would exceed the cluster-wide limit on %s, which is %d", limit.What, limit.Max)
	case is(metadata.ErrUnknownTopic, metadata.ErrNotDeleted):
		return fail(reason.UnknownTopic, "%v", err)
	case is(metadata.ErrTopicExists):
		return fail(reason.TopicExists, "%v", err)
	case is(metadata.ErrNotEnoughNodes):
		return fail(reason.NotEnoughNodes, "%v", err)
	case is(metadata.ErrStoreChanged):
		return fail(reason.StoreChanged, "%v", err)
	case is(metadata.ErrStaleStart):
		return fail(reason.StaleStart, "%v", err)
	case is(metadata.ErrStoreCopied):
		return fail(reason.StoreCopied, "%v", err)
	case is(actors.ErrNoSuccessor, actors.ErrTransferTimeout, actors.ErrTransferUnderWay):
		return fail(reason.NoSuccessor, "%v", err)
	default:
		return membershipFailure(err)
	}
}

// membershipReasons says what the metadata machine's refusals to change nodes and groups are called outside.
var membershipReasons = []struct {
	err    error
	reason reason.Reason
}{
	{metadata.ErrUnknownNode, reason.UnknownNode}, {metadata.ErrNodeRemoved, reason.NodeRemoved}, {metadata.ErrNodeDraining, reason.NodeDraining},
	{metadata.ErrNodeInUse, reason.NodeInUse}, {metadata.ErrTargetOpen, reason.MoveUnderWay}, {metadata.ErrRemovalPending, reason.RemovalPending},
	{metadata.ErrUnknownGroup, reason.UnknownGroup}, {metadata.ErrVotersUnknown, reason.NoLeader},
	{metadata.ErrOldBuild, reason.OldBuild}, {metadata.ErrUnknownUser, reason.UnknownUser},
}

func membershipFailure(err error) *failure {
	for _, m := range membershipReasons {
		if errors.Is(err, m.err) {
			return fail(m.reason, "%v", err)
		}
	}
	return fromStatus(err)
}

// notAllowed names what is missing, for people and for programs.
func notAllowed(d *access.Denied) *failure {
	switch {
	case d.Ended:
		return fail(reason.LoginFailed, "%v", d)
	case d.Unsure:
		return fail(reason.NoLeader, "%v", d)
	}
	f := fail(reason.NotAllowed, "%v", d)
	f.metadata = map[string]string{"principal": d.Who, "operation": d.Operation.String(), "resource": d.On.String()}
	return f
}

// leaderElsewhere is NOT_LEADER with the way to the leader, or NO_LEADER.
func leaderElsewhere(leader raftcore.NodeID, term uint64, m *metadata.State) *failure {
	if leader == 0 {
		return fail(reason.NoLeader, "the Raft group for this request has no leader (term %d): an election is in progress or a majority of its replicas is down", term)
	}
	f := fail(reason.NotLeader, "this node is not the leader; the leader is node %d (term %d)", leader, term)
	f.metadata = map[string]string{"leader_id": strconv.FormatUint(uint64(leader), 10), "term": strconv.FormatUint(term, 10)}
	if n, ok := m.Node(leader); ok {
		f.metadata["leader_addr"] = n.GetClientAddr()
	}
	return f
}

func outOfRange(e *partition.OutOfRangeError) *failure {
	f := fail(reason.OffsetOutOfRange, "offset %d is out of range (log start offset %d, end offset %d)", e.Offset, e.LogStart, e.HighWatermark)
	f.metadata = map[string]string{
		"start_offset":   strconv.FormatInt(int64(e.LogStart), 10),
		"high_watermark": strconv.FormatInt(int64(e.HighWatermark), 10),
	}
	return f
}

// verdictReasons says what a machine's refusal is called outside.
var verdictReasons = map[raftcore.Verdict]reason.Reason{
	raftcore.SequenceGap:     reason.SequenceGap,
	raftcore.UnknownProducer: reason.UnknownProducer,
	raftcore.Fenced:          reason.ProducerFenced,
	raftcore.TooLarge:        reason.BatchTooLarge,
	raftcore.Invalid:         reason.InvalidBatch,
}

// judged turns an outcome that is neither Accepted nor Duplicate into an error.
func judged(o raftcore.Outcome) error {
	if err, ok := o.Value.(error); ok && o.Verdict == raftcore.Refused {
		return err
	}
	if r, ok := verdictReasons[o.Verdict]; ok {
		return fail(r, "the partition rejected the batch: %v", o.Verdict)
	}
	return fail(reason.InvalidArgument, "request rejected: %v", o.Verdict)
}

// IsRetriable says whether the same request may succeed later, here or at another node. It is meant for
// requests that may be repeated: an unknown outcome is retriable.
func IsRetriable(err error) bool {
	switch f := fromStatus(err); f.code {
	case codes.Unavailable, codes.Aborted, codes.DeadlineExceeded, codes.Canceled:
		return true
	case codes.ResourceExhausted:
		return f.reason == reason.Overloaded || f.reason == reason.DiskFull || f.reason == reason.QuotaExceeded
	default:
		return false
	}
}
