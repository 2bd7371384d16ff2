package output

import (
	"context"
	"errors"
	"io"
	"os"
	"syscall"
)

// Stdout has a reader that may go away, as head does. It has seen enough then: what follows is dropped, and a
// command's exit code is what it would have been. Those that write for as long as there is something to write
// set Gone, which is called then, to end.
type Stdout struct {
	io.Writer
	Gone func()

	unread bool     // the reader went away before it had everything
	piped  *os.File // set by count
}

func (o *Stdout) Write(p []byte) (int, error) {
	n, err := o.Writer.Write(p)
	if !errors.Is(err, syscall.EPIPE) {
		return n, err
	}
	o.unread = true
	if o.Gone != nil {
		o.Gone()
	}
	return len(p), nil
}

// Count has Taken know what a pipe's reader has read.
func (o *Stdout) Count(ctx context.Context) {
	if f, ok := o.Writer.(*os.File); ok && narrow(ctx, f) {
		o.piped = f
	}
}

// Taken says whether the reader has what was written, and waits for that: head reads three lines and leaves the rest. What goes to a
// file or a terminal is taken when it is written.
func (o *Stdout) Taken(ctx context.Context) bool {
	return !o.unread && (o.piped == nil || emptied(ctx, o.piped))
}

// EndWith sets Gone for who may have nothing to write for long: it is called as soon as the system tells that the reader has
// gone. The function that it returns ends that.
func (o *Stdout) EndWith(gone func()) (stop func()) {
	o.Gone = gone
	if f, ok := o.Writer.(*os.File); ok {
		return whenUnread(f, gone)
	}
	return func() {}
}
