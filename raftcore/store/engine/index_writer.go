package engine

import (
	"sync"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// The queue of an indexWriter is measured in steps of maintenance, so that it is short if segments are
// small, as in the simulator. A background job starts at 64 KiB, which is about 300 Raft entries. A
// commit does the job itself if it finds more than 2 MiB, which bounds the memory while the index stalls.
const (
	queueJobStepDivisor = 4
	queueStepsMax       = 8
)

// indexWriter brings a JournalIndex up to date from the frames of the journal. A commit only adds its
// frame to a queue. A background job converts the frames, as replay does, and passes them to the
// indexBuffer. A view, a flush or a write of maintenance first does that for the frames that remain.
//
// Invariant: the index receives frames and the writes of maintenance in the order of their arrival.
type indexWriter struct {
	runInBackground func(job func())
	onJobFailure    func(error)
	stepBytes       int

	queueMu  sync.Mutex // is never held while the index is written
	queue    frameQueue
	isJobDue bool // a job has been started, and the queue has not been taken since

	mu      sync.Mutex // guards the next fields, and is taken before queueMu
	taken   frameQueue
	builder indexBatchBuilder
	buffer  indexBuffer
}

// frameQueue holds copies of frames without their values.
type frameQueue struct {
	encodedOps []byte
	spans      []journal.ValueSpan
	frames     []queuedFrame
}

type queuedFrame struct {
	opBytes, spanCount int
	end                journal.Position
}

func (q *frameQueue) reset() {
	*q = frameQueue{q.encodedOps[:0], q.spans[:0], q.frames[:0]}
	if cap(q.encodedOps) > reusedOpsBufferBytesMax {
		*q = frameQueue{}
	}
}

// enqueueFrame copies its arguments. The caller must hold JournaledKV.writeMu.
func (w *indexWriter) enqueueFrame(encodedOps []byte, spans []journal.ValueSpan, end journal.Position) error {
	w.queueMu.Lock()
	q := &w.queue
	isFull := len(q.encodedOps) > queueStepsMax*w.stepBytes
	q.encodedOps, q.spans = append(q.encodedOps, encodedOps...), append(q.spans, spans...)
	q.frames = append(q.frames, queuedFrame{len(encodedOps), len(spans), end})

	startsJob := !w.isJobDue && len(q.encodedOps) >= w.stepBytes/queueJobStepDivisor
	w.isJobDue = w.isJobDue || startsJob
	w.queueMu.Unlock()

	if startsJob {
		w.runInBackground(w.runJob)
	}
	if isFull {
		return w.afterQueue(func() error { return nil })
	}
	return nil
}

func (w *indexWriter) runJob() {
	if err := w.afterQueue(func() error { return nil }); err != nil {
		w.onJobFailure(err)
	}
}

// afterQueue passes the queued frames to the buffer, and then calls f, with exclusive access to the
// builder and the buffer.
func (w *indexWriter) afterQueue(f func() error) error {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.queueMu.Lock()
	w.queue, w.taken, w.isJobDue = w.taken, w.queue, false
	w.queueMu.Unlock()

	ops, spans := w.taken.encodedOps, w.taken.spans
	for _, queued := range w.taken.frames {
		frame := journal.Frame{
			EncodedOps: ops[:queued.opBytes], ValueSpans: spans[:queued.spanCount], EndPosition: queued.end,
		}
		ops, spans = ops[queued.opBytes:], spans[queued.spanCount:]
		if w.buffer.failure == nil {
			w.buffer.failure = w.bufferFrame(&frame)
		}
	}

	w.taken.reset()
	if w.buffer.failure != nil {
		return w.buffer.failure
	}
	return f()
}

func (w *indexWriter) bufferFrame(f *journal.Frame) error {
	if err := w.builder.buildFromFrame(f); err != nil {
		return err
	}
	return w.buffer.bufferCommit(&w.builder.batch)
}

// replayFrame bypasses the queue.
func (w *indexWriter) replayFrame(f *journal.Frame) error {
	return w.afterQueue(func() error { return w.bufferFrame(f) })
}

// startRecording makes the frames that are enqueued from now on add their ledger keys.
func (w *indexWriter) startRecording() error {
	return w.afterQueue(func() error {
		w.builder.recorder.isEnabled = true
		return nil
	})
}

// bufferCommit adds a write that bypasses the journal. The caller may then reuse the slices in b.
func (w *indexWriter) bufferCommit(b *store.Batch) error {
	return w.afterQueue(func() error { return w.buffer.bufferCommit(b) })
}

// applyAll makes the index receive all commits so far.
func (w *indexWriter) applyAll() error { return w.afterQueue(w.buffer.applyBufferedOps) }

// View returns a view that includes all commits so far.
func (w *indexWriter) View() (store.View, error) {
	if err := w.applyAll(); err != nil {
		return nil, err
	}
	return w.buffer.index.View()
}

// Flush makes all commits so far durable.
func (w *indexWriter) Flush() error {
	if err := w.applyAll(); err != nil {
		return err
	}
	return w.buffer.index.Flush()
}

// Close closes the index. A job that runs later finds the queue empty if Flush came first.
func (w *indexWriter) Close() error { return w.buffer.index.Close() }
