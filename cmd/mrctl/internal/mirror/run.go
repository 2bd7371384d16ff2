package mirror

import (
	"fmt"
	"log/slog"
	"math"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
)

// bytesPerSecondMin catches a rate without a unit, such as "20".
const bytesPerSecondMin = 1000

func newRunCommand(o *cli.Options) *cobra.Command {
	var source sourceFlag
	var filters filterFlags
	var rate string
	var cfg copier.Config
	cmd := &cobra.Command{
		Use:   "run --source FILE [--topic REGEXP]... [--group REGEXP]... [--existing] [--rate SIZE]",
		Short: "Copy topics, committed offsets and queues from the source, until interrupted",
		Long: `Copy topics, committed offsets and queues from the source, until interrupted.

Every record keeps its offset, timestamp, key and headers. New topics, partitions and
settings follow the source. The topics are read-only here until they are promoted.
Topics that brokers and MirrorMaker write are left out, unless --topic has their exact name.

The schemas and the DENY ACLs of the topics are copied too. If that is not possible, or if the
source enforces ACLs and this cluster does not, the command fails before it creates anything.

The command only reads from the source, and stores no state of its own. You can stop it
at any time, and start it again on any machine.`,
		Example: cli.FormatExamples(
			"mrctl mirror run --source old.properties",
			"mrctl mirror run --source old.properties --exclude-topic 'tmp-.*' --exclude-group 'console-consumer-.*'",
			"mrctl mirror run --source old.properties --topic 'orders.*' --rate 20MB",
		),
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			cfg.Topics, cfg.Groups, err = filters.parse()
			if err != nil {
				return err
			}

			cfg.BytesPerSecond, err = parseRate(rate)
			if err != nil {
				return cli.UsageError(fmt.Errorf("--rate: %w", err))
			}

			cfg.Logger = slog.New(slog.NewTextHandler(o.Stderr, nil))
			if o.OutputFormat == "json" {
				cfg.Logger = slog.New(slog.NewJSONHandler(o.Stderr, nil))
			}

			return source.withClusters(cmd, o, func(c *clusters.Pair) error {
				return copier.Run(cmd.Context(), c, cfg)
			})
		},
	}

	source.bind(cmd)
	filters.bind(cmd)
	bindOmissions(cmd, &cfg.Omissions)
	cmd.Flags().BoolVar(&cfg.Omissions.NoRecordTimes, "no-record-times", false,
		"count retention and searches by time from the time at which each record is copied")
	cmd.Flags().BoolVar(&cfg.Existing, "existing", false,
		"make topics that already exist here read-only and follow the source, if the source continues their logs")
	cmd.Flags().StringVar(&rate, "rate", "", "fetch at most this `size` per second, such as 20MB (default no limit)")
	return cmd
}

func parseRate(text string) (bytesPerSecond int, err error) {
	if text == "" {
		return 0, nil
	}

	bytes, err := cliutil.ParseSize(strings.TrimSuffix(strings.TrimSpace(text), "/s"))
	if err == nil && bytes != 0 && bytes < bytesPerSecondMin {
		err = fmt.Errorf("%d bytes per second is below the minimum of 1KB; add a unit, as in 20MB", bytes)
	}
	return int(min(bytes, math.MaxInt)), err
}
