package queue

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/output"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/queuespec"
	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	"github.com/multiraftd/multiraftd/internal/units"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

type queueSummary struct {
	Queue  string   `json:"queue"`
	Topics []string `json:"topics"`
	Paused bool     `json:"paused,omitempty"`
}

func newQueueSummary(q *multiraftv1.Queue) queueSummary {
	return queueSummary{q.GetGroup(), topicNames(q), queuecontrol.IsPaused(q.GetSettings())}
}

func topicNames(q *multiraftv1.Queue) []string {
	names := []string{}
	for _, t := range q.GetTopics() {
		names = append(names, t.GetName())
	}
	return names
}

func newListCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Short:   "List queues with their topics",
		Example: cli.FormatExamples("mrctl queue list"),
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				queues, err := c.Queues().List(ctx)
				if err != nil {
					return err
				}
				if len(queues) == 0 {
					o.WarnIfAnonymous(ctx, c)
				}

				lines := []queueSummary{}
				for _, q := range queues {
					lines = append(lines, newQueueSummary(q))
				}

				return o.PrintJSONOrText(o.Stdout, lines, func(w io.Writer) {
					fmt.Fprintln(w, "QUEUE\tTOPICS")
					for _, l := range lines {
						topics := strings.Join(l.Topics, ",")
						if l.Paused {
							topics += " (paused)"
						}
						fmt.Fprintf(w, "%s\t%s\n", usertext.Printable(l.Queue), output.DashIfEmpty(topics))
					}
				})
			})
		},
	}
}

type queueDescription struct {
	queueSummary
	Settings   map[string]string      `json:"settings"` // includes the defaults
	Total      *counts                `json:"total"`    // null if any partition is unavailable
	Partitions []partitionDescription `json:"partitions"`
	// Notes says why records are not delivered.
	Notes []string `json:"notes,omitempty"`
}

type partitionDescription struct {
	Topic           string `json:"topic"`
	Partition       uint32 `json:"partition"`
	*counts                // nil if Error is set
	Error           string `json:"error,omitempty"`
	DeadLetterError string `json:"dead_letter_error,omitempty"`
	AtRangeLimit    bool   `json:"at_range_limit,omitempty"`
}

// counts holds the numbers of a multiraftv1.QueuePartition, or their sums.
type counts struct {
	Waiting       int64 `json:"waiting"`
	Locked        int64 `json:"locked"`
	Delayed       int64 `json:"delayed"`
	Dead          int64 `json:"dead"`
	OldestSeconds int64 `json:"oldest_seconds"`
	DeadLettered  int64 `json:"dead_lettered"`
	DeadDropped   int64 `json:"dead_dropped"`
	Deleted       int64 `json:"deleted"`
}

func (c *counts) add(p *multiraftv1.QueuePartition, now time.Time) {
	c.Waiting += p.GetWaiting()
	c.Locked += p.GetLocked()
	c.Delayed += p.GetDelayed()
	c.Dead += p.GetDead()
	c.DeadLettered += p.GetDeadLettered()
	c.DeadDropped += p.GetDeadDropped()
	c.Deleted += p.GetDeleted()

	if p.GetOldestMs() != 0 {
		c.OldestSeconds = max(c.OldestSeconds, (now.UnixMilli()-p.GetOldestMs())/1000)
	}
}

func (c *counts) formatCells() string {
	if c == nil {
		return "?\t?\t?\t?\t?"
	}

	oldest := "-"
	if c.Waiting+c.Locked+c.Delayed > 0 {
		oldest = (time.Duration(c.OldestSeconds) * time.Second).String()
	}
	return fmt.Sprintf("%d\t%d\t%d\t%d\t%s", c.Waiting, c.Locked, c.Delayed, c.Dead, oldest)
}

func newDescribeCommand(o *cli.Options) *cobra.Command {
	return &cobra.Command{
		Use:   "describe QUEUE",
		Short: "Show a queue's settings, and its waiting, locked, delayed and dead records",
		Long: `Show a queue's main settings, and count its records in each partition.

WAITING records need a worker, LOCKED records have one, and DELAYED records are not
due yet. OLDEST is the age of the oldest of those. DEAD records are no longer delivered.
With -o json, the output has all settings. If a partition is unavailable, mrctl prints
the others and exits with code 1.`,
		Example: cli.FormatExamples("mrctl queue describe mailer"),
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return o.WithClient(cmd, func(ctx context.Context, c *client.Client) error {
				resp, err := c.Queues().Describe(ctx, args[0])
				if err != nil {
					return err
				}

				d := newQueueDescription(resp, time.Now())
				return errors.Join(o.PrintJSONOrText(o.Stdout, d, d.writeText), checkAvailable(resp.GetPartitions()))
			})
		},
	}
}

