package topic

import (
	"context"
	"fmt"
	"io"
	"math"
	"slices"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/settings"
)

// implicitRetentionCheck warns about a topic change that deletes records, although the command line
// does not say so directly: through a limit without a given value, or through compaction.
type implicitRetentionCheck struct {
	topic  string
	change client.TopicChange
	before *metav1.TopicConfig // nil if the change cannot introduce such a limit
	warned []settings.Deletion
}

// confirm warns about the limits that the change is expected to introduce. It returns an error if
// the user declines them. The time that the user takes does not count toward --timeout.
func (r *implicitRetentionCheck) confirm(o *cli.Options, cmd *cobra.Command) error {
	if !r.sets(topicsetting.CleanupPolicy) && r.change.Settings[topicsetting.RemoteStorageEnable] != "false" &&
		!slices.ContainsFunc(r.change.ResetSettings, settings.CanDeleteRecords) {
		return nil
	}

	// Cache the password, because the change itself opens another client.
	if _, err := o.LoginPassword(cmd.Context()); err != nil {
		return err
	}

	err := o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
		t, err := c.Describe(ctx, r.topic, false)
		r.before = settings.StoredConfig(t.GetRetentionMs(), t.GetRetentionBytes(), t)
		return err
	})
	if err != nil {
		return err
	}

	// The cluster reports an invalid change, and checks what depends on its version and size.
	topic := settings.TopicProperties{
		Config: r.before, ReplicationFactor: math.MaxInt32,
	}
	if after, err := settings.Predict(topic, r.change.Settings, r.change.ResetSettings); err == nil {
		r.warn(o.Stderr, after)
	}
	if len(r.warned) == 0 {
		return nil
	}

	confirmed, err := o.ConfirmOnTerminal(cmd, "Change the topic?")
	if err != nil {
		return fmt.Errorf("topic %s was not changed: %w", r.topic, err)
	}
	if !confirmed {
		return fmt.Errorf("topic %s was not changed, because the deletion of records was not confirmed", r.topic)
	}
	return nil
}

// warn prints a warning for each implicit deletion, unless it has printed that warning before.
func (r *implicitRetentionCheck) warn(stderr io.Writer, after *metav1.TopicConfig) {
	if r.before == nil {
		return
	}

	const format = "mrctl: warning: this change lowers the %s of topic %s from %s to %s, which permanently deletes " +
		"the records beyond that limit. To choose the limit, pass %s\n"

	for _, d := range settings.FindDeletions(r.before, after) {
		from, to := metadata.ParseRetentionLimit(d.From), metadata.ParseRetentionLimit(d.To)
		isLimit := d.Setting == topicsetting.RetentionMs || d.Setting == topicsetting.RetentionBytes
		switch {
		case slices.Contains(r.warned, d):
			continue
		case d.Setting == topicsetting.RetentionMs && r.change.Retention.Age == nil && !r.sets(d.Setting):
			fmt.Fprintf(stderr, format, "retention time", r.topic, flagvalue.FormatRetentionTime(from),
				flagvalue.FormatRetentionTime(to), "--retention DURATION or --retention unlimited")
		case d.Setting == topicsetting.RetentionBytes && r.change.Retention.Bytes == nil && !r.sets(d.Setting):
			fmt.Fprintf(stderr, format, "retention size", r.topic, flagvalue.FormatSize(from),
				flagvalue.FormatSize(to), "--retention-bytes SIZE or --retention-bytes unlimited")
		case d.Setting == topicsetting.RemoteStorageEnable && !r.sets(topicsetting.RemoteLogDeleteOnDisable):
			fmt.Fprintf(stderr, "mrctl: warning: this change permanently deletes the records of topic %s that are in "+
				"the bucket. To choose, pass --config %s=true or false\n",
				r.topic, topicsetting.RemoteLogDeleteOnDisable)
		case d.Setting == topicsetting.CleanupPolicy && r.change.Compacting == nil:
			fmt.Fprintf(stderr, "mrctl: warning: this change can turn on compaction of topic %s, which permanently "+
				"deletes all but the latest record of each key. To choose, pass --compaction on or off\n", r.topic)
		case d.Setting != topicsetting.CleanupPolicy && !isLimit && r.resets(d.Setting):
			fmt.Fprintf(stderr, "mrctl: warning: this change lowers %s of topic %s from %s to %s, so compaction "+
				"deletes records sooner. To choose the value, use --config instead\n", d.Setting, r.topic, d.From,
				d.To)
		default:
			continue
		}

		r.warned = append(r.warned, d)
	}
}

func (r *implicitRetentionCheck) sets(name string) bool {
	_, ok := r.change.Settings[name]
	return ok
}

func (r *implicitRetentionCheck) resets(name string) bool {
	return slices.Contains(r.change.ResetSettings, name)
}
