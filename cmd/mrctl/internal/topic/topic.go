package topic

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// NewCommand returns the "mrctl topic" command.
func NewCommand(o *cli.Options) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "topic",
		Short: "Manage topics",
		Example: cli.FormatExamples(
			"mrctl topic create orders",
			"mrctl topic list",
			"mrctl topic describe orders",
		),
		Args: cobra.NoArgs,
		RunE: cli.RequireSubcommand,
	}

	cmd.AddCommand(newCreateCommand(o), newListCommand(o), newDescribeCommand(o), newAlterCommand(o),
		newDeleteCommand(o), newUndeleteCommand(o), newUnblockCommand(o), newDeleteRecordsCommand(o))
	return cmd
}

// Summary is one topic in the output of "mrctl topic list".
type Summary struct {
	Name              string `json:"name"`
	ID                uint64 `json:"id"`
	PartitionCount    uint32 `json:"partitions"`
	ReplicationFactor uint32 `json:"replicas"`

	RetentionMs    int64 `json:"retention_ms"`    // 0 means unlimited
	RetentionBytes int64 `json:"retention_bytes"` // 0 means unlimited

	Traffic *Traffic `json:"traffic,omitempty"`
}

func newListCommand(o *cli.Options) *cobra.Command {
	var deleted, blocked bool
	cmd := &cobra.Command{
		Use:   "list [--deleted | --blocked]",
		Short: "List topics, with their sizes, traffic and last use",
		Long: `List topics, with their sizes, traffic and last use.

SIZE counts one replica of each partition, and the records in the bucket. IN/S and OUT/S are
the bytes that clients produced and consumed over the last 5 to 10 seconds. A question mark
stands for a value that no node has reported.`,
		Example: cli.FormatExamples(
			"mrctl topic list",
			"mrctl topic list --deleted",
			"mrctl topic list --blocked",
		),
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if deleted {
				return listDeletedTopics(o, cmd)
			}
			if blocked {
				return listBlockedTopicNames(o, cmd)
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				topics, err := c.ListTopics(ctx)
				if err != nil {
					return err
				}
				if len(topics) == 0 {
					o.WarnIfAnonymous(ctx, c)
				}

				traffic := queryTraffic(ctx, c, "", cmd.ErrOrStderr())
				lines := make([]Summary, 0, len(topics))
				for _, t := range topics {
					lines = append(lines, Summary{t.GetName(), t.GetTopicId(), t.GetPartitions(), t.GetReplicas(),
						t.GetRetention().GetRetentionMs(), t.GetRetention().GetRetentionBytes(),
						traffic[t.GetTopicId()]})
				}

				return o.PrintJSONOrText(cmd.OutOrStdout(), lines, func(w io.Writer) {
					fmt.Fprintln(w, "NAME\tPARTITIONS\tREPLICAS\tRETENTION\tRETENTION-BYTES\t"+trafficHeader)
					for _, l := range lines {
						fmt.Fprintf(w, "%s\t%d\t%d\t%s\t%s\t%s\n", l.Name, l.PartitionCount, l.ReplicationFactor,
							flagvalue.FormatRetentionTime(l.RetentionMs), flagvalue.FormatSize(l.RetentionBytes),
							l.Traffic.cells())
					}
				})
			})
		},
	}

	cmd.Flags().BoolVar(&deleted, "deleted", false,
		"list the deleted topics that can still be undeleted, with their expiry time and size")
	cmd.Flags().BoolVar(&blocked, "blocked", false,
		"list the names that are not auto-created, because a Kafka client tried to create them with rejected settings")
	cmd.MarkFlagsMutuallyExclusive("deleted", "blocked")
	return cmd
}

