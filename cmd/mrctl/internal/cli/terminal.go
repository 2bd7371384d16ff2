package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/term"
)

// ErrNoTerminal means that the process has no terminal on which to prompt for a password.
var ErrNoTerminal = errors.New("no terminal is available to prompt for a password")

// promptTerminal prints question and reads one line from the terminal with echo turned off. It
// opens the terminal directly because stdin may be redirected to carry records.
func (o *Options) promptTerminal(ctx context.Context, question string) (string, error) {
	name := "/dev/tty"
	if runtime.GOOS == "windows" {
		name = "CONIN$"
	}

	tty, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return "", ErrNoTerminal
	}

	fd := int(tty.Fd())
	before, err := term.GetState(fd)
	if err != nil {
		return "", errors.Join(ErrNoTerminal, tty.Close())
	}

	fmt.Fprint(o.Stderr, question)
	defer fmt.Fprintln(o.Stderr) // end the prompt line, because the user's Enter is not echoed

	type input struct {
		text []byte
		err  error
	}

	inputs := make(chan input, 1)
	go func() {
		text, err := term.ReadPassword(fd)
		inputs <- input{text, err}
	}()

	select {
	case a := <-inputs:
		return string(a.text), errors.Join(a.err, tty.Close())
	case <-ctx.Done(): // the reading goroutine stays blocked, but the process is about to exit
		return "", errors.Join(ctx.Err(), term.Restore(fd, before))
	}
}
