package records

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/client"
)

// ackOutputFlushInterval is how often "mrctl produce --receipt" flushes its buffered output while
// acknowledgments keep arriving.
const ackOutputFlushInterval = 10 * time.Millisecond

// ackTracker handles the producer's acknowledgments for "mrctl produce". It counts the acknowledged
// records, prints the --receipt output and keeps the error to report. The producer calls handleAck
// from one goroutine.
type ackTracker struct {
	options         *appendOptions
	stderr          io.Writer
	ackOutputWriter *bufio.Writer
	cancelAppend    context.CancelCauseFunc
	startedAt       time.Time

	mu               sync.Mutex
	ackedRecordCount int
	err              error
	lastFlushAt      time.Time
}

func (t *ackTracker) handleAck(ack client.Ack) {
	t.mu.Lock()
	defer t.mu.Unlock()

	if ack.TraceID != "" {
		fmt.Fprintf(t.stderr, "trace %s\n", ack.TraceID)
	}

	err := ack.Err
	if err == nil {
		t.ackedRecordCount += ack.Records
		if t.options.printAcks {
			err = t.printReceipt(ack.Receipt)
		}
	}

	if err != nil && errorTakesPrecedence(err, t.err) {
		if errors.Is(t.err, client.UnknownTopic) {
			err = errors.Join(t.err, err)
		}
		t.err = err
		t.cancelAppend(err)
	}
}

// errorTakesPrecedence reports whether err should replace current as the error that the command
// reports. The first error normally wins, but an OutcomeUnknown error replaces it, because scripts
// need to know that records may have been stored. Even a deleted topic can be undeleted.
func errorTakesPrecedence(err, current error) bool {
	return current == nil || errors.Is(err, client.OutcomeUnknown) && !errors.Is(current, client.OutcomeUnknown)
}

func (t *ackTracker) printReceipt(r client.Receipt) error {
	if t.options.OutputFormat == "json" {
		line, err := json.Marshal(AppendReceipt{
			r.Partition, r.Offset, r.Count, r.Term, r.Index, r.Fsynced, r.Duplicate,
		})
		if err != nil {
			return err
		}
		if _, err := t.ackOutputWriter.Write(append(line, '\n')); err != nil {
			return err
		}
	} else if _, err := fmt.Fprintf(t.ackOutputWriter, "%d\t%d\t%d\t%d\t%d\t%d\n", r.Partition, r.Offset, r.Count,
		r.Term, r.Index, r.Fsynced); err != nil {
		return err
	}

	if now := time.Now(); now.Sub(t.lastFlushAt) >= ackOutputFlushInterval {
		t.lastFlushAt = now
		return t.ackOutputWriter.Flush()
	}
	return nil
}

// AppendReceipt is one JSON line in the output of "mrctl produce --receipt".
type AppendReceipt struct {
	Partition       uint32 `json:"partition"`
	Offset          int64  `json:"offset"`
	RecordCount     uint32 `json:"count"`
	Term            uint64 `json:"term"`
	RaftIndex       uint64 `json:"index"`
	FsyncedReplicas uint32 `json:"fsynced_replicas"`
	Duplicate       bool   `json:"duplicate"`
}

func (t *ackTracker) ackedRecords() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.ackedRecordCount
}

// finishAndGetError flushes the remaining --receipt output and returns the error to report, if
// any.
func (t *ackTracker) finishAndGetError() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.options.printAcks {
		if err := t.ackOutputWriter.Flush(); t.err == nil {
			t.err = err
		}
	}
	return t.err
}

// flushAckOutput writes the buffered output of "mrctl produce --receipt" (one line per acknowledged
// batch) to stdout.
func (t *ackTracker) flushAckOutput() {
	t.mu.Lock()
	defer t.mu.Unlock()

	if !t.options.printAcks {
		return
	}
	if err := t.ackOutputWriter.Flush(); err != nil && t.err == nil {
		t.err = err
		t.cancelAppend(err)
	}
}

// printProgress flushes the buffered receipts and prints a progress line to stderr.
func (t *ackTracker) printProgress() {
	t.flushAckOutput()
	t.mu.Lock()
	defer t.mu.Unlock()
	fmt.Fprintf(t.stderr, "%d records acknowledged, %.0f/s\n",
		t.ackedRecordCount, float64(t.ackedRecordCount)/time.Since(t.startedAt).Seconds())
}