// Description is the output of "mrctl topic describe".
type Description struct {
	Name       string                 `json:"name"`
	ID         uint64                 `json:"id"`
	Partitions []partitionDescription `json:"partitions"`

	RetentionMs    int64 `json:"retention_ms"`    // 0 means unlimited
	RetentionBytes int64 `json:"retention_bytes"` // 0 means unlimited

	// TopicConfigs holds the Kafka topic configs that were set explicitly.
	TopicConfigs map[string]string `json:"settings,omitempty"`
	// CompactionEnabled reports whether the topic is compacted by key.
	CompactionEnabled bool `json:"compacting"`
	// LeaderPreference is the value of leaders.preference that applies, if it names any racks.
	LeaderPreference string `json:"leader_preference,omitempty"`
	// RestoreUnfinished is true while the restore that created the topic runs or is interrupted.
	RestoreUnfinished bool `json:"restore_unfinished,omitempty"`
	// RetentionPausedUntilMs is the Unix time at which time-based retention resumes.
	RetentionPausedUntilMs int64 `json:"retention_paused_until_ms,omitempty"`

	Traffic *Traffic `json:"traffic,omitempty"`

	leaderPreferenceText string
}

type partitionDescription struct {
	Partition      uint32   `json:"partition"`
	RaftGroupID    uint64   `json:"group"`
	Leader         uint64   `json:"leader"`
	Term           uint64   `json:"term"`
	Replicas       []uint64 `json:"replicas"`
	Learners       []uint64 `json:"learners"`
	HighWatermark  int64    `json:"high_watermark"`
	LogStartOffset int64    `json:"log_start"`
	// LastStableOffset is set only while an open transaction holds it below the high watermark.
	LastStableOffset *int64 `json:"last_stable_offset,omitempty"`
	// Pinned is true if an operator chose the partition's nodes. Rebalancing does not move a pinned
	// partition.
	Pinned bool `json:"pinned,omitempty"`
	// Tiering is set only if the topic is or was tiered.
	Tiering *partitionTiering `json:"tiering,omitempty"`
}

func newDescribeCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "describe NAME",
		Short: "Show a topic's settings, partitions, traffic, producers and consumers",
		Long: `Show a topic's settings and the leader, replicas and offsets of each partition.

The EPOCH column is the partition's Raft term. The LEARNERS column lists the nodes whose
replica is not yet a Raft voter. The GROUP column is the ID of the partition's Raft
group, which you can pass to "mrctl group describe".

A second table shows the last stable offset of each partition in which an open
transaction holds back consumers. To find the transaction, run "mrctl txn list".

For a tiered topic, another table shows how much of each partition is on the nodes and in
the bucket.

The last tables show the topic's size and traffic, as in "mrctl topic list", and its 16 latest
producers and consumers.

Kafka topic settings are listed only if they were set explicitly. If cleanup.policy
includes compact, the COMPACTION line shows whether the topic is being compacted.`,
		Example: cli.FormatExamples("mrctl topic describe orders"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				desc, err := describeTopic(ctx, c, args[0])
				if err != nil {
					return err
				}
				desc.Traffic = queryTraffic(ctx, c, desc.Name, cmd.ErrOrStderr())[desc.ID]
				return o.PrintJSONOrText(cmd.OutOrStdout(), desc, desc.writeText)
			})
		},
	}
}

// describeTopic returns a topic's description, with up-to-date offsets from the partition leaders.
// If a leader is unavailable, it returns one node's possibly stale metadata instead.
func describeTopic(ctx context.Context, c *client.Client, topic string) (*Description, error) {
	// First fetch one node's possibly stale metadata. This request detects an unknown topic. Its
	// result is also the fallback if the partition leaders cannot be reached.
	local, err := c.Describe(ctx, topic, false)
	if err != nil {
		return nil, err
	}

	exact, cancel := context.WithTimeout(ctx, leaderQueryTimeout)
	defer cancel()

	if desc, err := c.Describe(exact, topic, true); err == nil {
		return newDescription(desc), nil
	}
	return newDescription(local), ctx.Err()
}

