package output

import (
	"context"
	"errors"
	"io"
	"os"
	"syscall"
)

// Stdout wraps standard output for the case that its reader, such as head, exits early. Writes to
// the closed pipe are discarded without an error, so the command's exit code does not change. A
// command that streams output sets OnClosed, which is called when a write finds the pipe closed.
type Stdout struct {
	io.Writer
	OnClosed func()

	readerClosed bool     // a write failed with EPIPE
	trackedPipe  *os.File // set by TrackPipeReads if stdout is a pipe
}

func (o *Stdout) Write(p []byte) (int, error) {
	n, err := o.Writer.Write(p)
	if !errors.Is(err, syscall.EPIPE) {
		return n, err
	}
	o.readerClosed = true
	if o.OnClosed != nil {
		o.OnClosed()
	}
	return len(p), nil
}

// TrackPipeReads lets WaitConsumed detect when the reader has read all output. It has an effect
// only on Linux, and only if stdout is a pipe.
func (o *Stdout) TrackPipeReads(ctx context.Context) {
	if f, ok := o.Writer.(*os.File); ok && shrinkPipe(ctx, f) {
		o.trackedPipe = f
	}
}

// WaitConsumed waits until the reader has read all output so far. It returns false if the reader
// exits or ctx ends first. Output to a file or terminal counts as read as soon as it is written.
func (o *Stdout) WaitConsumed(ctx context.Context) bool {
	return !o.readerClosed && (o.trackedPipe == nil || waitDrained(ctx, o.trackedPipe))
}

// NotifyClosed sets OnClosed and also watches the pipe, so that onClosed is called when the reader
// exits even if the command has nothing to write. The returned function stops watching.
func (o *Stdout) NotifyClosed(onClosed func()) (stop func()) {
	o.OnClosed = onClosed
	if f, ok := o.Writer.(*os.File); ok {
		return watchClosed(f, onClosed)
	}
	return func() {}
}
