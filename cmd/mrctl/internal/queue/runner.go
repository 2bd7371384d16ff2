package queue

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/internal/recordtext"
	"github.com/multiraftd/multiraftd/internal/usertext"
)

// Exit codes of a job's command. Shells and env report a failed start with the last two.
const (
	exitReject        = 65 // EX_DATAERR in sysexits.h
	exitNotExecutable = 126
	exitNotFound      = 127
)

// killDelay is the time between SIGTERM and SIGKILL. Client.Work waits longer for a handler.
const killDelay = 3 * time.Second

// jobRunner starts one process per job.
type jobRunner struct {
	queue           string
	args            []string
	sendsJSON       bool
	stdout, stderr  io.Writer
	delayByExitCode map[int]time.Duration
	hasSucceeded    atomic.Bool
	firstUnstarted  atomic.Value // the location of the first job that exited with 126 or 127
}

// checkExecutable finds most commands that cannot start before any record is locked.
func checkExecutable(name string) error {
	_, err := exec.LookPath(name)
	if err == nil {
		return nil
	}

	file, statErr := os.Stat(name)
	isFile := statErr == nil && !file.IsDir()
	switch {
	case isFile && filepath.Base(name) == name:
		err = fmt.Errorf("%w; for the file in this directory, write %s", err, usertext.Word("./"+name))
	case isFile:
		err = fmt.Errorf("%w; make the file executable with chmod +x", err)
	case strings.ContainsAny(name, " |;>="):
		err = fmt.Errorf("%w; pass each argument separately, or use sh -c for shell syntax", err)
	}
	return fmt.Errorf("cannot start the command: %w", err)
}

// run is a client.JobHandler. Only stdin depends on the record's contents, so no record can keep
// the command from starting.
func (r *jobRunner) run(ctx context.Context, job client.Job) error {
	input := bytes.NewBuffer(job.Value)
	if r.sendsJSON {
		input = &bytes.Buffer{}
		fields := recordtext.JobFields{Topic: job.Topic, Attempt: job.Attempt}
		if err := recordtext.WriteJobJSON(input, fields, job.Partition, &job.Record); err != nil {
			return err
		}
	}

	stdin, err := openInput(input)
	if err != nil {
		return fmt.Errorf("%w, because it cannot prepare the command's input: %w", client.ErrStopWork, err)
	}
	defer func() { _ = stdin.Close() }() // the input is only in memory

	cmd := exec.CommandContext(ctx, r.args[0], r.args[1:]...)
	cmd.Stdin = stdin
	cmd.Stdout = r.stdout
	cmd.Stderr = r.stderr
	cmd.WaitDelay = killDelay
	cmd.Env = append(os.Environ(),
		cliutil.JobQueueEnv+"="+r.queue,
		cliutil.JobTopicEnv+"="+job.Topic,
		fmt.Sprint(cliutil.JobPartitionEnv+"=", job.Partition),
		fmt.Sprint(cliutil.JobOffsetEnv+"=", job.Offset),
		fmt.Sprint(cliutil.JobAttemptEnv+"=", job.Attempt),
	)

	err = runInProcessGroup(cmd)
	code := cmd.ProcessState.ExitCode()
	switch delay, hasDelay := r.delayByExitCode[code]; {
	case err == nil, errors.Is(err, exec.ErrWaitDelay): // a background process may still hold stdin
		r.hasSucceeded.Store(true)
		return nil
	case ctx.Err() != nil:
		return err
	case hasDelay:
		return client.RetryAfter(delay, err)
	case code == exitReject:
		return fmt.Errorf("%w: %w", client.ErrRejectJob, err)
	case cmd.Process == nil, (code == exitNotExecutable || code == exitNotFound) && r.isCommandAtFault(job):
		return fmt.Errorf("%w, because %w", client.ErrStopWork, r.startError(err))
	case code == exitNotExecutable, code == exitNotFound:
		return r.startError(err)
	}
	return err
}

func (r *jobRunner) startError(cause error) error {
	return fmt.Errorf("%s or a program that it needs cannot start: %w; "+
		"a script needs a first line such as #!/bin/sh, and LF line endings", r.args[0], cause)
}

// isCommandAtFault reports whether exit code 126 or 127 should stop the worker. That takes two
// different records, because a record that stopped every new worker would block the queue.
func (r *jobRunner) isCommandAtFault(job client.Job) bool {
	r.firstUnstarted.CompareAndSwap(nil, job.String())
	return !r.hasSucceeded.Load() && r.firstUnstarted.Load() != job.String()
}
