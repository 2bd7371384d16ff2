package topic

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

type alterResult struct {
	Name           string `json:"name"`
	ID             uint64 `json:"id"`
	RetentionMs    int64  `json:"retention_ms"`    // 0 means unlimited retention time
	RetentionBytes int64  `json:"retention_bytes"` // 0 means unlimited retention size
	// ReplicationFactor and PartitionCount are omitted from the JSON output unless the command
	// changed them.
	ReplicationFactor uint32 `json:"replicas,omitempty"`
	PartitionCount    uint32 `json:"partitions,omitempty"`
	// Settings and CompactionEnabled are omitted unless the command changed a setting or
	// compaction.
	Settings          topicSettings `json:"settings,omitempty"`
	CompactionEnabled *bool         `json:"compacting,omitempty"`
}

func (t *alterResult) writeText(w io.Writer) {
	head := "TOPIC\tRETENTION\tRETENTION-BYTES"
	line := fmt.Sprintf("%s\t%s\t%s", t.Name, flagvalue.FormatRetentionTime(t.RetentionMs),
		flagvalue.FormatSize(t.RetentionBytes))
	if t.ReplicationFactor > 0 {
		head = head + "\tREPLICAS"
		line = fmt.Sprintf("%s\t%d", line, t.ReplicationFactor)
	}
	if t.PartitionCount > 0 {
		head = head + "\tPARTITIONS"
		line = fmt.Sprintf("%s\t%d", line, t.PartitionCount)
	}

	fmt.Fprintf(w, "%s\n%s\n", head, line)
	if t.CompactionEnabled != nil && len(t.Settings) > 0 {
		fmt.Fprintln(w)
		t.Settings.writeText(w, *t.CompactionEnabled)
	}
}

// alterOptions holds the changes requested with "mrctl topic alter".
type alterOptions struct {
	topic             string
	change            client.TopicChange
	replicationFactor uint32 // new replication factor; 0 means unchanged
	partitionCount    uint32 // new partition count; 0 means unchanged
	noWait            bool
	confirm           cli.ConfirmFlag
}

const topicAlterHelp = `Change a topic's retention, Kafka topic settings, compaction, partition count or
replication factor. Settings that you omit are unchanged.

If a change deletes records, mrctl prints how many, and asks for confirmation. Without a
terminal, and with -o json, such a change needs --yes. So does a change whose deleted
records mrctl cannot count.

If you lower a retention limit, all replicas immediately and permanently delete the
records beyond the new limit. If you raise a retention limit, the new limit is in effect
when the command returns.

Changing cleanup.policy to compact or compact,delete turns on compaction, which
permanently removes records that have a later record with the same key. A topic that got
the policy compact from an earlier release keeps all records until you run the command
with --compaction on.

Adding delete to cleanup.policy applies the topic's stored retention limits, or Kafka's
default of 7 days. Such a limit needs a confirmation even if it deletes nothing yet,
unless you choose it with --retention or --retention-bytes.

The partition count can only increase. Adding partitions changes which partition a key
maps to, so per-key ordering is not preserved across the change. Producers start using
the new partitions within a minute.

With --replicas, the cluster adds or removes replicas a few partitions at a time. mrctl
waits until every partition has the requested number of replicas. If "mrctl partition
move" left a partition with too few or too many replicas, set --replicas to the topic's
current replication factor to correct the count.`

