package share

import "fmt"

// write is a list of changes with one result. It can span several commands.
type write struct {
	changes      []change // not proposed yet
	isPartlySent bool
	done         func(error)
}

func (w *write) finish(err error) {
	if err != nil && w.isPartlySent {
		// The cause is not wrapped, because it could prove that nothing was stored.
		err = fmt.Errorf("%w: %v", errPartlyStored, err)
	}
	w.done(err)
}

// writer proposes changes in order, with one small command in flight. That merges concurrent
// acknowledgements.
type writer struct {
	host       Host
	queue      []*write
	isInFlight bool
	closeErr   error
	// resumeMillis is the monotonic time until which fetches pause, after a failed command or during
	// a leadership transfer.
	resumeMillis int64
}

// add queues changes. done runs after they and all earlier changes have been applied or have
// failed.
func (w *writer) add(subscription uint64, changes []change, done func(error)) {
	if w.closeErr != nil {
		done(w.closeErr)
		return
	}

	for i := range changes {
		changes[i].subscription = subscription
	}
	w.queue = append(w.queue, &write{changes: changes, done: done})
}

func (w *writer) pauseFetches() { w.resumeMillis = w.host.SteadyMillis() + pauseAfterFailureMillis }

func (w *writer) flush() {
	for !w.isInFlight && len(w.queue) > 0 {
		body, writes := w.takeCommand()
		if len(body) == 0 {
			w.complete(writes, nil)
			continue
		}

		w.isInFlight = true
		w.host.Propose(body, func(err error) {
			if err != nil {
				w.pauseFetches()
			}

			w.isInFlight = false
			w.complete(writes, err)
			w.flush()
		})
	}
}

// takeCommand encodes the next command. Only the last of its writes can have changes left.
func (w *writer) takeCommand() (body []byte, writes []*write) {
	var e commandEncoder
	for len(w.queue) > 0 && len(e.body) < commandBytesMax {
		next := w.queue[0]
		w.queue[0] = nil
		w.queue = w.queue[1:]
		writes = append(writes, next)

		for len(next.changes) > 0 && len(e.body) < commandBytesMax {
			e.add(&next.changes[0])
			next.changes = next.changes[1:]
		}
	}
	return e.body, writes
}

func (w *writer) complete(writes []*write, err error) {
	for _, sent := range writes {
		if err != nil || len(sent.changes) == 0 {
			sent.finish(err)
			continue
		}

		sent.isPartlySent = true
		if w.closeErr != nil {
			sent.finish(w.closeErr)
			continue
		}
		w.queue = append([]*write{sent}, w.queue...)
	}
}

func (w *writer) close(err error) {
	queue := w.queue
	w.queue = nil
	w.closeErr = err
	w.complete(queue, err)
}
