package dispatch

import (
	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/eventstream"

	"github.com/multiraftd/multiraftd/actors"
)

// installDeadLetterHandler makes requests to a stopped actor fail instead of hanging.
//
// It replaces protoactor's default dead letter handlers, which start a goroutine and a timer and so
// would make simulation tests nondeterministic. Like those handlers, it sends Terminated to an
// actor that starts watching a stopped actor.
func installDeadLetterHandler(system *actor.ActorSystem) {
	system.EventStream = eventstream.NewEventStream()
	system.EventStream.Subscribe(func(event any) {
		letter, ok := event.(*actor.DeadLetterEvent)
		if !ok {
			return
		}

		watch, ok := letter.Message.(*actor.Watch)
		if !ok {
			failUndeliveredRequests(letter.Message)
		} else if watcher, ok := system.ProcessRegistry.Get(watch.Watcher); ok {
			watcher.SendSystemMessage(watch.Watcher, &actor.Terminated{
				Who: letter.PID,
				Why: actor.TerminatedReason_NotFound,
			})
		}
	})
}

// failUndeliveredRequests completes the requests in an undeliverable message with
// actors.ErrStopped.
func failUndeliveredRequests(msg any) {
	switch m := msg.(type) {
	case *InboundFrame:
		if m.OnProcessed != nil {
			m.OnProcessed()
		}
	case *DispatchBatch:
		for _, it := range m.Items {
			actors.FailRequest(it.Msg, actors.ErrStopped)
		}
	default:
		actors.FailRequest(m, actors.ErrStopped)
	}
}
