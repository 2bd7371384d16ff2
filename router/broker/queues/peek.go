package queues

import (
	"context"
	"sync"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

const (
	// remotePeeksMax limits the peeks that wait at other nodes, because they share a connection
	// with forwarded appends. Further queues are polled when a waiting call starts a round.
	remotePeeksMax  = 256
	peekIntervalMin = 100 * time.Millisecond
	// offerWaitMax keeps a call that waits for its quota or for memory from delaying other calls.
	offerWaitMax = 10 * time.Millisecond
	// peekerPause is the time that a woken client gets to take a record, before the next one is woken.
	peekerPause = 2 * time.Millisecond
)

// peekers connects a queue's waiting Receive calls with one peek loop per node. Peeks are shared
// and are not canceled, because a node closes the connections of a host that cancels many calls.
type peekers struct {
	offers chan offer

	mu        sync.Mutex
	waiters   int
	isRunning map[raftcore.NodeID]bool
}

// offer wakes one waiting call, which closes done after it has asked the node for records.
type offer struct {
	node raftcore.NodeID
	done chan struct{}
}

func (o offer) await() {
	select {
	case <-o.done:
	case <-time.After(offerWaitMax):
	}
}

// awaitOffer waits until one of the nodes reports an available record.
func (s *Service) awaitOffer(
	ctx context.Context, nodes []raftcore.NodeID, name string, wait time.Duration,
) (offer, bool) {
	p := &s.localQueue(name).peekers
	for _, n := range p.addWaiter(nodes) {
		go s.runPeeks(context.WithoutCancel(ctx), p, name, n)
	}
	defer p.removeWaiter()

	select {
	case o := <-p.offers:
		return o, true
	case <-time.After(wait):
	case <-ctx.Done():
	case <-s.deps.CallTracker.DrainStartedCtx.Done():
	}
	return offer{}, false
}

// addWaiter returns the nodes for which the caller must start a loop.
func (p *peekers) addWaiter(nodes []raftcore.NodeID) (missing []raftcore.NodeID) {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.waiters++
	for _, n := range nodes {
		if !p.isRunning[n] {
			p.isRunning[n] = true
			missing = append(missing, n)
		}
	}
	return missing
}

func (p *peekers) removeWaiter() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.waiters--
}

// keepRunning reports whether the loop of node n continues, and unregisters it if not.
func (p *peekers) keepRunning(n raftcore.NodeID, canContinue bool) bool {
	p.mu.Lock()
	defer p.mu.Unlock()

	p.isRunning[n] = canContinue && p.waiters > 0
	return p.isRunning[n]
}

// runPeeks makes offers for node n while calls wait. It uses the identity of the call that started
// it. After an error or a poll, the next round of a waiting call starts a new loop.
func (s *Service) runPeeks(ctx context.Context, p *peekers, name string, n raftcore.NodeID) {
	calls := s.deps.CallTracker
	if calls.BeginCall() != nil {
		return // the node is stopping
	}
	defer calls.EndCall()

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(calls.DrainStartedCtx, cancel)()

	for isRunning := true; isRunning; {
		pause := time.After(peekIntervalMin)
		isAvailable, canContinue := s.peek(ctx, name, n)

		var offers chan<- offer
		if isAvailable {
			offers = p.offers
			pause = time.After(peekIntervalMin)
		}

		o := offer{n, make(chan struct{})}
		select {
		case offers <- o:
			o.await()
		case <-pause:
		case <-ctx.Done():
		}

		isRunning = p.keepRunning(n, canContinue && ctx.Err() == nil && !s.mayBeDown(n))
	}
}

// peek drops errors, because the first round of a client's next call meets them too.
func (s *Service) peek(ctx context.Context, name string, n raftcore.NodeID) (isAvailable, canContinue bool) {
	group, err := findQueue(s.deps.Backend.Table(), name)
	if err != nil {
		return false, false
	}

	req := &multiraftv1.ReceiveRequest{Group: name, LocalOnly: true, Peek: true}
	req.WaitMs = uint32(peekWaitMax.Milliseconds())
	if n != s.deps.Backend.Node() {
		if s.remotePeeks.Add(1) > remotePeeksMax {
			req.WaitMs = 0
		}
		defer s.remotePeeks.Add(-1)
	}

	resp, err := s.receiveFrom(ctx, n, group, req)
	return resp.GetAvailable(), err == nil && (req.GetWaitMs() > 0 || resp.GetAvailable())
}
