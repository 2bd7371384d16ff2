package request

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/audit"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// concurrentMetadataChangesMax limits the clients' metadata commands in flight. They share fsyncs, so a
// higher limit would only lengthen the queue in which the leader cannot choose between users.
const concurrentMetadataChangesMax = 32

// Proposer sends proposals and ReadIndex requests to the replicas on this node and waits for the
// results.
type Proposer struct {
	cfg         *Config
	backend     Backend
	callTracker *flow.CallTracker
	admission   *flow.Admission

	metadataChanges *flow.FairQueue
}

// Propose sends a payload to a local replica and waits for the result. If ctx ends first, the
// payload may still be committed. The payload counts against the in-flight limits until the replica
// is done with it.
func (s *Proposer) Propose(
	ctx context.Context, h *dispatch.ReplicaHandle, m actors.Propose,
) (actors.ProposeResult, error) {
	result := make(flow.ResultChan, 1)
	p := &flow.Proposal{ResultReceiver: result, Replica: h, Msg: m}
	s.Prepare(p)
	if err := s.AdmitAndSend(p, SpanFromContext(ctx)); err != nil {
		return actors.ProposeResult{}, err
	}

	res, err := s.AwaitResult(ctx, p, result)
	if err == nil && res.Outcome.Verdict == raftcore.Accepted {
		RecordEffect(ctx)
	}
	return res, err
}

// Prepare makes a proposal ready for admission. The caller must have set the payload in p.Msg.
func (s *Proposer) Prepare(p *flow.Proposal) {
	p.NodeAdmission = s.admission
	p.Bytes = int64(p.Msg.Size())
	p.Msg.Reply = p
}

// AdmitAndSend reserves in-flight capacity for a proposal and sends it to its replica. It does not
// wait for the result.
func (s *Proposer) AdmitAndSend(p *flow.Proposal, span *trace.Span) error {
	p.Msg.AdmittedAtNanos, p.Msg.MailboxSpan = s.cfg.Counters.Now(), s.StartDispatchSpan(span)
	if err := p.Admit(time.Now()); err != nil {
		return err
	}

	// Metadata commands are small and other work depends on them, so they skip the queue in which
	// appends wait for the disk.
	if p.Replica.Group == raftcore.MetadataGroup {
		s.backend.Dispatch(dispatch.Routed{Group: p.Replica.Group, Msg: &p.Msg})
	} else {
		s.admission.SendToReplica(p)
	}
	return nil
}

// AwaitResult waits for the result of a proposal that was already sent to its replica.
func (s *Proposer) AwaitResult(
	ctx context.Context, p *flow.Proposal, result flow.ResultChan,
) (actors.ProposeResult, error) {
	return awaitReply(ctx, s.callTracker, &p.Msg, result, func(res actors.ProposeResult) error { return res.Err })
}

// ProposeCommand proposes a command to the local metadata replica and returns the state machine's
// outcome.
func (s *Proposer) ProposeCommand(
	ctx context.Context, h *dispatch.ReplicaHandle, c *metav1.Command,
) (raftcore.Outcome, error) {
	if err := s.recordClusterVersionBefore(ctx, h, c); err != nil {
		return raftcore.Outcome{}, err
	}

	payload, err := proto.Marshal(c)
	if err != nil {
		return raftcore.Outcome{}, reason.InvalidField("request", "%v", err)
	}

	res, err := s.proposeWithSlot(ctx, h, actors.Propose{Payload: payload})
	if err != nil {
		return raftcore.Outcome{}, err
	}
	if v := res.Outcome.Verdict; v != raftcore.Accepted && v != raftcore.Duplicate {
		return raftcore.Outcome{}, RejectedProposal(res.Outcome)
	}

	audit.SetChangedNothing(ctx, res.Outcome.Verdict == raftcore.Duplicate || res.Outcome.Unchanged)
	return res.Outcome, nil
}

// recordClusterVersionBefore commits this node's cluster version ahead of command c, if the metadata
// does not yet have a version at which a cluster runs. That is the case in a new cluster and after
// an upgrade of old data, until the controller has run.
//
// The Raft entry of c has this node's version anyway. But the first recorded version of a new
// cluster also chooses the first topic ID and turns rebalancing on, which must not follow a client's
// change. Nothing of that affects a node's registration.
func (s *Proposer) recordClusterVersionBefore(ctx context.Context, h *dispatch.ReplicaHandle, c *metav1.Command) error {
	isRecorded := s.backend.Table().Meta.Version() >= raftcore.OldestRunningVersion
	if isRecorded || c.GetRaiseVersion() != nil || c.GetRegisterNode() != nil {
		return nil
	}

	raise := metadata.NewRaiseVersionCommand(s.backend.Version(), s.cfg.ClusterID)
	_, err := s.ProposeCommand(AsHousekeeping(ctx), h, raise)
	return err
}

// proposeWithSlot proposes a metadata command once the client has a slot. Nodes do not wait.
func (s *Proposer) proposeWithSlot(
	ctx context.Context, h *dispatch.ReplicaHandle, m actors.Propose,
) (res actors.ProposeResult, err error) {
	if caller, hasCaller := access.CallerFromContext(ctx); !hasCaller || caller.Node != 0 {
		return s.Propose(ctx, h, m)
	}

	if _, waitErr := s.metadataChanges.Run(ctx, func() { res, err = s.Propose(ctx, h, m) }); waitErr != nil {
		return res, reason.Errorf(reason.Overloaded, "too many metadata changes are in progress: %v", waitErr)
	}
	return res, err
}

// StartDispatchSpan starts the span that measures the time until a proposal reaches its replica. It
// returns nil if the parent span is nil.
func (s *Proposer) StartDispatchSpan(parent *trace.Span) *trace.Span {
	if parent == nil {
		return nil
	}
	return s.cfg.Tracer.Start(trace.SpanDispatch, parent.At())
}