func newDescription(desc *multiraftv1.DescribeResponse) *Description {
	t := &Description{
		Name:              desc.GetName(),
		ID:                desc.GetTopicId(),
		Partitions:        []partitionDescription{},
		RetentionMs:       desc.GetRetentionMs(),
		RetentionBytes:    desc.GetRetentionBytes(),
		TopicConfigs:      settingsFromProto(desc.GetSettings()),
		CompactionEnabled: desc.GetCompacting(),
		LeaderPreference:  desc.GetLeaderPreference(),

		RestoreUnfinished:      desc.GetRestoreState() == multiraftv1.RestoreState_RESTORE_STATE_RUNNING,
		RetentionPausedUntilMs: desc.GetRetentionPausedUntilMs(),

		leaderPreferenceText: describeLeaderPreference(desc),
	}

	for _, p := range desc.GetPartitions() {
		t.Partitions = append(t.Partitions, partitionDescription{
			Partition:      p.GetPartition(),
			RaftGroupID:    p.GetGroupId(),
			Leader:         p.GetLeader(),
			Term:           p.GetTerm(),
			Replicas:       output.EmptyIfNil(p.GetReplicas()),
			Learners:       output.EmptyIfNil(p.GetLearners()),
			HighWatermark:  p.GetHighWatermark(),
			LogStartOffset: p.GetLogStart(),
			Pinned:         p.GetPinned(),
			Tiering:        newPartitionTiering(p.GetTiering()),
		})

		if p.LastStableOffset != nil && p.GetLastStableOffset() < p.GetHighWatermark() {
			t.Partitions[len(t.Partitions)-1].LastStableOffset = p.LastStableOffset
		}
	}

	return t
}

// writeText prints the description with the columns of "rpk topic describe -p". EPOCH is the Raft
// term.
func (t *Description) writeText(w io.Writer) {
	fmt.Fprintf(w, "NAME\t%s\nID\t%d\nPARTITIONS\t%d\nRETENTION\t%s\nRETENTION-BYTES\t%s\n", t.Name, t.ID,
		len(t.Partitions), flagvalue.FormatRetentionTime(t.RetentionMs), flagvalue.FormatSize(t.RetentionBytes))
	if t.RetentionPausedUntilMs > 0 {
		fmt.Fprintf(w, "RETENTION-PAUSED-UNTIL\t%s\n",
			time.UnixMilli(t.RetentionPausedUntilMs).UTC().Format(time.RFC3339))
	}
	if t.RestoreUnfinished {
		fmt.Fprintln(w, "RESTORE\tunfinished; if it was interrupted, run mrctl restore again")
	}

	topicSettings(t.TopicConfigs).writeText(w, t.CompactionEnabled)
	if t.leaderPreferenceText != "" {
		fmt.Fprintf(w, "LEADER-PREFERENCE\t%s\n", t.leaderPreferenceText)
	}

	var pinned []uint32
	for _, p := range t.Partitions {
		if p.Pinned {
			pinned = append(pinned, p.Partition)
		}
	}

	if len(pinned) > 0 {
		fmt.Fprintf(w, "PINNED-PARTITIONS\t%s\n", output.FormatList(pinned))
	}

	fmt.Fprintln(w)
	fmt.Fprintln(w, "PARTITION\tLEADER\tEPOCH\tREPLICAS\tLOG-START-OFFSET\tHIGH-WATERMARK\tLEARNERS\tGROUP")
	for _, p := range t.Partitions {
		fmt.Fprintf(w, "%d\t%s\t%d\t%s\t%s\t%s\t%s\t%d\n", p.Partition, output.FormatIDOrNone(p.Leader), p.Term,
			output.FormatList(p.Replicas),
			formatOffsetOrDash(p.LogStartOffset), formatOffsetOrDash(p.HighWatermark), output.FormatList(p.Learners),
			p.RaftGroupID)
	}

	header := "\nPARTITION\tLAST-STABLE-OFFSET\n"
	for _, p := range t.Partitions {
		if p.LastStableOffset != nil {
			fmt.Fprintf(w, "%s%d\t%d\n", header, p.Partition, *p.LastStableOffset)
			header = ""
		}
	}
	writeTieringTable(w, t.Partitions)
	t.Traffic.writeText(w)
}

func formatOffsetOrDash(offset int64) string {
	if offset < 0 {
		return "-"
	}
	return fmt.Sprint(offset)
}

// leaderQueryTimeout is how long describeTopic tries to reach every partition's leader.
const leaderQueryTimeout = 5 * time.Second
