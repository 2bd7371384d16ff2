package mirror

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/mirror"
	"github.com/multiraftd/multiraftd/mirror/clusters"
)

func newCheckCommand(o *cli.Options) *cobra.Command {
	var source sourceFlag
	var filters filterFlags
	var omissions clusters.Omissions
	cmd := &cobra.Command{
		Use:   "check --source FILE [--topic REGEXP]... [--group REGEXP]...",
		Short: "List what would not carry over from the source",
		Long: `List what would not carry over from the source, with a fix for each item.

The command changes nothing. It reads the oldest batch of each partition, and searches for
up to --timeout in topics that allow records above this cluster's limits. For topics that
are mirrored already, it lists what would need a repair before a promotion.

It exits with code 10 if it finds a problem. Notes do not change the exit code.`,
		Example: cli.FormatExamples("mrctl mirror check --source old.properties"),
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			topics, groups, err := filters.parse()
			if err != nil {
				return err
			}

			return source.withClusters(cmd, o, func(c *clusters.Pair) error {
				result, err := mirror.Check(cmd.Context(), c,
					mirror.CheckConfig{Topics: topics, Groups: groups, Omissions: omissions, ScanTime: o.Timeout})
				if err != nil {
					return err
				}

				return printWithFindings(cmd, o, result, result.Findings, func(w io.Writer) {
					fmt.Fprintf(w, "topics: %d, partitions: %d, consumer groups: %d, queues: %d, problems: %d\n",
						result.Topics, result.Partitions, result.Groups, result.Queues, len(result.Problems))
				})
			})
		},
	}

	source.bind(cmd)
	filters.bind(cmd)
	bindOmissions(cmd, &omissions)
	return cmd
}

// printWithFindings prints a result, and returns cli.ErrCheckFailed if it has problems.
func printWithFindings(cmd *cobra.Command, o *cli.Options, result any, f mirror.Findings, text func(io.Writer)) error {
	err := o.PrintJSONOrText(cmd.OutOrStdout(), result, func(w io.Writer) {
		text(w)
		printFindings(w, "problem", f.Problems)
		printFindings(w, "note", f.Notes)
	})

	if err == nil && len(f.Problems) > 0 {
		return cli.ErrCheckFailed
	}
	return err
}

func printFindings(w io.Writer, label string, findings []mirror.Finding) {
	for _, f := range findings {
		fmt.Fprintf(w, "%s: %s\n", label, usertext.Printable(f.Subject+": "+f.Message))
		if f.Fix != "" {
			fmt.Fprintf(w, "  fix: %s\n", usertext.Printable(f.Fix))
		}
	}
}
