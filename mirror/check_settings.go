package mirror

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/router/settings"
)

func (c *checker) checkSettings(ctx context.Context, topic string) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	described, err := c.Source.DescribeSettings(ctx, topic)
	if err != nil {
		c.result.addError("topic "+topic, err)
		return
	}
	c.result.merge(reviewSettings("topic "+topic, described, c.mirrors))
	if custom := clusters.CustomStrategies(described); len(custom) > 0 && !c.omissions.NoSettings {
		c.result.addProblem("topic "+topic, strings.Join(custom, ", ")+" is not supported, which prevents a promotion",
			safety.ChangeOrOmitSettings.For(topic))
	}

	if values, err := clusters.SettingsToCopy(described, c.mirrors); err == nil { // reviewSettings reports err
		c.result.merge(reviewSubjects(ctx, c.Local, topic, topicsetting.SchemaRulesOfMap(values)))
	}
}

// mayHaveLargeRecords reports whether a topic's max.message.bytes is above the record limit here.
// That limit is the lowest, so it also covers the limits on batches.
func (c *checker) mayHaveLargeRecords(ctx context.Context, topic string) bool {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	described, err := c.Source.DescribeSettings(ctx, topic)
	if err != nil {
		c.result.addError("topic "+topic, err)
	}
	return slices.ContainsFunc(described, func(d kmsg.DescribeConfigsResponseResourceConfig) bool {
		return allowsLargeRecords(d, c.mirrors)
	})
}

func allowsLargeRecords(d kmsg.DescribeConfigsResponseResourceConfig, cluster *multiraftv1.ListMirrorsResponse) bool {
	if d.Name != topicsetting.MaxMessageBytes || d.Value == nil {
		return false
	}

	bytes, err := strconv.ParseInt(*d.Value, 10, 64)
	return err == nil && bytes > int64(cluster.GetRecordBytesMax())+recordbatch.HeaderBytes
}

func reviewSettings(
	subject string, described []kmsg.DescribeConfigsResponseResourceConfig, cluster *multiraftv1.ListMirrorsResponse,
) (f Findings) {
	if _, err := clusters.SettingsToCopy(described, cluster); err != nil {
		f.addProblem(subject, err.Error(), safety.ChangeSource.For(""))
	}

	for _, d := range described {
		if d.Value == nil {
			continue
		}

		text := d.Name + "=" + *d.Value
		number, err := strconv.ParseInt(*d.Value, 10, 64)
		exceeds := func(limit uint32) bool { return err == nil && number > int64(limit) }
		s, isKnown := settings.FindByName(d.Name)

		switch {
		case allowsLargeRecords(d, cluster):
			f.addNote(subject, fmt.Sprintf("%s allows records above this cluster's limit of %d bytes",
				text, cluster.GetRecordBytesMax()),
				"if the topic has such records, finalize any upgrade, and give every node 32 times their size as "+
					"--memory; a record can have at most 64 MiB")
		case d.Name == topicsetting.MinCompactionLagMs && err == nil && number == math.MaxInt64:
			f.addNote(subject, text+" suspends compaction, and is copied; mrctl mirror back leaves this value",
				"restore the settings with the command that mrctl mirror back printed, or use the broker's default: "+
					usertext.Command(
						"kafka-configs.sh --bootstrap-server HOST:PORT --alter --topic %s --delete-config %s",
						strings.TrimPrefix(subject, "topic "), d.Name))
		case topicsetting.IsCustomStrategy(d.Name, *d.Value):
			f.addNote(subject, text+" is not supported, so the copy uses TopicNameStrategy",
				"if the topic validates schemas, register them under that strategy's subject, or turn the "+
					"validation off after the promotion")
		case d.Source != kmsg.ConfigSourceDynamicTopicConfig:
		case !isKnown, s.Support == settings.Unsupported && *d.Value != s.Default(settings.TopicProperties{}):
			f.addNote(subject, text+" is not supported, and is omitted", "make sure that you do not depend on it")
		case d.Name == topicsetting.RemoteStorageEnable && *d.Value == "true":
			f.addNote(subject, text+" is not copied, so the copy keeps all records on the nodes",
				"if they do not fit there, turn tiered storage on once the copy exists: "+
					usertext.Command("mrctl topic alter %s --local-retention 1d",
						strings.TrimPrefix(subject, "topic ")))
		case d.Name == topicsetting.MinInsyncReplicas && exceeds(cluster.GetDefaultReplicas()/2+1):
			f.addNote(subject, text+" is omitted, and is more than a majority of the replicas here",
				"raise the replication factor of the copy with mrctl topic alter")
		}
	}
	return f
}
