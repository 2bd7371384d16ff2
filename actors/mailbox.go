package actors

import (
	"cmp"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/asynkron/protoactor-go/actor"
)

// mailboxDrained is delivered to an actor when its mailbox is empty, or after batchMessagesMax
// messages. The actor then processes, as one batch, the work that those messages queued.
type mailboxDrained struct{}

// messagesPerIterationMax is the default limit on the messages that an actor receives before it
// processes their work as one batch. A limit is needed because the mailbox never becomes empty
// under sustained load.
const messagesPerIterationMax = 1024

// batchingMailbox is a protoactor Mailbox that lets an actor batch its work. After each batch of
// messages, it delivers mailboxDrained. The mailbox is unbounded, because storage responses must
// never be rejected and the router already limits incoming bytes.
//
// Senders append to userQueue under mu. The single consumer reads from currentBatch, and swaps the
// two slices when currentBatch is exhausted. It therefore locks once per batch. Order is FIFO per
// sender, and system messages go first.
type batchingMailbox struct {
	mu                 sync.Mutex
	userQueue          []any
	systemQueue        []any
	undeliveredCount   atomic.Int64 // undelivered messages in userQueue and currentBatch
	systemMessageCount atomic.Int64
	running            atomic.Bool // set while runUntilEmpty is scheduled or running
	// defersCompletions makes a WriteCompleted wait in the queue until another message arrives. Only
	// the actor changes it. The mailbox checks the queue afterward, so no completion is overlooked.
	defersCompletions atomic.Bool

	// Only the goroutine that runs the actor uses currentBatch, nextIndexInBatch and
	// deliveredInThisIteration.
	currentBatch             []any
	nextIndexInBatch         int
	deliveredInThisIteration int // messages delivered since the actor last processed its queued work
	suspended                atomic.Bool
	stopped                  atomic.Bool // once set, requests fail with ErrStopped

	batchMessagesMax    int       // maximum number of messages that the actor handles as one batch
	onUserMessagePosted func(any) // if set, sees each user message before it is queued
	runUntilEmptyFunc   func()    // cached method value of runUntilEmpty; avoids allocations
	invoker             actor.MessageInvoker
	dispatcher          actor.Dispatcher
}

// newBatchingMailbox returns an empty mailbox. If batchMessagesMax is 0, the default applies.
func newBatchingMailbox(batchMessagesMax int) *batchingMailbox {
	return &batchingMailbox{batchMessagesMax: cmp.Or(batchMessagesMax, messagesPerIterationMax)}
}

// RegisterHandlers implements actor.Mailbox.
func (b *batchingMailbox) RegisterHandlers(i actor.MessageInvoker, d actor.Dispatcher) {
	b.invoker = i
	b.dispatcher = d
	b.runUntilEmptyFunc = b.runUntilEmpty
}

// Start implements actor.Mailbox.
func (b *batchingMailbox) Start() {}

// UserMessageCount implements actor.Mailbox.
func (b *batchingMailbox) UserMessageCount() int { return int(b.undeliveredCount.Load()) }

// PostUserMessage implements actor.Mailbox.
func (b *batchingMailbox) PostUserMessage(m any) {
	if b.stopped.Load() {
		FailRequest(m, ErrStopped)
		return
	}
	if b.onUserMessagePosted != nil {
		b.onUserMessagePosted(m)
	}

	// Count the message before the actor can take it. A count that is briefly too low would hide
	// another sender's message, and a deferred completion schedules no run that would find it.
	b.mu.Lock()
	b.userQueue = append(b.userQueue, m)
	b.undeliveredCount.Add(1)
	b.mu.Unlock()

	if _, isCompletion := m.(*WriteCompleted); !isCompletion || !b.defersCompletions.Load() {
		b.scheduleIfIdle()
	}
}

