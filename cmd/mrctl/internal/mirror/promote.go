package mirror

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/internal/mirror"
	"github.com/multiraftd/multiraftd/internal/quote"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

type promoteCommand struct {
	*cli.Options
	source     sourceFlag
	all, force bool
	quiet      time.Duration

	lastReason string
	printedAt  time.Time
}

func newPromoteCommand(o *cli.Options) *cobra.Command {
	p := &promoteCommand{Options: o}
	cmd := &cobra.Command{
		Use:   "promote (--source FILE | --force) (TOPIC... | --all)",
		Short: "Stop following the source, and make mirrored topics writable",
		Long: `Stop following the source, and make mirrored topics writable.

Stop the producers at the source first, and keep "mrctl mirror run" running. The command
waits until the source has not changed for --quiet and all its records are here. It then
promotes all selected topics atomically, and prints their end offsets (the cut).

If the source is lost, --force promotes the records that have arrived. A transaction may
then be incomplete.

Share groups (queues) are not copied. Without --force, the command prints how to continue
each one from its start offsets.`,
		Example: cli.FormatExamples(
			"mrctl mirror promote --source old.properties --all",
			"mrctl mirror promote --force orders payments",
		),
		Args: cobra.ArbitraryArgs,
		RunE: p.run,
	}

	p.source.bind(cmd)
	cmd.Flags().BoolVar(&p.all, "all", false, "promote all mirrored topics")
	cmd.Flags().BoolVar(&p.force, "force", false,
		"promote without the source, and give up the records that have not arrived")
	cliutil.DurationVar(cmd.Flags(), &p.quiet, "quiet", 10*time.Second,
		"time for which the source must receive no records")
	return cmd
}

func (p *promoteCommand) run(cmd *cobra.Command, topics []string) error {
	if err := checkTopicsOrAll(topics, p.all); err != nil {
		return err
	}
	if p.force {
		return p.runForced(cmd, topics)
	}

	return p.source.withClusters(cmd, p.Options, func(c *mirror.Clusters) error {
		cfg := mirror.PromoteConfig{
			Topics:       topics,
			Quiet:        p.quiet,
			StallTimeout: p.Timeout,
			OnWait:       p.printWaitReason,
			OnWarning:    p.warn,
		}
		result, err := mirror.Promote(cmd.Context(), c, cfg)
		if err != nil {
			return err
		}
		return p.printResult(cmd, result)
	})
}

func (p *promoteCommand) runForced(cmd *cobra.Command, topics []string) error {
	if cmd.Flags().Changed("source") || cmd.Flags().Changed("quiet") {
		return cli.UsageError(errors.New(
			"--force does not contact the source, so it takes neither --source nor --quiet"))
	}

	c, err := p.OpenClient(cmd.Context())
	if err != nil {
		return err
	}
	defer c.Close()

	result, err := mirror.ForcePromote(cmd.Context(), c, topics)
	if err != nil {
		return err
	}
	return p.printResult(cmd, result)
}

func (p *promoteCommand) printWaitReason(reason string) {
	if reason == p.lastReason || time.Since(p.printedAt) < cli.ProgressInterval {
		return
	}

	p.lastReason = reason
	p.printedAt = time.Now()
	fmt.Fprintf(p.Stderr, "waiting: %s\n", quote.Printable(reason))
}

func (p *promoteCommand) printResult(cmd *cobra.Command, result *multiraftv1.ListMirrorsResponse) error {
	for _, t := range result.GetTopics() {
		for _, f := range t.GetFaults() {
			p.warn(mirror.DescribeFault(t.GetName(), f))
		}
		for _, problem := range t.GetReport().GetProblems() {
			p.warn(problem.GetWhat() + ": " + problem.GetWhy())
		}
	}
	if p.all {
		for _, t := range result.GetSkippedTopics() {
			for _, problem := range t.GetProblems() {
				p.warn(problem.GetWhat() + ": " + problem.GetWhy())
			}
		}
	}

	return p.PrintJSONOrText(cmd.OutOrStdout(), newTopicStatuses(result.GetTopics()), func(w io.Writer) {
		for _, t := range result.GetTopics() {
			fmt.Fprintf(w, "promoted %s at offsets %s%s\n", t.GetName(), output.FormatList(t.GetCut()),
				formatLastLag(t))
		}
	})
}

func (p *promoteCommand) warn(message string) {
	fmt.Fprintf(p.Stderr, "mrctl: warning: %s\n", quote.Printable(message))
}

func formatLastLag(t *multiraftv1.MirroredTopic) string {
	switch {
	case !t.GetForced():
		return ""
	case t.GetReport() == nil:
		return "; the lag is unknown"
	}
	return fmt.Sprintf("; the last known lag is %d records, reported %s ago",
		t.GetReport().GetLag(), formatMillis(t.GetReportAgeMs()))
}
