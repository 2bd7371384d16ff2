package flow

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// These constants limit the appends in flight. Config can override the byte limits. Actor mailboxes
// are unbounded, so nothing else slows down a client that sends without waiting for responses. A
// forwarded append counts on both nodes.
const (
	partitionInFlightBytesDefault = 64 << 20
	partitionInFlightAppendsMax   = 65_536
	nodeInFlightBytesDefault      = 256 << 20
	nodeInFlightAppendsMax        = 1 << 20
	// A large append has a limit of its own, and counts only this much against the others. Appends to
	// other partitions would otherwise wait for its commit.
	largeAppendChargeBytes = 1 << 20
)

// Admission tracks and limits the appends in flight on a node.
type Admission struct {
	inFlightGauge
	nodeInFlightBytesMax, partitionInFlightBytesMax int64
	largeInFlightBytes                              atomic.Int64
	largeInFlightBytesMax                           int64
	backpressureQueue                               diskBackpressureQueue
	quotaThrottledBytes                             atomic.Int64 // bytes of appends that wait for their user's quota
	bytesAwaitingCoordinator                        atomic.Int64 // bytes of appends in stageAwaitingCoordinator
	dispatcher                                      Dispatcher
	counters                                        *dispatch.Counters
}

// Dispatcher is the part of dispatch.Core that admission control uses.
type Dispatcher interface {
	Table() *dispatch.Table
	Dispatch(...dispatch.Routed)
	LogPace() int64
}

// Config holds the dependencies and limits of an [Admission].
type Config struct {
	Dispatcher Dispatcher
	Counters   *dispatch.Counters
	// NodeInFlightBytesMax and PartitionInFlightBytesMax limit the bytes in flight on the node and
	// for one partition. Zero selects the default.
	NodeInFlightBytesMax, PartitionInFlightBytesMax int64
	// LargeInFlightBytesMax limits the large appends in flight, except that one always fits.
	LargeInFlightBytesMax int64
	ElectionTimeout       time.Duration
}

// NewAdmission returns the admission control of a node. The caller must run
// [Admission.FailStuckProposalsLoop].
func NewAdmission(cfg Config) *Admission {
	bytesMax := cmp.Or(cfg.NodeInFlightBytesMax, nodeInFlightBytesDefault)
	return &Admission{
		nodeInFlightBytesMax:      bytesMax,
		partitionInFlightBytesMax: cmp.Or(cfg.PartitionInFlightBytesMax, partitionInFlightBytesDefault),
		largeInFlightBytesMax:     cfg.LargeInFlightBytesMax,
		backpressureQueue: diskBackpressureQueue{
			dispatcher:             cfg.Dispatcher,
			dispatchWindowDuration: cfg.ElectionTimeout / 4,
			dispatchWindowBytesMax: bytesMax / dispatchWindowLimitDivisor,
		},
		dispatcher: cfg.Dispatcher,
		counters:   cfg.Counters,
	}
}

// InFlight returns the number and total size of the proposals that are admitted and not released.
func (a *Admission) InFlight() (proposals, bytes int64) {
	return a.proposals.Load(), a.bytes.Load() + a.largeInFlightBytes.Load()
}

// SendToReplica sends an admitted proposal to its replica, or queues it if too many bytes are
// already waiting for the disk.
func (a *Admission) SendToReplica(p *Proposal) { a.backpressureQueue.dispatchOrEnqueue(p) }

// SendToReplicas is like SendToReplica for several proposals, which keep their order.
func (a *Admission) SendToReplicas(ps []*Proposal) { a.backpressureQueue.dispatchOrEnqueue(ps...) }

// inFlightGauge counts admitted proposals and their bytes. Both counts are zero when nothing is in
// flight, and releasing more than was acquired panics.
type inFlightGauge struct{ bytes, proposals atomic.Int64 }

// tryAcquire adds one proposal of the given size to the in-flight totals. It returns false and adds
// nothing if a total would exceed its limit.
func (g *inFlightGauge) tryAcquire(bytes, bytesMax, proposalsMax int64) bool {
	if g.bytes.Add(bytes) > bytesMax {
		g.bytes.Add(-bytes)
		return false
	}

	if g.proposals.Add(1) > proposalsMax {
		g.bytes.Add(-bytes)
		g.proposals.Add(-1)
		return false
	}
	return true
}

func (g *inFlightGauge) release(bytes int64) {
	if g.bytes.Add(-bytes) < 0 || g.proposals.Add(-1) < 0 {
		panic("internal error: the count of in-flight requests or bytes is negative")
	}
}

