package mirror

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/mirror/source"
	"github.com/multiraftd/multiraftd/router/settings"
)

const (
	offsetRetentionSetting = "offsets.retention.minutes"
	autoCreateSetting      = "auto.create.topics.enable"
)

// checkCluster reports the differences that belong to no single topic: broker settings and disk
// space. topics holds the selected topics.
func (c *checker) checkCluster(ctx context.Context, topics []*source.Topic) {
	broker, err := c.Source.AnyBroker(ctx, topics)
	if err != nil {
		c.result.addError("cluster", err)
		return
	}

	defaults, err := c.Local.ClusterDefaults(ctx)
	if err != nil {
		c.result.addError("cluster", err)
		return
	}

	names := append([]string{autoCreateSetting}, settings.ClusterDefaultNames...)
	if described, configured, err := c.Source.DescribeBroker(ctx, broker, names...); err != nil {
		c.result.addNote("broker settings", "not checked: "+err.Error(), "at the source, allow the user to "+
			"DescribeConfigs on the cluster, or compare "+offsetRetentionSetting+" and "+autoCreateSetting+" by hand")
	} else {
		c.result.merge(reviewBrokerSettings(described, defaults))
		c.result.merge(reviewDefaults(configured, defaults))
	}

	c.checkDiskSpace(ctx, topics)
}

func reviewBrokerSettings(values map[string]string, local settings.ClusterDefaults) (f Findings) {
	const subject = "broker settings"
	offsetRetentionMinutes := local.OffsetRetentionMinutes()

	switch minutes, err := strconv.ParseInt(values[offsetRetentionSetting], 10, 64); {
	case err != nil:
		f.addNote(subject, "the source does not report "+offsetRetentionSetting,
			fmt.Sprintf("make sure that no consumer group stays stopped for more than %d minutes",
				offsetRetentionMinutes))
	case minutes > offsetRetentionMinutes:
		f.addNote(subject,
			fmt.Sprintf("%s=%d, but this cluster deletes the offsets of a stopped consumer group after %d minutes",
				offsetRetentionSetting, minutes, offsetRetentionMinutes),
			fmt.Sprintf("run mrctl cluster defaults %s=%d", offsetRetentionSetting, minutes))
	}

	if values[autoCreateSetting] == "false" {
		f.addNote(subject, autoCreateSetting+"=false, but by default this cluster creates a topic on its first use",
			"start all nodes with --kafka-auto-create=false, unless they already have that flag")
	}
	return f
}

// reviewDefaults lists the cluster-wide defaults that an operator has set at the source, and that differ
// here. A mirror copies none, because they would also change the other topics of this cluster.
func reviewDefaults(configured map[string]string, local settings.ClusterDefaults) (f Findings) {
	var differing []string
	for _, name := range settings.ClusterDefaultNames {
		// reviewBrokerSettings covers the retention of offsets.
		if value, isSet := configured[name]; isSet && value != local[name] && name != offsetRetentionSetting {
			differing = append(differing, usertext.Word(name+"="+value))
		}
	}

	if len(differing) > 0 {
		f.addNote("cluster-wide defaults", "some are set at the source and not here, and are not copied; "+
			"mirrored topics keep the values that they have inherited",
			"to adopt them, run mrctl cluster defaults "+strings.Join(differing, " "))
	}
	return f
}
