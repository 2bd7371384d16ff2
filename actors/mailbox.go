package actors

import (
	"cmp"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"
)

// mailboxDrained is delivered to an actor when its mailbox is empty, or after iterationMax
// messages. The actor then flushes the work that those messages queued.
type mailboxDrained struct{}

// iterationMessagesMax is the default limit on the messages handled before a flush. A limit is
// needed because the mailbox never becomes empty under sustained load.
const iterationMessagesMax = 1024

// drainMailbox is a protoactor Mailbox that lets an actor batch its work: it delivers
// mailboxDrained after each run of messages. It is unbounded, because the router limits bytes in
// front of it and a storage response must never be rejected.
//
// The queue is double-buffered. Senders append to userQueue under mu. The single consumer swaps
// userQueue with cur when cur is exhausted, so it locks once per batch. Order is FIFO per sender,
// and system messages go first.
type drainMailbox struct {
	mu          sync.Mutex
	userQueue   []any
	systemQueue []any
	waiting     atomic.Int64 // undelivered messages in userQueue and cur
	systemCount atomic.Int64
	running     atomic.Bool // set when process is scheduled, so that at most one runs

	// Only the consumer uses these fields.
	cur       []any
	pos       int
	handled   int // messages since the last mailboxDrained
	suspended atomic.Bool
	stopped   atomic.Bool // the actor has stopped; later requests fail with ErrStopped

	iterationMax int       // maximum messages between two mailboxDrained
	onPost       func(any) // if set, sees each user message before it is queued
	task         func()    // the process method, bound once to avoid allocations
	invoker      actor.MessageInvoker
	dispatcher   actor.Dispatcher
}

// newDrainMailbox returns an empty mailbox. An iterationMax of 0 selects the default.
func newDrainMailbox(iterationMax int) *drainMailbox {
	return &drainMailbox{iterationMax: cmp.Or(iterationMax, iterationMessagesMax)}
}

// RegisterHandlers implements actor.Mailbox.
func (b *drainMailbox) RegisterHandlers(i actor.MessageInvoker, d actor.Dispatcher) {
	b.invoker, b.dispatcher, b.task = i, d, b.process
}

// Start implements actor.Mailbox.
func (b *drainMailbox) Start() {}

// UserMessageCount implements actor.Mailbox.
func (b *drainMailbox) UserMessageCount() int { return int(b.waiting.Load()) }

// PostUserMessage implements actor.Mailbox.
func (b *drainMailbox) PostUserMessage(m any) {
	if b.stopped.Load() {
		End(m, ErrStopped)
		return
	}
	if b.onPost != nil {
		b.onPost(m)
	}
	b.mu.Lock()
	b.userQueue = append(b.userQueue, m)
	b.mu.Unlock()
	b.waiting.Add(1)
	b.schedule()
}

// PostSystemMessage implements actor.Mailbox.
func (b *drainMailbox) PostSystemMessage(m any) {
	b.mu.Lock()
	b.systemQueue = append(b.systemQueue, m)
	b.mu.Unlock()
	b.systemCount.Add(1)
	b.schedule()
}

func (b *drainMailbox) schedule() {
	if b.running.CompareAndSwap(false, true) {
		b.dispatcher.Schedule(b.task)
	}
}

// process runs the actor until the mailbox is empty. It checks again after clearing running,
// because a message posted just before that did not schedule a run.
func (b *drainMailbox) process() {
	for {
		b.run()
		b.running.Store(false)
		more := b.systemCount.Load() > 0 || (b.stopped.Load() || !b.suspended.Load()) && b.waiting.Load() > 0
		if !more || !b.running.CompareAndSwap(false, true) {
			return
		}
	}
}

func (b *drainMailbox) run() {
	var msg any
	defer func() {
		if reason := recover(); reason != nil {
			b.invoker.EscalateFailure(reason, msg)
		}
	}()
	for i := 0; ; i++ {
		if i > b.dispatcher.Throughput() {
			i = 0
			runtime.Gosched()
		}
		if msg = b.popSystem(); msg != nil {
			b.handleSystem(msg)
			continue
		}
		if b.stopped.Load() { // covers messages whose sender checked stopped just before it was set
			b.failQueued()
			return
		}
		if b.suspended.Load() {
			return
		}
		if msg = b.next(); msg == nil {
			return
		}
		b.invoker.InvokeUserMessage(msg)
	}
}

func (b *drainMailbox) handleSystem(msg any) {
	switch msg.(type) {
	case *actor.SuspendMailbox:
		b.suspended.Store(true)
	case *actor.ResumeMailbox:
		b.suspended.Store(false)
	case *actor.Stop:
		b.invoker.InvokeSystemMessage(msg)
		b.stopped.Store(true)
		b.failQueued()
	default:
		b.invoker.InvokeSystemMessage(msg)
	}
}

// next returns the next queued message, or mailboxDrained at the end of a batch, or nil if there is
// nothing to do.
func (b *drainMailbox) next() any {
	if b.handled < b.iterationMax {
		if m := b.popUser(); m != nil {
			b.handled++
			return m
		}
	}
	if b.handled == 0 {
		return nil
	}
	b.handled = 0
	return mailboxDrained{}
}

// failQueued fails the requests left in a stopped actor's queue. protoactor would drop them
// silently.
func (b *drainMailbox) failQueued() {
	for m := b.popUser(); m != nil; m = b.popUser() {
		End(m, ErrStopped)
	}
}

func (b *drainMailbox) popSystem() any {
	if b.systemCount.Load() == 0 {
		return nil
	}
	b.mu.Lock()
	m := b.systemQueue[0]
	b.systemQueue[0] = nil
	b.systemQueue = b.systemQueue[1:]
	b.mu.Unlock()
	b.systemCount.Add(-1)
	return m
}

func (b *drainMailbox) popUser() any {
	if b.pos == len(b.cur) {
		if b.waiting.Load() == 0 {
			return nil
		}
		b.swap()
	}
	if b.pos == len(b.cur) {
		return nil
	}
	m := b.cur[b.pos]
	b.cur[b.pos] = nil
	b.pos++
	b.waiting.Add(-1)
	return m
}

func (b *drainMailbox) swap() {
	b.mu.Lock()
	b.cur, b.userQueue = b.userQueue, b.cur[:0]
	b.mu.Unlock()
	b.pos = 0
}