// PostSystemMessage implements actor.Mailbox.
func (b *batchingMailbox) PostSystemMessage(m any) {
	b.mu.Lock()
	b.systemQueue = append(b.systemQueue, m)
	b.mu.Unlock()
	b.systemMessageCount.Add(1)
	b.scheduleIfIdle()
}

func (b *batchingMailbox) scheduleIfIdle() {
	if b.running.CompareAndSwap(false, true) {
		b.dispatcher.Schedule(b.runUntilEmptyFunc)
	}
}

// runUntilEmpty runs the actor until the mailbox is empty. After clearing the running flag, it
// checks for messages once more. A sender may have posted a message while the flag was still set,
// and such a sender does not schedule a run.
func (b *batchingMailbox) runUntilEmpty() {
	for {
		b.deliverQueuedMessages()
		b.running.Store(false)
		more := b.systemMessageCount.Load() > 0 ||
			(b.stopped.Load() || !b.suspended.Load()) && b.undeliveredCount.Load() > 0
		if !more || !b.running.CompareAndSwap(false, true) {
			return
		}
	}
}

func (b *batchingMailbox) deliverQueuedMessages() {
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

		msg = b.popSystemMessage()
		if msg != nil {
			b.handleSystemMessage(msg)
			continue
		}
		if b.stopped.Load() { // A sender may have queued a message just as the actor stopped.
			b.failQueuedRequests()
			return
		}
		if b.suspended.Load() {
			return
		}

		msg = b.nextMessage()
		if msg == nil {
			return
		}
		b.invoker.InvokeUserMessage(msg)
	}
}

func (b *batchingMailbox) handleSystemMessage(msg any) {
	switch msg.(type) {
	case *actor.SuspendMailbox:
		b.suspended.Store(true)
	case *actor.ResumeMailbox:
		b.suspended.Store(false)
	case *actor.Stop:
		b.invoker.InvokeSystemMessage(msg)
		b.stopped.Store(true)
		b.failQueuedRequests()
	default:
		b.invoker.InvokeSystemMessage(msg)
	}
}

// nextMessage returns the next queued message, or mailboxDrained at the end of a batch, or nil if
// there is nothing to do.
func (b *batchingMailbox) nextMessage() any {
	if b.deliveredInThisIteration < b.batchMessagesMax {
		if m := b.popUserMessage(); m != nil {
			b.deliveredInThisIteration++
			return m
		}
	}

	if b.deliveredInThisIteration == 0 {
		return nil
	}

	b.deliveredInThisIteration = 0
	return mailboxDrained{}
}

// failQueuedRequests fails the requests left in a stopped actor's queue. protoactor would drop them
// silently.
func (b *batchingMailbox) failQueuedRequests() {
	for m := b.popUserMessage(); m != nil; m = b.popUserMessage() {
		FailRequest(m, ErrStopped)
	}
}

func (b *batchingMailbox) popSystemMessage() any {
	if b.systemMessageCount.Load() == 0 {
		return nil
	}

	b.mu.Lock()
	m := b.systemQueue[0]
	b.systemQueue[0] = nil
	b.systemQueue = b.systemQueue[1:]
	b.mu.Unlock()

	b.systemMessageCount.Add(-1)
	return m
}

func (b *batchingMailbox) popUserMessage() any {
	if b.nextIndexInBatch == len(b.currentBatch) {
		if b.undeliveredCount.Load() == 0 {
			return nil
		}
		b.swapQueues()
	}

	if b.nextIndexInBatch == len(b.currentBatch) {
		return nil
	}

	m := b.currentBatch[b.nextIndexInBatch]
	b.currentBatch[b.nextIndexInBatch] = nil
	b.nextIndexInBatch++
	b.undeliveredCount.Add(-1)
	return m
}

func (b *batchingMailbox) swapQueues() {
	b.mu.Lock()
	b.currentBatch, b.userQueue = b.userQueue, b.currentBatch[:0]
	b.mu.Unlock()
	b.nextIndexInBatch = 0
}
