package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"

	"golang.org/x/term"
)

// errNoTerminal: nobody is there to be asked.
var errNoTerminal = errors.New("no terminal is available to prompt for a password")

// atTerminal says whether somebody types what is read.
func atTerminal(stdin io.Reader) bool {
	if whole, ok := stdin.(*wholeReader); ok {
		stdin = whole.Reader
	}
	f, ok := stdin.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// askTerminal asks who sits at the terminal for something that does not show there. Stdin is for data: it may be a file.
func (o *options) askTerminal(ctx context.Context, question string) (string, error) {
	name := "/dev/tty"
	if runtime.GOOS == "windows" {
		name = "CONIN$"
	}
	tty, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return "", errNoTerminal
	}
	fd := int(tty.Fd())
	before, err := term.GetState(fd)
	if err != nil {
		return "", errors.Join(errNoTerminal, tty.Close())
	}
	fmt.Fprint(o.stderr, question)
	defer fmt.Fprintln(o.stderr) // the line end that was typed does not show either
	type answer struct {
		text []byte
		err  error
	}
	typed := make(chan answer, 1)
	go func() {
		text, err := term.ReadPassword(fd)
		typed <- answer{text, err}
	}()
	select {
	case a := <-typed:
		return string(a.text), errors.Join(a.err, tty.Close())
	case <-ctx.Done(): // nothing ends the read but the process, which ends
		return "", errors.Join(ctx.Err(), term.Restore(fd, before))
	}
}
