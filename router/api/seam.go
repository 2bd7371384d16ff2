package api

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/router/reason"
)

// seam is what stands between a protocol and the replicas: every service enters a call here, and finds the way to a leader, on this
// node or another one.
//
// A request ends in one of three ways: success, a definite error, or OUTCOME_UNKNOWN. Replicas end what they
// were given; should one be lost on the way (a replica that panicked with a full mailbox), the sweeper ends it.
type seam struct {
	cfg      ServicesConfig
	core     Backend
	admitted *admission
	held     atomic.Int64 // bytes of appends that wait for their user's quota
	reads    atomic.Int64
	readsMax int64         // readStreamsMax but in tests
	patience time.Duration // drainTimeout but in tests
	conns    *conns
	outflow  *outflow
	turns    turns
	lag      *lagWatch

	draining context.Context // ends when Close begins
	drain    context.CancelFunc
	closed   context.Context // ends when Close no longer waits
	finish   context.CancelFunc
	loops    sync.WaitGroup
	closing  sync.Once

	mu     sync.Mutex
	active int           // calls under way
	idle   chan struct{} // closed when draining and active is 0
}

func newSeam(cfg ServicesConfig) *seam {
	s := &seam{
		cfg: cfg, core: cfg.Core, admitted: newAdmission(&cfg), readsMax: readStreamsMax, patience: drainTimeout,
		conns: newConns(cfg.TLS, cfg.Proven), outflow: newOutflow(cfg.OutflowBytesMax), lag: newLagWatch(cfg.LagInterval), idle: make(chan struct{}),
	}
	s.draining, s.drain = context.WithCancel(context.Background())
	s.closed, s.finish = context.WithCancel(context.Background())
	s.loops.Go(s.sweepLoop)
	return s
}

// enter counts a call in, or refuses it. Every call that has entered exits.
func (s *seam) enter() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining.Err() != nil {
		return errStopping()
	}
	s.active++
	return nil
}

func (s *seam) exit() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active--; s.active == 0 && s.draining.Err() != nil {
		close(s.idle)
	}
}

// enterRead is enter for calls that read, of which only so many run at once.
func (s *seam) enterRead() error {
	if err := s.enter(); err != nil {
		return err
	}
	if s.reads.Add(1) > s.readsMax {
		s.exitRead()
		return fail(reason.Overloaded, "the node is overloaded: %d reads are in progress; retry later", s.readsMax)
	}
	return nil
}

func (s *seam) exitRead() {
	s.reads.Add(-1)
	s.exit()
}

// Close refuses new calls, waits for what is in flight, for a short time, and ends the rest as unknown.
// Calling it again does nothing.
func (s *seam) Close() { s.closing.Do(s.close) }

func (s *seam) close() {
	s.mu.Lock()
	s.drain()
	if s.active == 0 {
		close(s.idle)
	}
	s.mu.Unlock()
	late := time.NewTimer(s.patience)
	defer late.Stop()
	select {
	case <-s.idle:
	case <-s.cfg.Failed:
	case <-late.C:
	}
	s.finish()
	for _, l := range s.loads() {
		s.abandon(l.admittedBefore(time.Now().Add(time.Hour)), true)
	}
	s.loops.Wait()
	s.conns.close()
}

func errStopping() error { return fail(reason.Stopping, "the node is stopping") }

// bounded gives a call that names no deadline one.
func bounded(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, unaryTimeout)
}

// explain is the package's explain, with the addresses that this node knows.
func (s *seam) explain(err error) *failure { return explain(err, s.core.Table().Meta) }

// refused is explain for calls: nil stays nil.
func (s *seam) refused(err error) error {
	if err == nil {
		return nil
	}
	return s.explain(err)
}
