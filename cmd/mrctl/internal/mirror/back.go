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

func newBackCommand(o *cli.Options) *cobra.Command {
	var source sourceFlag
	var all bool
	cmd := &cobra.Command{
		Use:   "back --source FILE (TOPIC... | --all)",
		Short: "Copy the records written since the promotion back to Kafka",
		Long: `Copy the records written since the promotion back to Kafka, with the committed offsets.

Stop the producers, the consumers and "mrctl mirror run" first. Records keep their
partition, timestamp, key and headers. Their offsets can change, so committed offsets are
translated. The command exits with code 10 if a consumer group's offsets were not copied.

You can interrupt the command and run it again. To make that safe, it turns off retention
and compaction of the topics here, and suspends their compaction and timestamp settings at
the source. It prints how to restore them.`,
		Example: cli.FormatExamples("mrctl mirror back --source old.properties --all"),
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, topics []string) error {
			if err := checkTopicsOrAll(topics, all); err != nil {
				return err
			}

			return source.withClusters(cmd, o, func(c *clusters.Pair) error {
				result, err := mirror.Back(cmd.Context(), c, topics)
				if err != nil {
					printFindings(o.Stderr, "note", result.Notes)
					return err
				}
				return printWithFindings(cmd, o, result, result.Findings, func(w io.Writer) { printBack(w, result) })
			})
		},
	}

	source.bind(cmd)
	cmd.Flags().BoolVar(&all, "all", false, "select all topics that were mirrored from the source")
	return cmd
}

func printBack(w io.Writer, result *mirror.BackResult) {
	for _, t := range result.Topics {
		fmt.Fprintf(w, "topic %s: records copied: %d, already at the source: %d\n", t.Topic, t.Copied, t.Verified)
	}
	for _, name := range result.Groups {
		fmt.Fprintf(w, "group %s: can resume at the source\n", usertext.Printable(name))
	}
}