// replicaProposalList tracks the proposals in flight to one replica. It keeps them in a linked
// list, so that Admission.FailStuckProposals can fail them if the replica never responds.
type replicaProposalList struct {
	inFlightGauge
	mu       sync.Mutex
	listHead *Proposal
}

// replicaProposalListOf returns the in-flight proposal tracker of a local replica, creating it on
// first use.
func replicaProposalListOf(h *dispatch.ReplicaHandle) *replicaProposalList {
	if l, ok := h.Admission.Load().(*replicaProposalList); ok {
		return l
	}
	h.Admission.CompareAndSwap(nil, new(replicaProposalList))
	return h.Admission.Load().(*replicaProposalList)
}

// ReplicaIsIdle reports whether a replica has no proposals in flight.
func ReplicaIsIdle(h *dispatch.ReplicaHandle) bool {
	l := replicaProposalListOf(h)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.proposals.Load() == 0 && l.bytes.Load() == 0 && l.listHead == nil
}

func (l *replicaProposalList) add(p *Proposal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p.next = l.listHead
	if p.next != nil {
		p.next.prev = p
	}
	l.listHead = p
}

func (l *replicaProposalList) remove(p *Proposal) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if p.next != nil {
		p.next.prev = p.prev
	}

	if p.prev != nil {
		p.prev.next = p.next
	} else {
		l.listHead = p.next
	}

	p.prev = nil
	p.next = nil
}

// admittedBefore returns the proposals that were admitted before t, newest first.
func (l *replicaProposalList) admittedBefore(t time.Time) []*Proposal {
	l.mu.Lock()
	defer l.mu.Unlock()

	var old []*Proposal
	for p := l.listHead; p != nil; p = p.next {
		if p.admittedAt.Before(t) {
			old = append(old, p)
		}
	}
	return old
}

// Proposal tracks a Raft proposal from admission to completion. If it times out, the caller gets an
// error immediately, but the proposal counts against the in-flight limits until the replica
// releases its memory.
type Proposal struct {
	Msg            actors.Propose
	ResultReceiver ResultReceiver
	Replica        *dispatch.ReplicaHandle // nil if the append is forwarded to another node
	NodeAdmission  *Admission
	Bytes          int64
	largeBytes     int64 // the real size of a large append, once Admit has replaced Bytes
	admittedAt     time.Time
	// QuotaDelay is how long the user's quota delays the append, counted from admittedAt.
	QuotaDelay time.Duration

	resultDelivered  atomic.Bool
	payloadReleased  atomic.Bool
	lifecycleStage   atomic.Int32
	replicaProposals *replicaProposalList // in-flight proposals of the same replica
	// Links in the replica's list of proposals, guarded by replicaProposals.mu.
	prev, next *Proposal
}

// These are the stages in the life of a proposal. Only appends that pass through the
// diskBackpressureQueue enter stageDispatched. Metadata commands and forwarded appends skip that
// stage.
const (
	stageAdmitted int32 = iota
	stageDispatched
	// stageAwaitingCoordinator is the stage of an append that waits for its transaction
	// coordinator. Afterward, the append returns to stageDispatched.
	stageAwaitingCoordinator
	stageReleased
)

// coordinatorWaitBytesDivisor divides the node's limit on in-flight bytes, to give the limit for
// appends that wait for a transaction coordinator. An unavailable coordinator thus cannot use up
// the capacity that other appends need.
const coordinatorWaitBytesDivisor = 4

// ResultReceiver receives the result of a proposal exactly once. Its OnResult method must not
// block.
type ResultReceiver interface{ OnResult(actors.ProposeResult) }

// Admit reserves in-flight capacity for p, or returns an error that names the exceeded limit. The
// capacity stays reserved until OnProposalResult or Release is called.
func (p *Proposal) Admit(now time.Time) error {
	if p.Bytes <= raftcore.OrdinaryEntryBytesMax {
		return p.admitBytes(now)
	}

	a, bytes := p.NodeAdmission, p.Bytes
	if others := a.largeInFlightBytes.Add(bytes) - bytes; others > 0 && others+bytes > a.largeInFlightBytesMax {
		a.largeInFlightBytes.Add(-bytes)
		return reason.Errorf(reason.Overloaded,
			"the node is overloaded: large batches totaling %d bytes are in flight; retry later", others)
	}

	p.Bytes, p.largeBytes = largeAppendChargeBytes, bytes
	err := p.admitBytes(now)
	if err != nil {
		a.largeInFlightBytes.Add(-bytes)
		p.Bytes, p.largeBytes = bytes, 0
	}
	return err
}

