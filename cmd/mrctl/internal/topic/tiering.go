package topic

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/internal/units"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// localRetentionFlags are the flags that set a local retention limit, and turn tiered storage on.
var localRetentionFlags = []struct{ flag, setting, usage string }{
	{"local-retention", topicsetting.LocalRetentionMs,
		"turn tiered storage on, and move records to the bucket after this `duration`, such as 1d"},
	{"local-retention-bytes", topicsetting.LocalRetentionBytes,
		"turn tiered storage on, and keep about this `size` of each partition on the nodes, such as 10GiB"},
}

func defineLocalRetentionFlags(cmd *cobra.Command) {
	for _, f := range localRetentionFlags {
		cmd.Flags().String(f.flag, "", f.usage)
	}
}

// addLocalRetention adds the settings for the local retention flags to s. reset lists the settings
// that the command resets.
func (s topicSettings) addLocalRetention(cmd *cobra.Command, reset []string) error {
	for _, f := range localRetentionFlags {
		if !cmd.Flags().Changed(f.flag) {
			continue
		}
		if slices.Contains(reset, f.setting) || slices.Contains(reset, topicsetting.RemoteStorageEnable) {
			return cli.UsageError(fmt.Errorf("--%s cannot be used with a reset of %s or %s",
				f.flag, f.setting, topicsetting.RemoteStorageEnable))
		}

		text := cmd.Flags().Lookup(f.flag).Value.String()
		if err := flagvalue.SetLocalRetention(s, f.setting, text); err != nil {
			return cli.UsageError(fmt.Errorf("invalid --%s %q: %w", f.flag, text, err))
		}
	}
	return nil
}

type partitionTiering struct {
	RemoteEnd    int64  `json:"remote_end"`
	RemoteBytes  int64  `json:"remote_bytes"`
	LocalBytes   int64  `json:"local_bytes"`
	BacklogBytes int64  `json:"backlog_bytes"`
	Problem      string `json:"problem,omitempty"`
}

func newPartitionTiering(t *multiraftv1.PartitionTiering) *partitionTiering {
	if t == nil {
		return nil
	}
	return &partitionTiering{
		t.GetRemoteEnd(), t.GetRemoteBytes(), t.GetLocalBytes(), t.GetBacklogBytes(), t.GetProblem(),
	}
}

func writeTieringTable(w io.Writer, partitions []partitionDescription) {
	size := func(bytes int64) string { return units.FormatRoundedSize(float64(bytes)) }
	header := "\nPARTITION\tLOCAL-START-OFFSET\tLOCAL\tREMOTE\tUPLOAD-BACKLOG\tPROBLEM\n"
	for _, p := range partitions {
		if t := p.Tiering; t != nil {
			fmt.Fprintf(w, "%s%d\t%d\t%s\t%s\t%s\t%s\n", header, p.Partition, max(t.RemoteEnd, p.LogStartOffset),
				size(t.LocalBytes), size(t.RemoteBytes), size(t.BacklogBytes), cmp.Or(t.Problem, "-"))
			header = ""
		}
	}
}
