package dispatch

import (
	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/eventstream"

	"github.com/multiraftd/multiraftd/actors"
)

// ownDeadLetters makes requests end that were sent to an actor which is gone. It takes the place of protoactor's subscribers,
// whose throttle starts a goroutine with a timer for the first dead letter of each second: a Core starts none. Their other
// duty is kept: an actor that watches one that is gone is told so.
func ownDeadLetters(system *actor.ActorSystem) {
	system.EventStream = eventstream.NewEventStream()
	system.EventStream.Subscribe(func(event any) {
		letter, ok := event.(*actor.DeadLetterEvent)
		if !ok {
			return
		}
		watch, ok := letter.Message.(*actor.Watch)
		if !ok {
			refuse(letter.Message)
		} else if watcher, ok := system.ProcessRegistry.Get(watch.Watcher); ok {
			watcher.SendSystemMessage(watch.Watcher, &actor.Terminated{Who: letter.PID, Why: actor.TerminatedReason_NotFound})
		}
	})
}

// refuse ends the requests in a message that its actor will not handle.
func refuse(msg any) {
	switch m := msg.(type) {
	case *Frame:
		if m.Done != nil {
			m.Done()
		}
	case *Dispatch:
		for _, it := range m.Items {
			actors.End(it.Msg, actors.ErrStopped)
		}
	default:
		actors.End(m, actors.ErrStopped)
	}
}
