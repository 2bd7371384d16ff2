package apply

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/internal/quote"
	"github.com/multiraftd/multiraftd/internal/sleep"
)

const (
	retryInterval = time.Second
	// conflictRetriesMax limits how often a run without --wait plans again because the cluster
	// changed under it, for example when a Kafka client auto-creates a topic of the file.
	conflictRetriesMax = 3
)

var recordNamePattern = regexp.MustCompile(`^[-._A-Za-z0-9]{1,249}$`)

const help = `Create and change topics, users, permissions and cluster-wide defaults as a YAML or JSON
file describes them. If FILE is -, the file is read from stdin.

  defaults: {num.partitions: 6}
  topics:
    - name: orders
      partitions: 12
      replicas: 3
      retention: 7d
      config: {compression.type: zstd}
  users:
    - name: billing
      passwordFile: billing.password
      read: [orders]
      write: ["invoices.*"]
      groups: [billing]

mrctl applies only what has changed in the file since the last run, which it records in
the topic ` + RecordTopic + `. It reports changes that were made by hand, and keeps them.
With --adopt, the first run creates what is missing and changes nothing that exists.

A permission that leaves the file is revoked, and a user that leaves the file is deleted,
if mrctl apply created them. Topics are never deleted. A change that could delete records
needs "allowRecordDeletion: true" on its topic.`

// command holds the flags of "mrctl apply".
type command struct {
	*cli.Options
	name                string
	dryRun, check, json bool
	adopt               bool
	wait                time.Duration
}

// NewCommand returns the "mrctl apply" command.
func NewCommand(o *cli.Options) *cobra.Command {
	c := &command{Options: o}
	cmd := &cobra.Command{
		Use:   "apply FILE [--dry-run | --check] [--wait DURATION] [--name NAME]",
		Short: "Apply a file of topics, users and permissions",
		Long:  help,
		Example: cli.FormatExamples(
			"mrctl apply cluster.yaml --dry-run",
			"mrctl apply cluster.yaml",
			"mrctl apply payments.yaml --name payments --wait 5m",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd, args[0]) },
	}

	flags := cmd.Flags()
	flags.BoolVar(&c.dryRun, "dry-run", false, "print the changes without making them; fail if any would be refused")
	flags.BoolVar(&c.check, "check", false, "only validate the file, without a cluster or password files")
	flags.BoolVar(&c.adopt, "adopt", false,
		"in the first run, change nothing that exists, and take over the existing ACLs that the file lists")
	flags.BoolVar(&c.json, "json", false, "print the result as JSON, like -o json")
	flags.StringVar(&c.name, "name", DefaultName,
		"`name` of the record of earlier runs; use a different name for each file")
	cliutil.DurationVar(flags, &c.wait, "wait", 0,
		"keep retrying for this long while the cluster is not ready or a password file is missing")
	return cmd
}

func (c *command) validateFlags() error {
	switch {
	case c.dryRun && c.check:
		return cli.UsageError(errors.New("--dry-run and --check cannot be used together"))
	case c.wait < 0:
		return cli.UsageError(errors.New("--wait must not be negative"))
	case !recordNamePattern.MatchString(c.name):
		return cli.UsageError(fmt.Errorf("invalid --name %.80q: use 1 to 249 characters from a-z A-Z 0-9 . _ -",
			c.name))
	}
	return c.Validate()
}

func (c *command) run(cmd *cobra.Command, path string) error {
	if err := c.validateFlags(); err != nil {
		return err
	}
	if c.json {
		c.OutputFormat = "json"
	}

	file, err := Load(path, cmd.InOrStdin())
	if err != nil {
		return err
	}

	if c.check {
		return c.print(cmd, file.checkReport(), nil)
	}

	// Cache the password, because each attempt opens a new client.
	if _, err := c.LoginPassword(cmd.Context()); err != nil {
		return err
	}

	report, err := c.attemptUntilDone(cmd.Context(), file)
	return c.print(cmd, report, err)
}

// attemptUntilDone repeats the whole run while an error is transient and --wait allows it. An item
// that has to wait therefore does not delay the others.
func (c *command) attemptUntilDone(ctx context.Context, file *File) (*Report, error) {
	deadline := time.Now().Add(c.wait)
	earlier := &Report{}
	lastMessage := ""
	for retries := 0; ; retries++ {
		report, err := c.attempt(ctx, file, time.Until(deadline))
		report.includeEarlier(earlier)
		earlier = report

		errs := report.itemErrors()
		if err != nil {
			errs = []error{err}
		}

		i := slices.IndexFunc(errs, isTransient)
		mayRetry := time.Now().Before(deadline) || retries < conflictRetriesMax && slices.ContainsFunc(errs, isConflict)
		if i < 0 || !mayRetry || ctx.Err() != nil {
			return report, err
		}

		if message := errs[i].Error(); message != lastMessage {
			c.warn("retrying: " + message)
			lastMessage = message
		}
		if !sleep.For(ctx, retryInterval) {
			return report, ctx.Err()
		}
	}
}

func (c *command) attempt(ctx context.Context, file *File, waitLeft time.Duration) (report *Report, err error) {
	conn, err := c.OpenClient(ctx)
	if err != nil {
		return &Report{DryRun: c.dryRun}, err
	}

	r := newRunner(conn, file, Options{Name: c.name, Adopt: c.adopt, LoginUser: c.Login.User, Timeout: c.Timeout})
	r.leaseWaitMax = max(waitLeft, leaseTakeoverDelay+c.Timeout)
	r.warn = c.warn
	if c.dryRun {
		report, err = r.dryRun(ctx)
	} else {
		report, err = r.apply(ctx)
	}
	return report, errors.Join(err, conn.Close())
}

func (c *command) warn(message string) {
	fmt.Fprintf(c.Stderr, "mrctl: %s\n", quote.Printable(message))
}

// print prints the report, and returns the command's error. runErr is why the run stopped early.
func (c *command) print(cmd *cobra.Command, report *Report, runErr error) error {
	report.Items = output.EmptyIfNil(report.Items)
	if runErr == nil || len(report.Items) > 0 {
		if err := c.PrintJSONOrText(cmd.OutOrStdout(), report, report.WriteText); err != nil {
			return errors.Join(runErr, err)
		}
	}

	failures := report.itemErrors()
	for _, err := range failures {
		c.warn(err.Error())
	}

	switch {
	case runErr != nil:
		return runErr
	case c.check && len(failures) > 0:
		return fmt.Errorf("invalid topics and users: %d", len(failures))
	case c.check:
		c.warn("the file is valid")
		return nil
	}

	summary := fmt.Sprintf("%d changed, %d failed", report.changedCount(), len(failures))
	if c.dryRun {
		summary = fmt.Sprintf("dry run: %d to change, %d refused", report.changedCount(), len(failures))
	}
	if len(failures) > 0 {
		return errors.New(summary)
	}
	c.warn(summary)
	return nil
}
