package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// FormatExamples formats command lines for the Example field of a command.
func FormatExamples(lines ...string) string { return "  " + strings.Join(lines, "\n  ") }

// RequireSubcommand is the RunE of a command that only groups subcommands. It prints the help and
// returns a usage error.
func RequireSubcommand(cmd *cobra.Command, _ []string) error {
	cmd.SetOut(cmd.ErrOrStderr()) // stdout is reserved for results
	if err := cmd.Help(); err != nil {
		return err
	}
	return UsageError(fmt.Errorf("%s needs a subcommand", cmd.CommandPath()))
}

// BindReplicasFlag defines --replicas and makes Kafka's --replication-factor another spelling of
// it.
func BindReplicasFlag(cmd *cobra.Command, replicas *uint32, usage string) {
	cmd.Flags().Uint32Var(replicas, "replicas", 0, usage+"; alias: --replication-factor")
	cmd.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		if name == "replication-factor" {
			return "replicas"
		}
		return pflag.NormalizedName(name)
	})
}
