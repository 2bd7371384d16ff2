package output

import (
	"context"
	"io"
	"os"

	"github.com/multiraftd/multiraftd/internal/portable"
)

// Stdout wraps standard output to handle a pipe whose reader exits early, as in "mrctl consume |
// head". Writes to the closed pipe are discarded without an error, so the command's exit code does
// not change. OnPipeClosed, if set, is called when a write finds the pipe closed. Commands that
// stream output use it to stop.
type Stdout struct {
	io.Writer
	OnPipeClosed func()

	pipeReaderClosed bool     // a write failed with EPIPE
	stdoutPipe       *os.File // set by EnableEmptyPipeDetection if stdout is a pipe
}

func (o *Stdout) Write(p []byte) (int, error) {
	n, err := o.Writer.Write(p)
	if !portable.IsBrokenPipe(err) {
		return n, err
	}

	o.pipeReaderClosed = true
	if o.OnPipeClosed != nil {
		o.OnPipeClosed()
	}
	return len(p), nil
}

// EnableEmptyPipeDetection prepares stdout so that WaitUntilOutputIsRead can detect when the next
// process in the pipeline has read all output. It has an effect only on Linux, and only if stdout
// is a pipe.
func (o *Stdout) EnableEmptyPipeDetection(ctx context.Context) {
	if f, ok := o.Writer.(*os.File); ok && shrinkPipeToOnePage(ctx, f) {
		o.stdoutPipe = f
	}
}

// WaitUntilOutputIsRead waits until the next process in the pipeline has read all output so far. It
// returns false if that process exits or ctx ends first. Output to a file or terminal counts as
// read as soon as it is written.
func (o *Stdout) WaitUntilOutputIsRead(ctx context.Context) bool {
	return !o.pipeReaderClosed && (o.stdoutPipe == nil || waitPipeEmpty(ctx, o.stdoutPipe))
}

// NotifyPipeClosed arranges for onClosed to be called when the process that reads stdout exits. It
// watches the pipe, so the call happens even if the command has nothing to write. The returned
// function stops watching.
func (o *Stdout) NotifyPipeClosed(onClosed func()) (stop func()) {
	o.OnPipeClosed = onClosed
	if f, ok := o.Writer.(*os.File); ok {
		return watchPipeClosed(f, onClosed)
	}
	return func() {}
}