func newAlterCommand(o *cli.Options) *cobra.Command {
	var flags topicChangeFlags
	var a alterOptions
	cmd := &cobra.Command{
		Use: "alter NAME [--retention DURATION] [--retention-bytes SIZE] [--local-retention DURATION] " +
			"[--config NAME=VALUE]... " +
			"[--reset-config NAME]... [--compaction on|off] [--partitions N] [--replicas N [--no-wait]] [--yes]",
		Short: "Change a topic's retention, settings, partition count or replication factor",
		Long:  topicAlterHelp,
		Example: cli.FormatExamples(
			"mrctl topic alter orders --retention 7d",
			"mrctl topic alter orders --retention-bytes 10GiB --yes",
			"mrctl topic alter events --retention 365d --local-retention 1d",
			"mrctl topic alter orders --partitions 12",
			"mrctl topic alter orders --replication-factor 3",
			"mrctl topic alter prices --config delete.retention.ms=3600000",
			"mrctl topic alter prices --compaction on",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			a.change, err = flags.parse(cmd)
			if err != nil {
				return err
			}

			switch resize, extend := cmd.Flags().Changed("replicas"), cmd.Flags().Changed("partitions"); {
			case resize && a.replicationFactor == 0:
				return cli.UsageError(errors.New("--replicas must be at least 1"))
			case extend && a.partitionCount == 0:
				return cli.UsageError(errors.New("--partitions must be at least 1"))
			case !resize && !extend && !a.changesRetention() && !a.changesSettings():
				return cli.UsageError(errors.New("topic alter needs --retention, --retention-bytes, --config, " +
					"--reset-config, --compaction, --partitions or --replicas"))
			}

			a.topic = args[0]
			return alterTopic(o, cmd, &a)
		},
	}

	flags.defineFlags(cmd)
	a.confirm.Bind(cmd)
	cli.BindReplicasFlag(cmd, &a.replicationFactor, "new number of replicas of each partition")
	cmd.Flags().Uint32Var(&a.partitionCount, "partitions", 0,
		"new total number of partitions; the partition count can only increase")
	cmd.Flags().BoolVar(&a.noWait, "no-wait", false,
		"do not wait for the replication factor change to finish; "+
			"rerun the command without this flag to watch the progress")
	return cmd
}

// topicChangeFlags holds the flags of "mrctl topic alter" that make up a client.TopicChange.
type topicChangeFlags struct {
	retention  retentionFlags
	settings   topicSettingsFlags
	compaction string
}

func (f *topicChangeFlags) defineFlags(cmd *cobra.Command) {
	f.retention.defineFlags(cmd)
	f.settings.defineFlags(cmd)
	cmd.Flags().StringArrayVar(&f.settings.settingsToReset, "reset-config", nil,
		"reset the Kafka topic setting `NAME` to its default; can be repeated")
	cmd.Flags().StringVar(&f.compaction, "compaction", "",
		"turn log compaction `on|off` without changing cleanup.policy, which must include compact")
}

func (f *topicChangeFlags) parse(cmd *cobra.Command) (change client.TopicChange, err error) {
	age, bytes, err := f.retention.parse()
	if err != nil {
		return change, err
	}
	if cmd.Flags().Changed("retention") {
		change.Retention.Age = &age
	}
	if cmd.Flags().Changed("retention-bytes") {
		change.Retention.Bytes = &bytes
	}

	if cmd.Flags().Changed("compaction") {
		if f.compaction != "on" && f.compaction != "off" {
			return change, cli.UsageError(fmt.Errorf("--compaction must be on or off, not %q", f.compaction))
		}
		change.Compacting = new(f.compaction == "on")
	}

	change.ResetSettings = f.settings.settingsToReset
	change.Settings, err = f.settings.parse(cmd)
	return change, err
}

func (a *alterOptions) changesRetention() bool { return a.change.Retention != client.RetentionChange{} }

func (a *alterOptions) changesSettings() bool {
	return len(a.change.Settings)+len(a.change.ResetSettings) > 0 || a.change.Compacting != nil
}

// alterTopic applies the changes requested with "mrctl topic alter". It changes the partition count
// and the replication factor before anything else, because the cluster may reject them.
func alterTopic(o *cli.Options, cmd *cobra.Command, a *alterOptions) error {
	if err := a.confirmDeletions(o, cmd); err != nil {
		return err
	}

	v := alterResult{Name: a.topic, ReplicationFactor: a.replicationFactor, PartitionCount: a.partitionCount}
	err := o.WithClient(cmd, func(ctx context.Context, c *client.Client) (err error) {
		if a.partitionCount > 0 || a.replicationFactor > 0 {
			if err := a.alterPartitionsAndReplicas(ctx, c, &v); err != nil {
				return err
			}
		}

		if !a.changesRetention() && !a.changesSettings() {
			return nil
		}
		return a.alterRetentionAndSettings(ctx, c, &v, o.Stderr)
	})
	if err == nil && a.replicationFactor > 0 && !a.noWait {
		err = o.PollUntilDone(cmd, a.topic, func(ctx context.Context, c *client.Client) (string, bool, error) {
			return pollReplicationFactorChange(ctx, c, a.topic, a.replicationFactor)
		})
	}

	if err != nil {
		return err
	}
	return o.PrintJSONOrText(cmd.OutOrStdout(), &v, v.writeText)
}

