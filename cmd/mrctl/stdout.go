package main

import (
	"context"
	"errors"
	"io"
	"os"
	"syscall"
)

// errUnread ends an append whose receipts nobody reads any more.
var errUnread = errors.New("stopped producing before the end of stdin: stdout was closed, so the --receipt output cannot be printed")

// stdout has a reader that may go away, as head does. It has seen enough then: what follows is dropped, and a
// command's exit code is what it would have been. Those that write for as long as there is something to write
// set gone, which is called then, to end.
type stdout struct {
	io.Writer
	gone func()

	unread bool     // the reader went away before it had everything
	piped  *os.File // set by count
}

func (o *stdout) Write(p []byte) (int, error) {
	n, err := o.Writer.Write(p)
	if !errors.Is(err, syscall.EPIPE) {
		return n, err
	}
	o.unread = true
	if o.gone != nil {
		o.gone()
	}
	return len(p), nil
}

// count has taken know what a pipe's reader has read.
func (o *stdout) count(ctx context.Context) {
	if f, ok := o.Writer.(*os.File); ok && narrow(ctx, f) {
		o.piped = f
	}
}

// taken says whether the reader has what was written, and waits for that: head reads three lines and leaves the rest. What goes to a
// file or a terminal is taken when it is written.
func (o *stdout) taken(ctx context.Context) bool {
	return !o.unread && (o.piped == nil || emptied(ctx, o.piped))
}

// endWith sets gone for who may have nothing to write for long: it is called as soon as the system tells that the reader has
// gone. The function that it returns ends that.
func (o *stdout) endWith(gone func()) (stop func()) {
	o.gone = gone
	if f, ok := o.Writer.(*os.File); ok {
		return whenUnread(f, gone)
	}
	return func() {}
}
