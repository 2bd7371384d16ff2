package mirror

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/mirror"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

type promoteCommand struct {
	*cli.Options
	source     sourceFlag
	filters    filterFlags
	all, force bool
	cfg        mirror.PromoteConfig

	lastReason string
	printedAt  time.Time
}

// dryRunResult is the JSON output of a dry run.
type dryRunResult struct {
	Topics []string `json:"topics"`
	mirror.Findings
}

func newPromoteCommand(o *cli.Options) *cobra.Command {
	p := &promoteCommand{Options: o}
	cmd := &cobra.Command{
		Use:   "promote (--source FILE | --force) (TOPIC... | --all) [--dry-run]",
		Short: "Stop following the source, and make mirrored topics writable",
		Long: `Stop following the source, and make mirrored topics writable.

Stop the producers at the source first, and keep "mrctl mirror run" running. The command
waits until the source has not changed for --quiet, and all its records, settings,
committed offsets and queues are here. It then promotes all selected topics atomically, and
prints their end offsets (the cut). If anything is missing or unknown, it promotes nothing.

--dry-run changes nothing, and can run while the producers still write. It lists everything
that would block the promotion, and then exits with code 10.

--force promotes what has arrived, and lists what it gives up. A transaction may then be
incomplete. Without --source, that list comes from the copier's last reports.

If the copier runs with --no-protection, --no-schemas, --no-queues or --no-settings, give
this command the same flags.`,
		Example: cli.FormatExamples(
			"mrctl mirror promote --source old.properties --all --dry-run",
			"mrctl mirror promote --source old.properties --all",
			"mrctl mirror promote --force orders payments",
		),
		Args: cobra.ArbitraryArgs,
		RunE: p.run,
	}

	p.source.bind(cmd)
	p.filters.bindWithoutTopic(cmd)
	bindOmissions(cmd, &p.cfg.Omissions)
	cmd.Flags().StringArrayVar(&p.cfg.ResetGroups, "reset-group", nil,
		"give the consumer group with this `name` the source's offsets in place of its own; can be repeated")
	cmd.Flags().BoolVar(&p.all, "all", false, "promote all mirrored topics")
	cmd.Flags().BoolVar(&p.force, "force", false, "promote despite all obstacles, and list what that gives up")
	cmd.Flags().BoolVar(&p.cfg.DryRun, "dry-run", false, "change nothing, and list what would block the promotion")
	cliutil.DurationVar(cmd.Flags(), &p.cfg.Quiet, "quiet", 10*time.Second,
		"time for which the source must receive no records")
	return cmd
}

func (p *promoteCommand) run(cmd *cobra.Command, names []string) error {
	if err := checkTopicsOrAll(names, p.all); err != nil {
		return err
	}

	topics, groups, err := p.filters.parse()
	if err != nil {
		return err
	}

	p.cfg.Topics, p.cfg.ExcludeTopics, p.cfg.Groups = names, topics.Exclude, groups
	p.cfg.Timeout, p.cfg.ExtendsTimeout = p.Timeout, !cmd.Flags().Changed("timeout")
	p.cfg.OnWait = p.printWaitReason
	if p.force && !cmd.Flags().Changed("source") {
		return p.runWithoutSource(cmd)
	}

	promote := mirror.Promote
	if p.force {
		promote = mirror.ForcePromoteWithSource
	}

	return p.source.withClusters(cmd, p.Options, func(c *clusters.Pair) error {
		result, err := promote(cmd.Context(), c, p.cfg)
		if err != nil && p.force {
			return fmt.Errorf("%w; if the source is lost, omit --source", err)
		}
		if err != nil {
			return err
		}
		return p.printResult(cmd, result)
	})
}

func (p *promoteCommand) runWithoutSource(cmd *cobra.Command) error {
	if slices.ContainsFunc([]string{"quiet", "group", "exclude-group", "reset-group"}, cmd.Flags().Changed) {
		return cli.UsageError(errors.New("--quiet and the flags for consumer groups need --source"))
	}

	c, err := p.OpenClient(cmd.Context())
	if err != nil {
		return err
	}
	defer c.Close()

	result, err := mirror.ForcePromote(cmd.Context(), c, p.cfg)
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
	fmt.Fprintf(p.Stderr, "waiting: %s\n", usertext.Printable(reason))
}

func (p *promoteCommand) printResult(cmd *cobra.Command, result *mirror.Promotion) error {
	if p.cfg.DryRun {
		return p.printDryRun(cmd, result)
	}

	for _, r := range result.Obstacles {
		p.warn("given up: " + r.What + ": " + r.Why)
	}
	for _, r := range result.Notes {
		text := r.What + ": " + r.Why
		if r.Try != "" {
			text += ": " + r.Try
		}
		p.warn(text)
	}

	statuses := newTopicStatuses(result.Topics)
	for i, s := range statuses {
		statuses[i].Obstacles = toHealthReasons(slices.DeleteFunc(slices.Clone(result.Obstacles),
			func(r safety.Risk) bool { return r.Topic != "" && r.Topic != s.Topic }))
	}

	return p.PrintJSONOrText(cmd.OutOrStdout(), statuses, func(w io.Writer) {
		for _, t := range result.Topics {
			lag := ""
			if !cmd.Flags().Changed("source") {
				lag = formatLastLag(t)
			}
			fmt.Fprintf(w, "promoted %s at offsets %s%s\n", t.GetName(), output.FormatList(t.GetCut()), lag)
		}
	})
}

func (p *promoteCommand) printDryRun(cmd *cobra.Command, result *mirror.Promotion) error {
	toFindings := func(risks safety.Risks) []mirror.Finding {
		findings := []mirror.Finding{}
		for _, r := range risks {
			findings = append(findings, mirror.Finding{Subject: r.What, Message: r.Why, Fix: r.Try})
		}
		return findings
	}

	var r dryRunResult
	r.Problems, r.Notes = toFindings(result.Obstacles), toFindings(result.Notes)
	for _, t := range result.Topics {
		r.Topics = append(r.Topics, t.GetName())
	}

	return printWithFindings(cmd, p.Options, r, r.Findings, func(w io.Writer) {
		fmt.Fprintf(w, "dry run: nothing was changed; topics: %d, problems: %d\n", len(r.Topics), len(r.Problems))
	})
}

func (p *promoteCommand) warn(message string) {
	fmt.Fprintf(p.Stderr, "mrctl: warning: %s\n", usertext.Printable(message))
}

func formatLastLag(t *multiraftv1.MirroredTopic) string {
	switch r := t.GetReport(); {
	case r == nil:
		return "; the lag is unknown"
	case r.GetLagUnknown():
		return fmt.Sprintf("; the lag is unknown, and the copy was last known to be complete %s ago",
			formatMillis(r.GetLagMs()+t.GetReportAgeMs()))
	default:
		return fmt.Sprintf("; the last known lag is %d records, reported %s ago",
			r.GetLag(), formatMillis(t.GetReportAgeMs()))
	}
}
