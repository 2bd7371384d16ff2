package dispatch

import (
	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/eventstream"

	"github.com/multiraftd/multiraftd/actors"
)

// handleDeadLetters fails requests that were sent to a stopped actor. It replaces protoactor's dead
// letter subscribers, because their throttle starts a goroutine and a timer, which a Core must not
// do. Like them, it sends Terminated to an actor that watches a stopped one.
func handleDeadLetters(system *actor.ActorSystem) {
	system.EventStream = eventstream.NewEventStream()
	system.EventStream.Subscribe(func(event any) {
		letter, ok := event.(*actor.DeadLetterEvent)
		if !ok {
			return
		}
		watch, ok := letter.Message.(*actor.Watch)
		if !ok {
			failRequests(letter.Message)
		} else if watcher, ok := system.ProcessRegistry.Get(watch.Watcher); ok {
			watcher.SendSystemMessage(watch.Watcher, &actor.Terminated{Who: letter.PID, Why: actor.TerminatedReason_NotFound})
		}
	})
}

// failRequests fails the requests in a message that its actor will never handle.
func failRequests(msg any) {
	switch m := msg.(type) {
	case *Frame:
		if m.Done != nil {
			m.Done()
		}
	case *Dispatch:
		for _, it := range m.Items {
			actors.FailRequest(it.Msg, actors.ErrStopped)
		}
	default:
		actors.FailRequest(m, actors.ErrStopped)
	}
}
