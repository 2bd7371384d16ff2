package queuespec

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// PrepareDeadLetterTopic creates or enables the dead-letter topic that a change names, if any. It
// extends the change so that dead letters have their contents, unless the user has chosen
// otherwise.
func PrepareDeadLetterTopic(
	ctx context.Context, stderr io.Writer, c *client.Client, change *multiraftv1.AlterQueueRequest,
) error {
	topic := change.Settings[settingDeadLetterTopic]
	if topic == "" {
		return nil
	}
	if strings.HasPrefix(topic, "__") {
		return cli.UsageError(errors.New("the name of a dead-letter topic must not start with two underscores"))
	}

	// Validate the rest of the change first, so that a mistyped command leaves no topic behind.
	rest := proto.CloneOf(change)
	rest.ValidateOnly = true
	rest.Settings[settingDeadLetterTopic] = ""
	changed, err := c.Queues().Alter(ctx, rest)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(changed.GetTopics(), func(t *multiraftv1.QueueTopic) bool { return t.GetName() == topic }) {
		return cli.UsageError(fmt.Errorf("topic %s cannot hold the dead letters of a queue that reads it", topic))
	}

	_, isChosen := changed.GetSettings()[settingDeadLetterContents]
	if !isChosen && !slices.Contains(change.RemoveSettings, settingDeadLetterContents) {
		change.Settings[settingDeadLetterContents] = "true"
	}

	if err := enableDeadLetters(ctx, stderr, c, topic); err != nil {
		return fmt.Errorf("prepare the dead-letter topic: %w", err)
	}
	return nil
}

func enableDeadLetters(ctx context.Context, stderr io.Writer, c *client.Client, topic string) error {
	existing, err := c.Describe(ctx, topic, false, 0)
	for _, s := range existing.GetSettings() {
		if s.GetName() == topicsetting.DeadLetterEnable && s.GetValue() == "true" {
			return nil
		}
	}

	settings := map[string]string{topicsetting.DeadLetterEnable: "true"}
	if errors.Is(err, client.UnknownTopic) {
		err = createDeadLetterTopic(ctx, c, client.NewTopic{Name: topic, Partitions: 1, Settings: settings})
		if err == nil {
			fmt.Fprintf(stderr, "mrctl: created topic %s for dead letters\n", topic)
			return nil
		}
	}
	if err != nil && !errors.Is(err, client.TopicExists) {
		return err
	}

	_, err = c.AlterTopicWith(ctx, topic, client.TopicChange{Settings: settings})
	if err == nil {
		fmt.Fprintf(stderr, "mrctl: set %s=true on topic %s\n", topicsetting.DeadLetterEnable, topic)
	}
	return err
}

// createDeadLetterTopic creates t with the default replication factor and unlimited retention.
func createDeadLetterTopic(ctx context.Context, c *client.Client, t client.NewTopic) error {
	defaults, err := c.ClusterDefaults(ctx)
	if err != nil {
		return err
	}

	_, err = cli.CreateWithDefaultReplication(ctx, c, defaults, func(replicas uint32) error {
		var requestID [client.RequestIDBytes]byte
		rand.Read(requestID[:]) // never fails
		t.Replicas = replicas
		_, _, err := c.CreateTopicOf(ctx, requestID, t)
		return err
	})
	return err
}
