package records

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
)

const (
	// ReadBufferBytes is the size of the buffer through which read writes stdout.
	ReadBufferBytes = 256 << 10
	// runRecordsMax bounds how many records of one partition are printed before another one's turn.
	runRecordsMax = 1024
	// contextCheckRecords is how often a loop over records that are there looks whether it is to end.
	contextCheckRecords = 1024
)

type readOptions struct {
	*cli.Options
	topic     string
	partition int64
	from, to  string
	max       int64
	follow    bool
	format    string
	group     string

	config client.ReadConfig
	write  recordWriter
}

const readHelp = `Consume records from a topic and print them to stdout. By default, mrctl prints the
value of every record, one partition after another, and exits at the end of the topic.

--from sets where to start reading in each partition:

  start, earliest   Start at the oldest retained record.
  end, latest       Start at the end of the partition, and print only new records.
  OFFSET            Start at this offset, such as 1200.
  @TIME             Start at this time, such as @2026-01-31T12:00:00Z.
  DURATION          Start this long ago, such as 15m for 15 minutes ago.

If a partition has not reached the --from offset yet, mrctl skips that partition. With
--follow, mrctl waits for the partition to reach the offset.

With --group, mrctl joins a consumer group, resumes from the committed offsets, and
commits the offsets of the records that it prints. In a consumer group, --from applies
only to partitions without a committed offset.`

// NewReadCommand returns the "mrctl read" command.
func NewReadCommand(o *cli.Options) *cobra.Command {
	r := &readOptions{Options: o}
	cmd := &cobra.Command{
		Use:     "read TOPIC",
		Aliases: []string{"consume"},
		Short:   "Consume records from a topic and print them (alias: consume)",
		Long:    readHelp,
		Example: cli.Examples(
			"mrctl read orders",
			"mrctl consume orders --from latest --follow",
			"mrctl read orders --partition 2 --from 1200 --max 10",
			"mrctl read orders --group billing --print offset,key,value",
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			r.topic = args[0]
			if err := r.validate(cmd); err != nil {
				return err
			}
			return r.run(cmd)
		},
	}
	f := cmd.Flags()
	f.Int64Var(&r.partition, "partition", -1, "read only this partition instead of all partitions")
	f.StringVar(&r.from, "from", "start", "`where` to start reading: start (or earliest), end (or latest), an offset, @TIME, or a duration such as 15m for 15 minutes ago")
	f.StringVar(&r.to, "to", "end", "stop reading before this `offset`; \"end\" or \"latest\" means each partition's end offset when the command starts")
	f.Int64Var(&r.max, "max", 0, "stop after this many records; 0 means no limit")
	f.BoolVar(&r.follow, "follow", false, "keep waiting for new records instead of exiting at the end")
	f.StringVar(&r.group, "group", "", "join this consumer `group`, resume from its committed offsets, and commit the offsets of the printed records")
	f.StringVar(&r.format, "print", "value", "record `fields` to print: json, or a comma-separated list of partition, offset, timestamp, key and value")
	return cmd
}

func (r *readOptions) validate(cmd *cobra.Command) error {
	if err := r.Options.Validate(); err != nil {
		return err
	}
	f := cmd.Flags()
	if f.Changed("partition") && (r.partition < 0 || r.partition > 1<<31-1) {
		return cli.Usage(fmt.Errorf("--partition %d is not a valid partition number", r.partition))
	}
	if r.follow && f.Changed("to") {
		return cli.Usage(errors.New("--follow and --to cannot be used together"))
	}
	if r.max < 0 {
		return cli.Usage(errors.New("--max must not be negative"))
	}
	r.from, r.to = flagvalue.CanonicalPosition(r.from), flagvalue.CanonicalPosition(r.to)
	from, err := flagvalue.ParsePosition("--from", r.from)
	if err != nil {
		return cli.Usage(err)
	}
	to, err := flagvalue.ParseTo(r.to)
	if err != nil {
		return cli.Usage(err)
	}
	if r.Output == "json" && !f.Changed("print") {
		r.format = "json"
	}
	r.config = client.ReadConfig{From: from, To: to, Follow: r.follow, RetryTimeout: r.Timeout}
	if r.write, err = parseFormat(r.format); err != nil {
		return cli.Usage(err)
	}
	return r.validateGroup(cmd)
}

func (r *readOptions) run(cmd *cobra.Command) error {
	c, err := r.Open(cmd.Context())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(cmd.Context())
	defer cancel()
	defer r.Stdout.EndWith(cancel)()
	out := bufio.NewWriterSize(cmd.OutOrStdout(), ReadBufferBytes)
	if r.group != "" {
		err = r.readGroup(ctx, c, out)
	} else {
		err = r.read(ctx, c, out)
	}
	if errors.Is(err, context.Canceled) && (r.follow || cmd.Context().Err() == nil) {
		err = nil // the way to end a read that follows, or that nobody reads
	}
	return errors.Join(err, out.Flush(), c.Close())
}

func (r *readOptions) read(ctx context.Context, c *client.Client, out *bufio.Writer) error {
	readers, err := r.readers(ctx, c)
	defer closeAll(readers)
	if err != nil {
		return err
	}
	left := r.max
	if left == 0 {
		left = -1
	}
	if r.follow && len(readers) > 1 {
		return r.merge(ctx, readers, out, left)
	}
	for _, pr := range readers {
		if left, err = r.copy(ctx, pr, out, left); err != nil || left == 0 {
			return err
		}
	}
	return nil
}

