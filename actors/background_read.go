package actors

import (
	"errors"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
)

// backgroundReadDone returns the result of a background read to the replica that started it.
type backgroundReadDone struct {
	incarnation uint64
	done        func(error)
	err         error
	panicValue  any
}

// readInBackground calls read on another goroutine, and then done in the replica's actor, unless the
// replica has stopped or failed. read must not use the replica's state. done does not wake a
// quiesced replica, so the caller should report pending work meanwhile.
//
// Unlike the replica's other methods, readInBackground may be called from any goroutine.
func (m *sharedState) readInBackground(p diskbudget.Priority, read func(store.View) error, done func(error)) {
	m.runInBackground(m.newReadJob(p, read, done))
}

func (m *sharedState) newReadJob(p diskbudget.Priority, read func(store.View) error, done func(error)) func() {
	return m.newBackgroundJob(func() (err error) {
		v, err := store.BackgroundView(m.cfg.Log, p)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, v.Close()) }()
		return read(v)
	}, done)
}

func (m *sharedState) newBackgroundJob(job func() error, done func(error)) func() {
	return func() {
		result := &backgroundReadDone{incarnation: m.cfg.Incarnation, done: done}
		defer func() {
			result.panicValue = recover() // a panic must stop this replica, not the process
			m.rootContext.Send(m.selfPID, result)
		}()
		result.err = job()
	}
}

// runOnWorker skips the job if the replica stops while the job is queued.
func (m *sharedState) runOnWorker(run func(func()), job func() error, done func(error)) {
	background := m.newBackgroundJob(job, done)
	run(func() {
		if !m.cfg.Status.Stopped() {
			background()
		}
	})
}

func (m *sharedState) runInBackground(job func()) {
	if m.cfg.Background == nil {
		job()
		return
	}
	m.cfg.Background(job)
}

func (m *sharedState) onBackgroundReadDone(result *backgroundReadDone) {
	if result.incarnation != m.cfg.Incarnation || m.fatalErr != nil {
		return
	}
	if result.panicValue != nil {
		panic(result.panicValue)
	}
	result.done(result.err)
}
