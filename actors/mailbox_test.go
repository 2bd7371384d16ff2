package actors

import (
	"errors"
	"sync"
	"testing"

	"github.com/asynkron/protoactor-go/actor"
)

func TestMailboxFailsMessagePostedDuringStop(t *testing.T) {
	disp := &queueDispatcher{}
	system := actor.NewActorSystem()
	var box *batchingMailbox
	late := &proposalResult{t: t}
	pid := system.Root.Spawn(actor.PropsFromFunc(func(actor.Context) {}, actor.WithDispatcher(disp),
		actor.WithMailbox(func() actor.Mailbox {
			box = &batchingMailbox{}
			return box
		})))

	disp.runUntilIdle()
	system.Root.Stop(pid)
	disp.runUntilIdle()

	// Simulate a race: a sender saw that the actor was running, but enqueues its message only after
	// the actor has stopped.
	box.mu.Lock()
	box.userQueue = append(box.userQueue, &Propose{Reply: late})
	box.mu.Unlock()

	box.undeliveredCount.Add(1)
	box.scheduleIfIdle()
	disp.runUntilIdle()
	if !late.completed || !errors.Is(late.Err, ErrStopped) {
		t.Fatalf("proposal posted while the actor stopped = %+v, want ErrStopped", late)
	}
}

// The actor stops when the count is 0, so the count must include every message that it can take.
func TestMailboxCountsMessageBeforeDelivery(t *testing.T) {
	const senders, messagesPerSender = 4, 5000
	box := newBatchingMailbox(0)
	box.defersCompletions.Store(true)

	var wg sync.WaitGroup
	for range senders {
		wg.Go(func() {
			for range messagesPerSender {
				box.PostUserMessage(&WriteCompleted{})

				box.mu.Lock()
				queued := len(box.userQueue)
				counted := box.UserMessageCount()
				box.mu.Unlock()

				if counted != queued {
					t.Errorf("UserMessageCount() = %d, want the %d queued messages", counted, queued)
					return
				}
			}
		})
	}
	wg.Wait()
}