func newQueueDescription(resp *multiraftv1.DescribeQueueResponse, now time.Time) *queueDescription {
	q := resp.GetQueue()
	d := &queueDescription{
		queueSummary: newQueueSummary(q),
		Settings:     map[string]string{},
		Total:        &counts{},
		Partitions:   []partitionDescription{},
		Notes:        deliveryNotes(q),
	}
	maps.Copy(d.Settings, q.GetDefaults())
	maps.Copy(d.Settings, q.GetSettings())

	for _, p := range resp.GetPartitions() {
		row := partitionDescription{
			p.GetTopic(), p.GetPartition(), nil, p.GetError(), p.GetDeadLetterError(), p.GetAtRangeLimit(),
		}
		if row.Error == "" {
			row.counts = &counts{}
			row.add(p, now)
			d.Total.add(p, now)
		}
		d.Partitions = append(d.Partitions, row)
	}

	if checkAvailable(resp.GetPartitions()) != nil {
		d.Total = nil
	}
	return d
}

func deliveryNotes(q *multiraftv1.Queue) (notes []string) {
	addTopic := func(topic string) string {
		return usertext.Command("mrctl queue alter %s --add-topic %s", q.GetGroup(), topic)
	}

	if queuecontrol.IsPaused(q.GetSettings()) {
		notes = append(notes, "the queue is paused; to continue, run "+
			usertext.Command("mrctl queue resume %s", q.GetGroup()))
	}
	for _, topic := range q.GetRecreatedTopics() {
		notes = append(notes, fmt.Sprintf("topic %s was deleted and created again; to read the new one, run %s",
			topic, addTopic(topic)))
	}
	for _, t := range q.GetTopics() {
		if t.GetAwaitsPromotion() {
			notes = append(notes, fmt.Sprintf("topic %s is a mirror, so its jobs wait for mrctl mirror promote",
				t.GetName()))
		}
		if t.GetConsumersOnly() {
			notes = append(notes, fmt.Sprintf("only Kafka consumers read topic %s; for all workers, run %s",
				t.GetName(), addTopic(t.GetName())))
		}
	}
	return notes
}

func (d *queueDescription) writeText(w io.Writer) {
	fmt.Fprintf(w, "QUEUE\t%s\n", usertext.Printable(d.Queue))
	for _, f := range queuespec.Options {
		value := units.FormatSetting(f.Setting, d.Settings[f.Setting])
		fmt.Fprintf(w, "%s\t%s\n", strings.ToUpper(f.Flag), output.DashIfEmpty(value))
	}

	fmt.Fprintln(w, "\nTOPIC\tPARTITION\tWAITING\tLOCKED\tDELAYED\tDEAD\tOLDEST")
	for _, p := range d.Partitions {
		fmt.Fprintf(w, "%s\t%d\t%s\n", p.Topic, p.Partition, p.formatCells())
	}
	if len(d.Partitions) > 1 {
		fmt.Fprintf(w, "TOTAL\t-\t%s\n", d.Total.formatCells())
	}

	for _, note := range d.Notes {
		fmt.Fprintln(w, usertext.Printable(note))
	}
	for _, p := range d.Partitions {
		for _, note := range p.notes() {
			fmt.Fprintf(w, "%s/%d: %s\n", p.Topic, p.Partition, usertext.Printable(note))
		}
	}
}

// notes describes the records that have left the queue without being accepted, and any error.
func (p *partitionDescription) notes() (notes []string) {
	if p.Error != "" {
		return []string{p.Error}
	}

	if p.AtRangeLimit {
		notes = append(notes, "no new records are delivered, because too many are unfinished or dead; "+
			"see mrctl cluster health")
	}
	if p.DeadLetterError != "" {
		notes = append(notes, "cannot write dead letters: "+p.DeadLetterError)
	}
	if p.DeadLettered > 0 {
		notes = append(notes, fmt.Sprint("records moved to the dead-letter topic: ", p.DeadLettered))
	}
	if p.DeadDropped > 0 {
		notes = append(notes, fmt.Sprint("dead records dropped by retention or compaction: ", p.DeadDropped))
	}
	if p.Deleted > 0 {
		notes = append(notes, fmt.Sprint("unfinished records deleted from the topic: ", p.Deleted))
	}
	return notes
}
