package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"syscall"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/cmd/internal/buildinfo"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
)

// version is set at link time with -ldflags "-X main.version=v1.2.3". releaseVersion is the version
// that the program prints.
var (
	version        string
	releaseVersion = buildinfo.Version(version)
)

// gcPercent is mrbench's GOGC. The high value spends memory to save CPU time, because on a small
// machine the benchmark shares CPUs with the nodes.
const gcPercent = 400

func main() {
	debug.SetGCPercent(gcPercent)
	ctx, cancel := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// After the first signal, restore default signal handling, so that a second signal kills
	// mrbench.
	context.AfterFunc(ctx, cancel)
	code := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	cancel()
	os.Exit(code)
}

// run executes a command line and returns the exit code. Tests call it instead of main.
func run(ctx context.Context, args []string, stdout, stderr io.Writer, dial ...grpc.DialOption) int {
	root := newRootCommand(dial...)
	root.SetArgs(args)
	root.SetOut(stdout)
	root.SetErr(stderr)

	// Create the completion command after SetOut, because cobra captures the output writer at
	// creation.
	root.InitDefaultCompletionCmd()
	for _, cmd := range root.Commands() {
		if !cmd.Runnable() { // a parent command that only has subcommands, such as "completion"
			cmd.Args = root.Args
			cmd.RunE = root.RunE
		}
	}

	err := root.ExecuteContext(ctx)
	if err == nil {
		return exitOK
	}

	fmt.Fprintf(stderr, "mrbench: %v\n", err)
	code := exitCode(err)
	if code == exitUsage {
		fmt.Fprintln(stderr, `Try "mrbench --help".`)
	}
	return code
}

func newRootCommand(dial ...grpc.DialOption) *cobra.Command {
	root := &cobra.Command{
		Use:           "mrbench",
		Short:         "Benchmark a multiraftd cluster and verify the stored records",
		SilenceErrors: true,
		SilenceUsage:  true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return asUsageError(cliutil.WithDetailedArgErrors(cobra.NoArgs)(cmd, args))
			}
			cmd.SetOut(cmd.ErrOrStderr()) // print help to stderr; stdout is for results
			if err := cmd.Help(); err != nil {
				return err
			}
			return asUsageError(fmt.Errorf("%s needs a command", cmd.CommandPath()))
		},
		Args:    cobra.ArbitraryArgs,
		Version: releaseVersion,
		Example: "  mrbench append --topic bench --create --partitions 12 --verify\n  mrbench read --topic bench",
	}

	root.SetVersionTemplate("mrbench {{.Version}} (" + runtime.Version() + ")\n")
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return asUsageError(cliutil.ExplainFlagError(cmd, err))
	})
	root.AddCommand(
		newBenchCommand("append", "Produce records from many clients, and measure throughput and latency",
			"--topic bench --create --partitions 12 --size 1024 --duration 30s --verify", true, runAppendCommand, dial),
		newBenchCommand("read", "Consume all partitions of a topic as fast as possible, and measure throughput",
			"--topic bench --clients 4", false, runReadCommand, dial),
		newBenchCommand("mixed", "Produce and consume records at the same time, and measure the throughput of both",
			"--topic bench --create --partitions 12 --rate 10000 --duration 30s", true, runProduceAndConsume, dial),
		&cobra.Command{
			Use:     "version",
			Short:   "Print the version",
			Example: "  mrbench version",
			Args:    rejectPositionalArgs,
			RunE: func(cmd *cobra.Command, _ []string) error {
				_, err := fmt.Fprintf(cmd.OutOrStdout(), "mrbench %s (%s)\n", releaseVersion, runtime.Version())
				return err
			},
		})
	return root
}

func newBenchCommand(name, short, exampleFlags string, producesRecords bool,
	runCommand func(context.Context, *benchJob) error, dial []grpc.DialOption,
) *cobra.Command {
	o := &options{dialOptions: dial}
	cmd := &cobra.Command{
		Use:     name + " --topic T",
		Short:   short,
		Example: "  mrbench " + name + " " + exampleFlags,
		Args:    rejectPositionalArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := o.validate(producesRecords); err != nil {
				return err
			}

			return runJob(cmd.Context(),
				&benchJob{
					options:     o,
					commandName: name,
					stdin:       cmd.InOrStdin(),
					stdout:      cmd.OutOrStdout(),
					stderr:      cmd.ErrOrStderr(),
				}, runCommand)
		},
	}

	o.bindFlags(cmd.Flags())
	return cmd
}

func rejectPositionalArgs(cmd *cobra.Command, args []string) error {
	return asUsageError(cliutil.WithDetailedArgErrors(cobra.NoArgs)(cmd, args))
}
