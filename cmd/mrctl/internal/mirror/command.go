package mirror

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/mirror"
	"github.com/multiraftd/multiraftd/internal/mirror/source"
)

// NewCommand returns the "mrctl mirror" command.
func NewCommand(o *cli.Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "mirror",
		Short: "Copy topics from Kafka or another cluster, with the same offsets",
		Long: `Copy topics from Kafka or another cluster, with the same offsets.

To migrate, start "mrctl mirror run", move the consumers, stop the producers, run
"mrctl mirror promote", and start the producers in this cluster.`,
		Example: cli.FormatExamples(
			"mrctl mirror run --source old.properties",
			"mrctl mirror status",
			"mrctl mirror promote --source old.properties --all",
		),
		Args: cobra.NoArgs,
		RunE: cli.RequireSubcommand,
	}

	cmd.AddCommand(newRunCommand(o), newStatusCommand(o), newPromoteCommand(o))
	cmd.AddCommand(newCheckCommand(o), newACLsCommand(o), newBackCommand(o))
	return cmd
}

// sourceFlag is the value of --source.
type sourceFlag struct{ path string }

func (s *sourceFlag) bind(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.path, "source", "", "Kafka client properties `file` for the source cluster")
}

// withClusters opens the clients of both clusters, calls f, and closes them.
func (s *sourceFlag) withClusters(cmd *cobra.Command, o *cli.Options, f func(*mirror.Clusters) error) error {
	if s.path == "" {
		return cli.UsageError(errors.New(
			"--source is required: a file with at least the line bootstrap.servers=HOST:PORT"))
	}

	path, err := cliutil.ExpandHome(s.path)
	if err != nil {
		return cli.UsageError(err)
	}

	cfg, err := source.Load(path)
	if err != nil {
		return cli.UsageError(fmt.Errorf("--source: %w", err))
	}

	kafka, err := cfg.Open()
	if err != nil {
		return err
	}
	defer kafka.Close()

	local, err := o.OpenClient(cmd.Context())
	if err != nil {
		return err
	}
	defer local.Close()

	return f(mirror.NewClusters(kafka, local))
}

// filterFlags holds --topic and --group.
type filterFlags struct{ topics, groups []string }

func (f *filterFlags) bind(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&f.topics, "topic", nil,
		"select only the topics whose whole name matches this `regexp`; can be repeated")
	cmd.Flags().StringArrayVar(&f.groups, "group", nil,
		"select only the consumer groups whose whole name matches this `regexp`; can be repeated")
}

func (f *filterFlags) parse() (topics, groups mirror.Filter, err error) {
	topics, err = mirror.NewFilter(f.topics)
	if err != nil {
		return nil, nil, cli.UsageError(fmt.Errorf("--topic takes a regular expression, such as 'orders.*': %w", err))
	}

	groups, err = mirror.NewFilter(f.groups)
	if err != nil {
		return nil, nil, cli.UsageError(fmt.Errorf("--group takes a regular expression, such as 'billing.*': %w", err))
	}
	return topics, groups, nil
}

// checkTopicsOrAll requires either topic names or --all.
func checkTopicsOrAll(topics []string, all bool) error {
	if all == (len(topics) > 0) {
		return cli.UsageError(errors.New("specify either topic names or --all"))
	}
	return nil
}
