package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/queuecontrol"
)

type workOptions struct {
	*cli.Options
	parallel                    number
	jobTimeout, shutdownTimeout time.Duration
	failurePauseMax             time.Duration
	stdinFormat                 string
	delayByExitCode             map[int]time.Duration
}

func newWorkCommand(o *cli.Options) *cobra.Command {
	w := &workOptions{Options: o, parallel: number{value: 1}, delayByExitCode: map[int]time.Duration{}}
	cmd := &cobra.Command{
		Use:   "work QUEUE [flags] -- COMMAND [ARGUMENT]...",
		Short: "Run a command for each record of a queue",
		Long: `Run a command for each record of a queue, and renew the record's lock while it runs.

The command is started without a shell, and reads the record's value from stdin. Its
environment has MULTIRAFT_JOB_QUEUE, MULTIRAFT_JOB_TOPIC, MULTIRAFT_JOB_PARTITION,
MULTIRAFT_JOB_OFFSET and MULTIRAFT_JOB_ATTEMPT. A record can be delivered more than once.

Exit code 0 accepts the record, and 65 rejects it without further attempts. Any other
result is a failed attempt. If the command cannot start, mrctl returns the record to the
queue and exits. It also does so if two records end with exit code 126 or 127 before any
job has succeeded. After five consecutive failures, it slows down until a job succeeds.

On SIGTERM, SIGHUP or Ctrl-C, mrctl waits up to --shutdown-timeout for the running
commands. It then kills them, and returns their records without counting the attempt.`,
		Example: cli.FormatExamples(
			"mrctl queue work mailer --parallel 8 -- ./send.sh",
			"mrctl queue work videos --job-timeout 4h --stdin json -- python3 encode.py",
		),
		Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := w.validate(cmd, args); err != nil {
				return cli.UsageError(err)
			}
			return w.work(cmd.Context(), args[0], args[1:])
		},
	}

	f := cmd.Flags()
	f.Var(&w.parallel, "parallel", "number of commands that run concurrently")
	cliutil.DurationVar(f, &w.jobTimeout, "job-timeout", client.DefaultJobTimeout,
		"kill a command after this time, and count the attempt as failed; 0 means no limit")
	cliutil.DurationVar(f, &w.shutdownTimeout, "shutdown-timeout", client.DefaultShutdownTimeout,
		"how long running commands may continue after SIGTERM or Ctrl-C")
	cliutil.DurationVar(f, &w.failurePauseMax, "failure-pause-max", client.DefaultFailurePauseMax,
		"longest pause between jobs while they keep failing; 0 means no pause")
	f.Func("retry-delay", "retry a job after this time instead of the backoff if it exits with this code, given as "+
		"`CODE=DURATION`; can be repeated", w.addRetryDelay)
	f.StringVar(&w.stdinFormat, "stdin", "value",
		"`format` of the command's input: value, or json for the record with its key and headers")
	return cmd
}

func (w *workOptions) addRetryDelay(text string) error {
	codeText, delayText, _ := strings.Cut(text, "=")
	code, err := strconv.Atoi(strings.TrimSpace(codeText))
	if err != nil || code < 1 || code > 255 || code == exitReject {
		return errors.New("want an exit code from 1 to 255 except 65, and a duration, as in 75=10m")
	}

	delay, err := cliutil.ParseDuration(delayText)
	if err == nil && (delay < 0 || delay > queuecontrol.DelayMax) {
		return errors.New("the delay must be from 0 to 365 days")
	}

	w.delayByExitCode[code] = delay
	return err
}

func (w *workOptions) validate(cmd *cobra.Command, args []string) error {
	w.stdinFormat = strings.ToLower(strings.TrimSpace(w.stdinFormat))
	switch dash := cmd.ArgsLenAtDash(); {
	case len(args) < 2 || dash < 0 || dash > 1:
		// Without the separator, mrctl would take the command's flags for its own.
		return errors.New("put the command after the queue and --, as in: mrctl queue work mailer -- ./send.sh")
	case w.parallel.value < 1 || w.parallel.value > client.ParallelJobsMax:
		return fmt.Errorf("--parallel must be between 1 and %d", client.ParallelJobsMax)
	case w.jobTimeout < 0 || w.shutdownTimeout < 0:
		return errors.New("--job-timeout and --shutdown-timeout must not be negative")
	case w.failurePauseMax < 0:
		return errors.New("--failure-pause-max must not be negative")
	case w.stdinFormat != "value" && w.stdinFormat != "json":
		return fmt.Errorf("--stdin must be value or json, not %q", w.stdinFormat)
	}

	if cmd.Flags().Changed("timeout") && !cmd.Flags().Changed("job-timeout") {
		fmt.Fprintln(w.Stderr, "mrctl: warning: --timeout limits neither the worker nor its jobs; use --job-timeout")
	}
	return checkExecutable(args[1])
}

func (w *workOptions) work(ctx context.Context, queue string, args []string) error {
	c, err := w.OpenClient(ctx)
	if err != nil {
		return err
	}

	ctx, stop := context.WithCancel(ctx)
	defer stop()

	// A closing terminal does not signal the commands, which have their own process groups.
	if !signal.Ignored(syscall.SIGHUP) { // nohup ignores the signal
		var stopNotifying context.CancelFunc
		ctx, stopNotifying = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stopNotifying()
	}

	// Once the reader of a pipe has exited, every command that prints would fail.
	stopWatching := w.Stdout.NotifyPipeClosed(stop)
	defer stopWatching()

	unregister := context.AfterFunc(ctx, func() {
		fmt.Fprintf(w.Stderr, "mrctl: stopping; running jobs have %v to finish\n", w.shutdownTimeout)
	})
	defer unregister()

	r := &jobRunner{
		queue:           queue,
		args:            args,
		sendsJSON:       w.stdinFormat == "json",
		stdout:          w.Stdout.Writer,
		stderr:          w.RawStderr,
		delayByExitCode: w.delayByExitCode,
	}
	cfg := client.WorkConfig{ // here, 0 would select the default
		Parallel:        int(w.parallel.value),
		JobTimeout:      cmp.Or(w.jobTimeout, -1),
		ShutdownTimeout: cmp.Or(w.shutdownTimeout, -1),
		FailurePauseMax: cmp.Or(w.failurePauseMax, -1),
	}
	return errors.Join(c.WorkWith(ctx, queue, cfg, r.run), c.Close())
}
