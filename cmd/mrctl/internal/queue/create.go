package queue

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func newCreateCommand(o *cli.Options) *cobra.Command {
	var topics []string
	given := queueSettings{}
	cmd := &cobra.Command{
		Use:   "create QUEUE --topic TOPIC",
		Short: "Create a queue that delivers the records of existing topics",
		Long: `Create a queue. The command also succeeds if the same queue already exists.

The queue starts at the oldest record, and omits the records of aborted transactions.
A record whose last attempt fails is dead. It stays in the queue for "mrctl queue dead"
and "mrctl queue retry", unless you set --dead-letter-topic.`,
		Example: cli.FormatExamples(
			"mrctl queue create mailer --topic emails --attempts 5 --backoff 1s --backoff-max 5m",
			"mrctl queue create resizer --topic uploads --from end --dead-letter-topic dlq.uploads",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			topics = splitNames(topics)
			if len(topics) == 0 {
				return cli.UsageError(errors.New("--topic must name a topic"))
			}

			settings := maps.Clone(createDefaults)
			maps.Copy(settings, given)

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				change := &multiraftv1.AlterQueueRequest{
					Group:     args[0],
					AddTopics: topics,
					Settings:  settings,
					Create:    true,
				}
				if err := prepareDeadLetterTopic(ctx, o, c, change); err != nil {
					return err
				}

				resp, err := c.Queues().Create(ctx, args[0], topics, settings)
				if err != nil {
					return err
				}
				if !resp.GetCreated() {
					return printStatus(o, args[0], "exists")
				}
				return printStatus(o, args[0], "created")
			})
		},
	}

	cmd.Flags().StringArrayVar(&topics, "topic", nil, "`topic` that holds the jobs; can be repeated (required)")
	given.defineFlags(cmd)
	cliutil.RequireFlags(cmd, "topic")
	return cmd
}

func newAlterCommand(o *cli.Options) *cobra.Command {
	req := &multiraftv1.AlterQueueRequest{Settings: queueSettings{}}
	cmd := &cobra.Command{
		Use:   "alter QUEUE",
		Short: "Change the settings or topics of a queue",
		Long: `Change the settings or topics of a queue. Its workers can keep running.

--from affects only topics that you add. --dead-letter-topic also moves the records that
are already dead, and an empty name keeps dead records in the queue again.`,
		Example: cli.FormatExamples(
			"mrctl queue alter mailer --attempts 10 --backoff-max 1h",
			"mrctl queue alter mailer --add-topic newsletters",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Group = args[0]
			req.AddTopics = splitNames(req.AddTopics)
			req.RemoveTopics = splitNames(req.RemoveTopics)
			req.RemoveSettings = splitNames(req.RemoveSettings)
			if len(req.Settings)+len(req.AddTopics)+len(req.RemoveTopics)+len(req.RemoveSettings) == 0 {
				return cli.UsageError(errors.New("mrctl queue alter needs a change, such as --attempts or --add-topic"))
			}

			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				if err := warnAboutUnreadTopics(ctx, o, c, req); err != nil {
					return err
				}
				if err := prepareDeadLetterTopic(ctx, o, c, req); err != nil {
					return err
				}
				if _, err := c.Queues().Alter(ctx, req); err != nil {
					return err
				}
				return printStatus(o, args[0], "altered")
			})
		},
	}

	f := cmd.Flags()
	f.StringArrayVar(&req.AddTopics, "add-topic", nil, "also deliver the records of this `topic`; can be repeated")
	f.StringArrayVar(&req.RemoveTopics, "remove-topic", nil,
		"stop reading this `topic`, and discard its delivery state; can be repeated")
	f.StringArrayVar(&req.RemoveSettings, "reset-config", nil,
		"return the setting `NAME` to Kafka's default; can be repeated")
	queueSettings(req.Settings).defineFlags(cmd)
	return cmd
}

// warnAboutUnreadTopics reports a mistyped --remove-topic. It is not an error, because the name may
// be that of a deleted topic, which the cluster does not list.
func warnAboutUnreadTopics(
	ctx context.Context, o *cli.Options, c *client.Client, change *multiraftv1.AlterQueueRequest,
) error {
	if len(change.RemoveTopics) == 0 {
		return nil
	}

	resp, err := c.Queues().Describe(ctx, change.Group)
	if err != nil {
		return err
	}

	for _, topic := range change.RemoveTopics {
		if !slices.Contains(topicNames(resp.GetQueue()), topic) {
			fmt.Fprintf(o.Stderr, "mrctl: warning: the queue reads no existing topic named %q\n", topic)
		}
	}
	return nil
}

// prepareDeadLetterTopic creates or enables the dead-letter topic that a change names, if any. It
// extends the change so that dead letters have their contents, unless the user has chosen
// otherwise.
func prepareDeadLetterTopic(
	ctx context.Context, o *cli.Options, c *client.Client, change *multiraftv1.AlterQueueRequest,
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
	if slices.Contains(topicNames(changed), topic) {
		return cli.UsageError(fmt.Errorf("topic %s cannot hold the dead letters of a queue that reads it", topic))
	}

	_, isChosen := changed.GetSettings()[settingDeadLetterContents]
	if !isChosen && !slices.Contains(change.RemoveSettings, settingDeadLetterContents) {
		change.Settings[settingDeadLetterContents] = "true"
	}

	if err := enableDeadLetters(ctx, o, c, topic); err != nil {
		return fmt.Errorf("prepare the dead-letter topic: %w", err)
	}
	return nil
}

func enableDeadLetters(ctx context.Context, o *cli.Options, c *client.Client, topic string) error {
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
			fmt.Fprintf(o.Stderr, "mrctl: created topic %s for dead letters\n", topic)
			return nil
		}
	}
	if err != nil && !errors.Is(err, client.TopicExists) {
		return err
	}

	_, err = c.AlterTopicWith(ctx, topic, client.TopicChange{Settings: settings})
	if err == nil {
		fmt.Fprintf(o.Stderr, "mrctl: set %s=true on topic %s\n", topicsetting.DeadLetterEnable, topic)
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
