package topic

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	settingCleanupPolicy  = "cleanup.policy"
	settingRetentionMs    = "retention.ms"
	settingRetentionBytes = "retention.bytes"

	kafkaDefaultRetention = 7 * 24 * time.Hour
)

// retentionLimits holds a topic's time and size limits. 0 means unlimited.
type retentionLimits struct{ millis, bytes int64 }

// implicitRetentionCheck warns about retention limits that a topic change introduces or lowers,
// although the command line gives no value for them.
type implicitRetentionCheck struct {
	topic  string
	change client.TopicChange
	before *multiraftv1.DescribeResponse // nil if the change cannot introduce such a limit
	warned retentionLimits
}

// confirm warns about the limits that the change is expected to introduce. It returns an error if
// the user declines them. The time that the user takes does not count toward --timeout.
func (r *implicitRetentionCheck) confirm(o *cli.Options, cmd *cobra.Command) error {
	if !r.sets(settingCleanupPolicy) && !r.resets(settingCleanupPolicy) && !r.resets(settingRetentionMs) {
		return nil
	}

	// Cache the password, because the change itself opens another client.
	if _, err := o.LoginPassword(cmd.Context()); err != nil {
		return err
	}

	err := o.WithClient(cmd, func(ctx context.Context, c *client.Client) (err error) {
		r.before, err = c.Describe(ctx, r.topic, false)
		return err
	})
	if err != nil {
		return err
	}

	r.warn(o.Stderr, r.expectedLimits())
	if r.warned == (retentionLimits{}) {
		return nil
	}

	confirmed, err := o.ConfirmOnTerminal(cmd, "Change the topic?")
	if err != nil {
		return fmt.Errorf("topic %s was not changed: %w", r.topic, err)
	}
	if !confirmed {
		return fmt.Errorf("topic %s was not changed, because the retention limit was not confirmed", r.topic)
	}
	return nil
}

// warn prints a warning for each implicit limit in after, unless it has printed that warning before.
func (r *implicitRetentionCheck) warn(stderr io.Writer, after retentionLimits) {
	if r.before == nil {
		return
	}

	const format = "mrctl: warning: this change lowers the %s of topic %s from %s to %s, which permanently deletes " +
		"the records beyond that limit. To choose the limit, pass %s\n"

	oldMillis := r.before.GetRetentionMs()
	namesTime := r.change.Retention.Age != nil || r.sets(settingRetentionMs)
	if !namesTime && isLowerLimit(after.millis, oldMillis) && after.millis != r.warned.millis {
		fmt.Fprintf(stderr, format, "retention time", r.topic, flagvalue.FormatRetentionTime(oldMillis),
			flagvalue.FormatRetentionTime(after.millis), "--retention DURATION or --retention unlimited")
		r.warned.millis = after.millis
	}

	oldBytes := r.before.GetRetentionBytes()
	namesSize := r.change.Retention.Bytes != nil || r.sets(settingRetentionBytes)
	if !namesSize && isLowerLimit(after.bytes, oldBytes) && after.bytes != r.warned.bytes {
		fmt.Fprintf(stderr, format, "retention size", r.topic, flagvalue.FormatSize(oldBytes),
			flagvalue.FormatSize(after.bytes), "--retention-bytes SIZE or --retention-bytes unlimited")
		r.warned.bytes = after.bytes
	}
}

// expectedLimits predicts the limits that apply after the change, if the command line names none.
// It mirrors the rules in router/settings. The cluster cannot be asked instead: a node of an earlier
// release would ignore a dry-run field and apply the change.
func (r *implicitRetentionCheck) expectedLimits() retentionLimits {
	old := settingsFromProto(r.before.GetSettings())
	next := maps.Clone(old)
	maps.Copy(next, r.change.Settings)
	for _, name := range r.change.ResetSettings {
		delete(next, name)
	}

	if !next.hasDeletePolicy() {
		return retentionLimits{}
	}

	limits := retentionLimits{next.limit(settingRetentionMs), next.limit(settingRetentionBytes)}
	_, hasTimeLimitSetting := next[settingRetentionMs]
	staysUnlimited := old.hasCompactPolicy() && !r.before.GetCompacting() && next.hasCompactPolicy()
	if r.resets(settingRetentionMs) || !old.hasDeletePolicy() && !hasTimeLimitSetting && !staysUnlimited {
		limits.millis = kafkaDefaultRetention.Milliseconds()
	}
	return limits
}

func (r *implicitRetentionCheck) sets(name string) bool {
	_, ok := r.change.Settings[name]
	return ok
}

func (r *implicitRetentionCheck) resets(name string) bool {
	return slices.Contains(r.change.ResetSettings, name)
}

func isLowerLimit(limit, than int64) bool { return limit > 0 && (than == 0 || limit < than) }

// limit returns the value of a retention setting, or 0 if the setting is absent or unlimited. The
// cluster treats the value "0" as the smallest possible limit.
func (s topicSettings) limit(name string) int64 {
	n, err := strconv.ParseInt(s[name], 10, 64)
	if err != nil || n < 0 {
		return 0
	}
	return max(1, n)
}
