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

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	// A reader that went away ("| head") shows as a failed write, not as a signal that kills.
	signal.Ignore(syscall.SIGPIPE)
	code := run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// run is main without the process.
func run(ctx context.Context, args []string, stdin io.Reader, out, stderr io.Writer) int {
	o := &options{stdout: &stdout{Writer: out}, stderr: &together{Writer: stderr}}
	o.ask = o.askTerminal
	root := newRoot(o)
	root.SetArgs(args)
	root.TraverseChildren = hasTwoPasswords(root, args)
	root.SetIn(stdin)
	root.SetOut(o.stdout)
	root.SetErr(o.stderr)
	addBuiltins(root) // after SetOut, because the completion command keeps the writer
	finish(root)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return exitDone
	}
	code := exitCode(err)
	if !errors.Is(err, errNo) {
		fmt.Fprintf(stderr, "mrctl: %v\n", err)
	}
	if e, ok := errors.AsType[*client.Error](err); ok && e.Reason == client.NoLeader {
		fmt.Fprintln(stderr, "mrctl: run \"mrctl cluster health\" to find out why there is no leader")
	}
	if code == exitUnreachable {
		fmt.Fprintf(stderr, "mrctl: %s\n", o.askedWhom(cmd))
	}
	if code == exitUsage {
		fmt.Fprintf(stderr, "Try \"%s --help\".\n", cmd.CommandPath())
	}
	return code
}

// hasTwoPasswords says that the command gives somebody a password. Then --password-file means that one's behind the command, and before it
// that of who asks, as usual.
func hasTwoPasswords(root *cobra.Command, args []string) bool {
	cmd, _, err := root.Find(args)
	return err == nil && cmd.Flags().Lookup(passwordFlag) != root.PersistentFlags().Lookup(passwordFlag) && cmd.Flags().Lookup(passwordFlag) != nil
}

func newRoot(o *options) *cobra.Command {
	root := &cobra.Command{
		Use:   "mrctl",
		Short: "Produce and consume records, and administer a multiraftd cluster",
		Long: `mrctl produces and consumes records, and administers a multiraftd cluster.

mrctl connects to the client (gRPC) addresses of the nodes, not to their Kafka
addresses. Results are written to stdout; progress, warnings and errors are written to
stderr.`,
		Example: examples(
			"mrctl topic create orders",
			"echo hello | mrctl produce orders",
			"mrctl consume orders",
			"mrctl --addr node1.example:7071,node2.example:7071 cluster health",
		),
		SilenceErrors: true,
		SilenceUsage:  true,
		Args:          cobra.NoArgs,
		RunE:          needCommand,
		Version:       versionString(),
	}
	root.SetVersionTemplate(versionLine("{{.Version}}"))
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error { return usage(cliutil.Flag(cmd, foreign(cmd, err))) })
	o.bind(root.PersistentFlags())
	root.AddCommand(newTopic(o), newAppend(o), newRead(o), newConsumer(o), newCluster(o), newNode(o), newPartition(o), newGroup(o),
		newUser(o), newACL(o), newBackup(o), newRestore(o), newTrace(o), newCert(o), newVersion(o))
	return root
}

// needCommand is what a command does that only groups others.
func needCommand(cmd *cobra.Command, _ []string) error {
	cmd.SetOut(cmd.ErrOrStderr()) // stdout is for data
	if err := cmd.Help(); err != nil {
		return err
	}
	return usage(fmt.Errorf("%s needs a subcommand", cmd.CommandPath()))
}

// finish makes every complaint about arguments a usage error, also of what cobra brings along, whose groups print
// their help as if it had been asked for.
func finish(cmd *cobra.Command) {
	if !cmd.Runnable() {
		cmd.RunE = needCommand
	}
	if rule := cmd.Args; rule != nil {
		check := cliutil.Args(rule)
		cmd.Args = func(cmd *cobra.Command, args []string) error { return usage(check(cmd, args)) }
	}
	cmd.SuggestFor = otherWords[cmd.CommandPath()]
	for _, sub := range cmd.Commands() {
		finish(sub)
	}
}
