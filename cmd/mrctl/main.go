package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/apply"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/backup"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cluster"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/consumer"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/kubernetes"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/mirror"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/queue"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/records"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/remote"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/schema"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/security"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/top"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/topic"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/trace"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/txn"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// Catch SIGPIPE, so that a closed pipe ("| head") causes a write error instead of killing
	// mrctl. If mrctl ignored the signal, the commands of "queue work" would ignore it too.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	code := run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// run executes one mrctl command line and returns the exit code. Tests call it in place of main.
func run(ctx context.Context, args []string, stdin io.Reader, out, stderr io.Writer, dial ...grpc.DialOption) int {
	o := cli.NewOptions(version, out, stderr)
	o.DialOptions = dial

	root := newRootCommand(o)
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(o.Stdout)
	root.SetErr(o.Stderr)

	// Add the built-in commands after SetOut, because cobra's completion command captures the
	// output writer at creation.
	addHelpAndCompletionCommands(root)
	configureUsageErrors(root)

	if err := checkArgsForMistakes(args); err != nil {
		fmt.Fprintf(o.Stderr, "mrctl: %v\n", err)
		return cli.ExitUsage
	}

	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return cli.ExitOK
	}

	code := cli.ExitCode(err)
	if !errors.Is(err, cli.ErrCheckFailed) {
		fmt.Fprintf(o.Stderr, "mrctl: %v\n", err)
	}
	if e, ok := errors.AsType[*client.Error](err); ok && e.Reason == client.NoLeader {
		fmt.Fprintln(o.Stderr, "mrctl: run \"mrctl cluster health\" to find out why there is no leader")
	}
	if code == cli.ExitOutcomeUnknown {
		fmt.Fprintln(o.Stderr, "mrctl: check whether the command took effect before you repeat it; "+
			"\"mrctl cluster health\" shows whether the cluster is available")
	}
	if code == cli.ExitUnreachable && errors.Is(err, client.ErrUnreachable) {
		fmt.Fprintf(o.Stderr, "mrctl: %s\n", o.ClusterUnreachableHint(cmd))
	}
	if code == cli.ExitUsage {
		fmt.Fprintf(o.Stderr, "Try \"%s --help\".\n", cmd.CommandPath())
	}
	return code
}

func newRootCommand(o *cli.Options) *cobra.Command {
	root := &cobra.Command{
		Use:   "mrctl",
		Short: "Produce and consume records, and administer a multiraftd cluster",
		Long: `mrctl produces and consumes records, and administers a multiraftd cluster.

mrctl connects to the client (gRPC) addresses of the nodes, not to their Kafka
addresses. Results are written to stdout; progress, warnings and errors are written to
stderr.`,
		Example: cli.FormatExamples(
			"mrctl topic create orders",
			"echo hello | mrctl produce orders",
			"mrctl consume orders",
			"mrctl --addr node1.example:7071,node2.example:7071 cluster health",
		),
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          cobra.NoArgs,
		RunE:          cli.RequireSubcommand,
		Version:       versionString(),
	}

	root.SetVersionTemplate(formatVersionLine("{{.Version}}"))
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return cli.UsageError(cliutil.ExplainFlagError(cmd, addKafkaToolFlagHint(cmd, err)))
	})
	o.BindFlags(root.PersistentFlags())
	root.AddCommand(
		topic.NewCommand(o),
		records.NewAppendCommand(o),
		records.NewReadCommand(o),
		records.NewCopyCommand(o),
		consumer.NewCommand(o),
		queue.NewCommand(o),
		txn.NewCommand(o),
		schema.NewCommand(o),
		cluster.NewCommand(o),
		cluster.NewNodeCommand(o),
		cluster.NewPartitionCommand(o),
		cluster.NewRaftGroupCommand(o),
		security.NewLoginCommand(o),
		security.NewLogoutCommand(o),
		security.NewTokenCommand(o),
		security.NewUserCommand(o),
		security.NewACLCommand(o),
		security.NewQuotaCommand(o),
		top.NewCommand(o),
		apply.NewCommand(o),
		apply.NewExportCommand(o),
		backup.NewCommand(o),
		backup.NewRestoreCommand(o),
		mirror.NewCommand(o),
		remote.NewCommand(o),
		kubernetes.NewCommand(o),
		trace.NewCommand(o),
		security.NewCertCommand(o),
		newVersionCommand(o),
	)
	return root
}

// configureUsageErrors sets up the handling of command-line mistakes for cmd and all its
// subcommands:
//
//   - Argument errors exit with ExitUsage.
//   - Mistyped commands get "did you mean" suggestions.
//   - Running a parent command without a subcommand is a usage error. By default, cobra would let a
//     bare "mrctl completion" succeed.
func configureUsageErrors(cmd *cobra.Command) {
	if !cmd.Runnable() {
		cmd.RunE = cli.RequireSubcommand
	}
	if rule := cmd.Args; rule != nil {
		check := cliutil.WithDetailedArgErrors(rule)
		cmd.Args = func(cmd *cobra.Command, args []string) error { return cli.UsageError(check(cmd, args)) }
	}

	cmd.SuggestFor = commandSynonyms[cmd.CommandPath()]
	for _, sub := range cmd.Commands() {
		configureUsageErrors(sub)
	}
}
