package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/term"
)

// ErrNoTerminal: nobody is there to be asked.
var ErrNoTerminal = errors.New("no terminal is available to prompt for a password")

// askTerminal asks who sits at the terminal for something that does not show there. Stdin is for data: it may be a file.
func (o *Options) askTerminal(ctx context.Context, question string) (string, error) {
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
	defer fmt.Fprintln(o.Stderr) // the line end that was typed does not show either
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
