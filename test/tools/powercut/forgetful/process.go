package forgetful

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
)

// The commands of a disk server process, one per line. The process first prints the mount point,
// then prints "done" after each command, or exits with an error. It unmounts the disk and exits at
// the end of its input.
const (
	doSync = "sync"
	doCut  = "cut"
	doTear = "tear"
	doLie  = "lie"
	doFail = "fail"
	doMend = "mend"
	done   = "done"
)

// do executes one command.
func (d *Disk) do(what string) error {
	switch what {
	case doSync:
		return d.Sync()
	case doCut:
		return d.Cut()
	case doTear:
		return d.Tear()
	case doLie:
		d.Become(Lying)
	case doFail:
		d.Become(Failing)
	case doMend:
		d.Become(Sound)
	default:
		return fmt.Errorf("%q is nothing that a disk does", what)
	}
	return nil
}

// Serve mounts a disk in the empty directory dir, and executes commands from in until it ends.
func Serve(dir string, in io.Reader, out io.Writer) (err error) {
	d, at, err := Mount(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	fmt.Fprintln(out, at)
	for lines := bufio.NewScanner(in); lines.Scan(); {
		if err := d.do(lines.Text()); err != nil {
			return err
		}
		fmt.Fprintln(out, done)
	}
	return nil
}

// Process is a child process that serves a disk.
type Process struct {
	// Dir is the disk's mount point.
	Dir string

	command *exec.Cmd
	in      io.WriteCloser
	out     *bufio.Reader
	said    bytes.Buffer // stderr
}

// Launch starts a program that calls Serve with its standard input and output.
func Launch(command *exec.Cmd) (*Process, error) {
	p := &Process{command: command}
	command.Stderr = &p.said
	in, err := command.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := command.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p.in, p.out = in, bufio.NewReader(out)
	if err := command.Start(); err != nil {
		return nil, err
	}
	p.Dir, err = p.line()
	return p, err
}

// line reads one response. If there is none, the process has exited or is about to.
func (p *Process) line() (string, error) {
	line, err := p.out.ReadString('\n')
	if err != nil {
		return "", fmt.Errorf("the disk has ended: %w: %s", errors.Join(p.command.Wait()), p.said.String())
	}
	return strings.TrimSpace(line), nil
}

// Sync persists all data.
func (p *Process) Sync() error { return p.tell(doSync) }

// Cut discards all unsynced data. The processes that use the disk must have exited first.
func (p *Process) Cut() error { return p.tell(doCut) }

func (p *Process) tell(what string) error {
	if _, err := fmt.Fprintln(p.in, what); err != nil {
		return err
	}
	_, err := p.line()
	return err
}

// Close unmounts the disk and ends the process.
func (p *Process) Close() error {
	if err := p.in.Close(); err != nil {
		return err
	}
	if err := p.command.Wait(); err != nil {
		return fmt.Errorf("the disk: %w: %s", err, p.said.String())
	}
	return nil
}
