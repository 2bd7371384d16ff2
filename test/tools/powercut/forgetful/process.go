package forgetful

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"
)

// These are the commands that the child process serving the FUSE disk reads from stdin, one per
// line. The process first prints its mount point. After each command it prints "done", or exits
// with an error. At the end of its input it unmounts the disk and exits.
const (
	commandSync        = "sync"
	commandCutPower    = "cut"
	commandTornWrites  = "tear"
	commandIgnoreFsync = "lie"
	commandFailFsync   = "fail"
	commandClearFault  = "mend"
	commandReportSize  = "size " // followed by a number of bytes
	responseDone       = "done"
)

func (d *Disk) runCommand(command string) error {
	if text, ok := strings.CutPrefix(command, commandReportSize); ok {
		bytes, err := strconv.ParseUint(text, 10, 64)
		d.reportedBytes.Store(bytes)
		return err
	}

	switch command {
	case commandSync:
		return d.Sync()
	case commandCutPower:
		return d.CutPower()
	case commandTornWrites:
		return d.CutPowerWithTornWrites()
	case commandIgnoreFsync:
		d.SetFault(FaultIgnoreFsync)
	case commandFailFsync:
		d.SetFault(FaultFailFsync)
	case commandClearFault:
		d.SetFault(FaultNone)
	default:
		return fmt.Errorf("%q is nothing that a disk does", command)
	}
	return nil
}

// Serve mounts a disk in the empty directory dir. It then reads and executes commands until its
// input ends.
func Serve(dir string, in io.Reader, out io.Writer) (err error) {
	d, mountPoint, err := Mount(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, d.Close()) }()

	fmt.Fprintln(out, mountPoint)
	for lines := bufio.NewScanner(in); lines.Scan(); {
		if err := d.runCommand(lines.Text()); err != nil {
			return err
		}
		fmt.Fprintln(out, responseDone)
	}

	return nil
}

// Process is a child process that serves a simulated disk over FUSE.
type Process struct {
	// Dir is the disk's mount point.
	Dir string

	command *exec.Cmd
	in      io.WriteCloser
	out     *bufio.Reader
	stderr  bytes.Buffer
}

// Launch runs command as the child process that serves the disk. The command must call Serve with
// its standard input and output.
func Launch(command *exec.Cmd) (*Process, error) {
	p := &Process{command: command}
	command.Stderr = &p.stderr
	in, err := command.StdinPipe()
	if err != nil {
		return nil, err
	}

	out, err := command.StdoutPipe()
	if err != nil {
		return nil, err
	}

	p.in = in
	p.out = bufio.NewReader(out)
	if err := command.Start(); err != nil {
		return nil, err
	}

	p.Dir, err = p.readResponse()
	return p, err
}

// readResponse reads one line from the disk server process. If the read fails, the process is
// exiting, so readResponse waits for it and returns its stderr in the error.
func (p *Process) readResponse() (string, error) {
	line, err := p.out.ReadString('\n')
	if err != nil {
		return "", fmt.Errorf("the disk has ended: %w: %s", errors.Join(p.command.Wait()), p.stderr.String())
	}
	return strings.TrimSpace(line), nil
}

// Sync persists all unsynced data, so that it survives CutPower.
func (p *Process) Sync() error { return p.sendCommand(commandSync) }

// ReportSize makes the disk claim that it has the given size, all of it free.
func (p *Process) ReportSize(bytes uint64) error {
	return p.sendCommand(fmt.Sprint(commandReportSize, bytes))
}

// CutPower discards all unsynced data. The processes that use the disk must have exited first.
func (p *Process) CutPower() error { return p.sendCommand(commandCutPower) }

// CutPowerWithTornWrites calls Disk.CutPowerWithTornWrites.
func (p *Process) CutPowerWithTornWrites() error { return p.sendCommand(commandTornWrites) }

func (p *Process) sendCommand(command string) error {
	if _, err := fmt.Fprintln(p.in, command); err != nil {
		return err
	}
	_, err := p.readResponse()
	return err
}

// Close unmounts the disk and ends the process.
func (p *Process) Close() error {
	if err := p.in.Close(); err != nil {
		return err
	}
	if err := p.command.Wait(); err != nil {
		return fmt.Errorf("the disk: %w: %s", err, p.stderr.String())
	}
	return nil
}
