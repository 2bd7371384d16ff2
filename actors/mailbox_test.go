package actors

import (
	"errors"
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