func (p *Proposal) admitBytes(now time.Time) error {
	if !p.NodeAdmission.tryAcquire(p.Bytes, p.NodeAdmission.nodeInFlightBytesMax, nodeInFlightAppendsMax) {
		return reason.Errorf(reason.Overloaded,
			"the node is overloaded: %d appends totaling %d bytes are in flight; retry later",
			p.NodeAdmission.proposals.Load(), p.NodeAdmission.bytes.Load())
	}

	p.admittedAt = now
	if p.Replica == nil {
		return nil
	}

	l := replicaProposalListOf(p.Replica)
	if !l.tryAcquire(p.Bytes, p.NodeAdmission.partitionInFlightBytesMax, partitionInFlightAppendsMax) {
		p.NodeAdmission.release(p.Bytes)
		return reason.Errorf(reason.Overloaded,
			"the partition is overloaded: %d appends totaling %d bytes are in flight; retry later",
			l.proposals.Load(), l.bytes.Load())
	}

	p.replicaProposals = l
	l.add(p)
	return nil
}

// OnProposalResult implements actors.ProposeReply.
func (p *Proposal) OnProposalResult(res actors.ProposeResult) {
	p.Msg.Payload = nil // the replica has copied or rejected the payload
	p.Msg.Command.Body = nil
	p.payloadReleased.Store(true)
	p.Release()
	p.deliverResult(res)
}

// PayloadReleased reports whether the payload will no longer be read. It is false for a proposal
// that was failed because its replica did not respond.
func (p *Proposal) PayloadReleased() bool { return p.payloadReleased.Load() }

var _ actors.CoordinatorWaitObserver = (*Proposal)(nil)

// BeginCoordinatorWait implements actors.CoordinatorWaitObserver. It is called when an append
// starts to wait for its transaction coordinator. The append then stops counting toward the limit
// on bytes sent to replicas, so that it does not delay the appends to other partitions.
func (p *Proposal) BeginCoordinatorWait() error {
	a := p.NodeAdmission
	waiting := a.bytesAwaitingCoordinator.Add(p.Bytes)
	if waiting > max(p.Bytes, a.nodeInFlightBytesMax/coordinatorWaitBytesDivisor) {
		a.bytesAwaitingCoordinator.Add(-p.Bytes)
		return reason.Errorf(reason.Overloaded, "the node is overloaded: "+
			"appends totaling %d bytes are waiting for their transaction coordinators; retry later", waiting-p.Bytes)
	}

	if p.lifecycleStage.CompareAndSwap(stageDispatched, stageAwaitingCoordinator) {
		a.backpressureQueue.onProposalReleased(p)
	} else { // the proposal has already been released
		a.bytesAwaitingCoordinator.Add(-p.Bytes)
	}
	return nil
}

// EndCoordinatorWait implements actors.CoordinatorWaitObserver. It is called when an append stops
// waiting for its transaction coordinator. The append then counts again toward the limit on bytes
// sent to replicas, even if that exceeds the limit.
func (p *Proposal) EndCoordinatorWait() {
	q := &p.NodeAdmission.backpressureQueue
	q.dispatchedBytes.Add(p.Bytes)
	if p.lifecycleStage.CompareAndSwap(stageAwaitingCoordinator, stageDispatched) {
		p.NodeAdmission.bytesAwaitingCoordinator.Add(-p.Bytes)
	} else { // the proposal has already been released
		q.onProposalReleased(p)
	}
}

func (p *Proposal) deliverResult(res actors.ProposeResult) {
	if p.resultDelivered.CompareAndSwap(false, true) {
		p.ResultReceiver.OnResult(res)
	}
}

// Release frees the in-flight capacity that the proposal reserved. Only the first call has an
// effect.
func (p *Proposal) Release() {
	stage := p.lifecycleStage.Swap(stageReleased)
	if stage == stageReleased {
		return
	}
	if p.replicaProposals != nil {
		p.replicaProposals.remove(p)
		p.replicaProposals.release(p.Bytes)
	}

	if p.largeBytes > 0 {
		p.NodeAdmission.largeInFlightBytes.Add(-p.largeBytes)
	}

	p.NodeAdmission.release(p.Bytes)
	switch stage {
	case stageDispatched:
		p.NodeAdmission.backpressureQueue.onProposalReleased(p)
	case stageAwaitingCoordinator:
		p.NodeAdmission.bytesAwaitingCoordinator.Add(-p.Bytes)
	}
}

// ResultChan is a [ResultReceiver] that passes the result to a waiting call. It needs a buffer of
// one.
type ResultChan chan actors.ProposeResult

func (a ResultChan) OnResult(res actors.ProposeResult) { a <- res }