// alterRetentionAndSettings changes the topic's retention, settings and compaction, and stores the
// result in v. It sends all changes in one request, because a partly applied change could make the
// topic delete records that it should keep.
func (a *alterOptions) alterRetentionAndSettings(
	ctx context.Context, c *client.Client, v *alterResult, stderr io.Writer,
) error {
	resp, err := c.AlterTopicWith(ctx, a.topic, a.change)
	if err != nil {
		return err
	}

	v.ID = resp.GetTopicId()
	v.RetentionMs = resp.GetRetention().GetRetentionMs()
	v.RetentionBytes = resp.GetRetention().GetRetentionBytes()
	if a.changesSettings() {
		v.Settings = settingsFromProto(resp.GetSettings())
		warnAboutMissingSubjects(ctx, c, a.topic, v.Settings, stderr)
		v.CompactionEnabled = new(resp.GetCompacting())
	}
	if topicSettings(a.change.Settings).hasCompactPolicy() && a.change.Compacting == nil && !resp.GetCompacting() {
		fmt.Fprintf(stderr, "mrctl: the topic is not being compacted. To turn compaction on, run: %s\n",
			usertext.Command("mrctl topic alter %s --compaction on", a.topic))
	}
	return nil
}

// alterPartitionsAndReplicas changes the partition count and the replication factor. It stores the
// topic's ID and current retention in v.
func (a *alterOptions) alterPartitionsAndReplicas(ctx context.Context, c *client.Client, v *alterResult) (err error) {
	if a.partitionCount > 0 {
		v.ID, _, err = c.AddPartitions(ctx, a.topic, a.partitionCount)
		if err != nil {
			return err
		}
	}

	if a.replicationFactor > 0 {
		v.ID, err = c.AlterReplicas(ctx, a.topic, a.replicationFactor)
		if err != nil {
			return err
		}
	}

	desc, err := c.Describe(ctx, a.topic, false, 0)
	v.RetentionMs = desc.GetRetentionMs()
	v.RetentionBytes = desc.GetRetentionBytes()
	return err
}

// pollReplicationFactorChange checks once whether every partition of a topic has the given number
// of replicas. state is a progress message, such as "2 of 4 partitions have 3 replicas".
func pollReplicationFactorChange(
	ctx context.Context, c *client.Client, topic string, replicas uint32,
) (state string, done bool, err error) {
	desc, err := c.Describe(ctx, topic, false)
	if err != nil {
		return "", false, err
	}

	ready := 0
	for _, p := range desc.GetPartitions() {
		if len(p.GetReplicas()) == int(replicas) && len(p.GetLearners()) == 0 {
			ready++
		}
	}

	all := len(desc.GetPartitions())
	state = fmt.Sprintf("%d of %d partitions have %d replicas", ready, all, replicas)
	copies, err := queryCopyProgress(ctx, c, desc.GetPartitions())
	return state + cli.FormatCopyProgress(copies...), ready == all, err
}

// queryCopyProgress returns the progress of the partitions that have a learner. In a large topic, it
// covers only the partitions that it can query within cli.ProgressInterval.
func queryCopyProgress(
	ctx context.Context, c *client.Client, partitions []*multiraftv1.PartitionInfo,
) (copies []cli.CopyProgress, err error) {
	began := time.Now()
	for _, p := range partitions {
		if len(p.GetLearners()) == 0 || time.Since(began) > cli.ProgressInterval {
			continue
		}

		group, err := c.DescribeGroup(ctx, p.GetGroupId())
		if errors.Is(err, client.NotAllowed) {
			return nil, nil // altering a topic does not require this permission
		}
		if err != nil {
			return nil, err
		}
		for _, replica := range group.GetReplicas() {
			copies = append(copies, replica.GetCopied())
		}
	}
	return copies, nil
}
