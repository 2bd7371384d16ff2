package actors

import (
	"cmp"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"
)

// mailboxDrained is delivered to an actor when its mailbox is empty, or after batchMessagesMax
// messages. The actor then flushes the work that those messages queued.
type mailboxDrained struct{}

// iterationMessagesMax is the default limit on the messages handled before a flush. A limit is
// needed because the mailbox never becomes empty under sustained load.
const iterationMessagesMax = 1024

// drainMailbox is a protoactor Mailbox that lets an actor batch its work: it delivers
// mailboxDrained after each run of messages. It is unbounded, because storage responses must never
// be rejected and the router already limits incoming bytes.
//
// The queue is double-buffered. Senders append to userQueue under mu. The single consumer swaps
// userQueue with currentBatch when currentBatch is exhausted, so it locks once per batch. Order is
// FIFO per sender, and system messages go first.
type drainMailbox struct {
	mu               sync.Mutex
	userQueue        []any
	systemQueue      []any
	undeliveredCount atomic.Int64 // undelivered messages in userQueue and currentBatch
	systemCount      atomic.Int64
	running          atomic.Bool // set while the process method is scheduled or running

	// Only the goroutine that runs the actor uses these three fields.
	currentBatch      []any
	batchPosition     int
	handledSinceDrain int // messages since the last mailboxDrained
	suspended         atomic.Bool
	stopped           atomic.Bool // the actor has stopped; later requests fail with ErrStopped

	batchMessagesMax int       // maximum messages between two mailboxDrained
	onPost           func(any) // if set, sees each user message before it is queued
	processFunc      func()    // the process method, bound once to avoid allocations
	invoker          actor.MessageInvoker
	dispatcher       actor.Dispatcher
}

// newDrainMailbox returns an empty mailbox. An iterationMax of 0 selects the default.
func newDrainMailbox(iterationMax int) *drainMailbox {
	return &drainMailbox{batchMessagesMax: cmp.Or(iterationMax, iterationMessagesMax)}
}

// RegisterHandlers implements actor.Mailbox.
func (b *drainMailbox) RegisterHandlers(i actor.MessageInvoker, d actor.Dispatcher) {
	b.invoker, b.dispatcher, b.processFunc = i, d, b.process
}

// Start implements actor.Mailbox.
func (b *drainMailbox) Start() {}

// UserMessageCount implements actor.Mailbox.
func (b *drainMailbox) UserMessageCount() int { return int(b.undeliveredCount.Load()) }

// PostUserMessage implements actor.Mailbox.
func (b *drainMailbox) PostUserMessage(m any) {
	if b.stopped.Load() {
		FailRequest(m, ErrStopped)
		return
	}
	if b.onPost != nil {
		b.onPost(m)
	}
	b.mu.Lock()
	b.userQueue = append(b.userQueue, m)
	b.mu.Unlock()
	b.undeliveredCount.Add(1)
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
		b.dispatcher.Schedule(b.processFunc)
	}
}

// process runs the actor until the mailbox is empty. It checks for messages again after clearing
// the running flag, because a sender that still saw the flag did not schedule another run.
func (b *drainMailbox) process() {
	for {
		b.run()
		b.running.Store(false)
		more := b.systemCount.Load() > 0 || (b.stopped.Load() || !b.suspended.Load()) && b.undeliveredCount.Load() > 0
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
		if b.stopped.Load() { // A sender may have queued a message just as the actor stopped.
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
	if b.handledSinceDrain < b.batchMessagesMax {
		if m := b.popUser(); m != nil {
			b.handledSinceDrain++
			return m
		}
	}
	if b.handledSinceDrain == 0 {
		return nil
	}
	b.handledSinceDrain = 0
	return mailboxDrained{}
}

// failQueued fails the requests left in a stopped actor's queue. protoactor would drop them
// silently.
func (b *drainMailbox) failQueued() {
	for m := b.popUser(); m != nil; m = b.popUser() {
		FailRequest(m, ErrStopped)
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
	if b.batchPosition == len(b.currentBatch) {
		if b.undeliveredCount.Load() == 0 {
			return nil
		}
		b.swapQueues()
	}
	if b.batchPosition == len(b.currentBatch) {
		return nil
	}
	m := b.currentBatch[b.batchPosition]
	b.currentBatch[b.batchPosition] = nil
	b.batchPosition++
	b.undeliveredCount.Add(-1)
	return m
}

func (b *drainMailbox) swapQueues() {
	b.mu.Lock()
	b.currentBatch, b.userQueue = b.userQueue, b.currentBatch[:0]
	b.mu.Unlock()
	b.batchPosition = 0
}