func closeAll(readers []partitionReader) {
	for _, pr := range readers {
		_ = pr.Close() // it only ends a stream, and cannot fail
	}
}

type partitionReader struct {
	*client.Reader
	partition uint32
	from      int64 // records before it are left out
}

func (pr partitionReader) Next(ctx context.Context) (client.Record, error) {
	for {
		rec, err := pr.Reader.Next(ctx)
		if err != nil || rec.Offset >= pr.from {
			return rec, err
		}
	}
}

// readers prepares one reader per partition. The ends are asked for all partitions at once, so that all are
// those of the time when the command started.
func (r *readOptions) readers(ctx context.Context, c *client.Client) ([]partitionReader, error) {
	opening, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	configs, err := r.configs(opening, c)
	if err != nil {
		return nil, err
	}
	from := r.fromOffset()
	var readers []partitionReader
	for _, cfg := range configs {
		reader, err := c.NewReader(opening, r.topic, cfg)
		if err != nil {
			return readers, err
		}
		r.goOn(reader, cfg)
		readers = append(readers, partitionReader{reader, cfg.Partition, from})
	}
	return readers, nil
}

// fromOffset is 0 where --from is no offset.
func (r *readOptions) fromOffset() int64 {
	from, _ := strconv.ParseInt(r.from, 10, 64)
	return from
}

func (r *readOptions) configs(ctx context.Context, c *client.Client) ([]client.ReadConfig, error) {
	cfg, from := r.config, r.fromOffset()
	var partitions []uint32 // none = all
	if r.partition >= 0 {
		cfg.Partition = uint32(r.partition)
		if !r.follow || from == 0 {
			return []client.ReadConfig{cfg}, nil
		}
		partitions = append(partitions, cfg.Partition)
	}
	toEnd := !r.follow && r.to == "end"
	desc, err := c.Describe(ctx, r.topic, toEnd || from > 0, partitions...)
	if err != nil {
		return nil, err
	}
	var configs, shorter, later []client.ReadConfig
	for _, p := range desc.GetPartitions() {
		cfg.Partition = p.GetPartition()
		end := p.GetHighWatermark() // -1 = not known
		if toEnd && end >= 0 && r.from != "end" {
			cfg.To = client.Offset(end)
		}
		if end < 0 || end >= from {
			configs = append(configs, cfg)
			continue
		}
		shorter = append(shorter, cfg)
		if r.follow { // it may get there
			cfg.From = client.Offset(end)
			later = append(later, cfg)
			cfg.From = r.config.From
		}
	}
	if len(configs) == 0 && !r.follow { // nobody has that offset, which the first one will say
		return shorter, nil
	}
	return append(configs, later...), nil
}

// goOn has a reader go on when retention takes records before their turn: who reads from the start, or since a time, reads
// what is there. One that was to begin at an offset fails, unless it has not reached that yet.
func (r *readOptions) goOn(reader *client.Reader, cfg client.ReadConfig) {
	from := r.fromOffset()
	if cfg.From == client.Offset(from) {
		return
	}
	reader.SkipTruncated(func(first, next int64) {
		if first = max(first, from); first < next {
			fmt.Fprintf(r.Stderr, "%s/%d: retention deleted offsets %d to %d before they were read; continuing at offset %d\n", r.topic, cfg.Partition, first, next-1, next)
		}
	})
}

// copy prints one partition. left counts down to 0; negative = no limit.
func (r *readOptions) copy(ctx context.Context, pr partitionReader, out *bufio.Writer, left int64) (int64, error) {
	for n := 0; left != 0; n++ {
		if n%contextCheckRecords == 0 && ctx.Err() != nil {
			return left, ctx.Err()
		}
		if r.follow && pr.Buffered() == 0 {
			if err := out.Flush(); err != nil {
				return left, err
			}
		}
		rec, err := pr.Next(ctx)
		if errors.Is(err, io.EOF) {
			return left, nil
		}
		if err != nil {
			return left, err
		}
		if err := r.write(out, pr.partition, &rec); err != nil {
			return left, err
		}
		left--
	}
	return left, nil
}

// merge follows several partitions: each is read by a goroutine of its own, in runs, and printed by this one.
func (r *readOptions) merge(ctx context.Context, readers []partitionReader, out *bufio.Writer, left int64) error {
	ctx, cancel := context.WithCancelCause(ctx)
	runs := make(chan recordRun)
	var wg sync.WaitGroup
	defer wg.Wait() // before the readers are closed
	defer cancel(nil)
	for _, pr := range readers {
		wg.Go(func() { follow(ctx, cancel, pr, runs) })
	}
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case next := <-runs:
			for i := range next.records {
				if left == 0 {
					return nil
				}
				if err := r.write(out, next.partition, &next.records[i]); err != nil {
					return err
				}
				left--
			}
		}
		if err := out.Flush(); err != nil || left == 0 {
			return err
		}
	}
}

// recordRun is what one partition had to give at once.
type recordRun struct {
	partition uint32
	records   []client.Record
}

// follow sends a partition's records in runs; its failure ends them all.
func follow(ctx context.Context, fail context.CancelCauseFunc, pr partitionReader, runs chan<- recordRun) {
	for {
		next := recordRun{partition: pr.partition}
		for len(next.records) == 0 || pr.Buffered() > 0 && len(next.records) < runRecordsMax {
			rec, err := pr.Next(ctx)
			if err != nil {
				fail(err)
				return
			}
			next.records = append(next.records, rec)
		}
		select {
		case runs <- next:
		case <-ctx.Done():
			return
		}
	}
}
