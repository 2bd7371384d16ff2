package localcluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
	"time"
)

// Process is one run of a server, which may be multiraftd or another program.
type Process struct {
	cmd      *exec.Cmd
	signaled atomic.Bool   // set once this package has signaled the process
	exited   chan struct{} // closed when the process has exited and exitErr is set
	exitErr  error
}

// StartProcess starts a command with its output appended to the file log.
func StartProcess(cmd *exec.Cmd, log string) (*Process, error) {
	out, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, fmt.Errorf("opening a log: %w", err)
	}
	defer out.Close() // The child process has its own file descriptor for the log.

	cmd.Stdout = out
	cmd.Stderr = out
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("starting %s: %w", cmd.Path, err)
	}

	p := &Process{cmd: cmd, exited: make(chan struct{})}
	go p.wait()
	return p, nil
}

func (p *Process) wait() {
	p.exitErr = p.cmd.Wait()
	close(p.exited)
}

// Kill sends SIGKILL and waits for the exit. It returns the time just before the signal.
func (p *Process) Kill() (time.Time, error) { return p.signalAndWait(syscall.SIGKILL) }

// Stop sends SIGTERM and waits for the exit.
func (p *Process) Stop() error {
	_, err := p.signalAndWait(syscall.SIGTERM)
	return err
}

// KillAll simulates a power cut: it sends SIGKILL to all processes, and only then waits for them.
func KillAll(processes ...*Process) error {
	var errs []error
	for _, p := range processes {
		errs = append(errs, p.signal(syscall.SIGKILL))
	}

	if err := errors.Join(errs...); err != nil {
		return err
	}

	for _, p := range processes {
		<-p.exited
	}
	return nil
}

// signalAndWait sends a signal and waits for the exit. It returns the time just before the signal.
func (p *Process) signalAndWait(signal syscall.Signal) (time.Time, error) {
	at := time.Now()
	if err := p.signal(signal); err != nil {
		return at, err
	}
	<-p.exited
	return at, nil
}

func (p *Process) signal(signal syscall.Signal) error {
	p.signaled.Store(true)
	if err := p.cmd.Process.Signal(signal); err != nil {
		return fmt.Errorf("sending %v to process %d: %w", signal, p.cmd.Process.Pid, err)
	}
	return nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Running reports whether the process has not exited yet.
func (p *Process) Running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}
