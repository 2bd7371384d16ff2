package records

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/position"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/registry/decoding"
)

const (
	// ReadBufferBytes is the size of the stdout buffer of "mrctl consume".
	ReadBufferBytes = 256 << 10
	// followBatchRecordsMax limits how many records of one partition are printed in a row when
	// --follow reads several partitions.
	followBatchRecordsMax = 1024
	// recordsPerCancelCheck is the number of records that printPartition prints between two checks
	// for cancellation.
	recordsPerCancelCheck = 1024
)

type readOptions struct {
	*cli.Options
	selection
	maxRecords      int64
	follow          bool
	readUncommitted bool
	printFormat     string
	consumerGroup   string
	preferredRack   string
	shouldDecode    bool
	isTyped         bool

	readConfig  client.ReadConfig
	writeRecord recordPrintFunc
	selector    *recordSelector // nil without --filter
	// isCutShort is true if the command has ended before the end of its range.
	isCutShort bool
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

--to takes the same values, except start. mrctl stops just before that position.

On a compacted topic, offsets have gaps, and the end can move up so that no key is
missed. Only --print json distinguishes a tombstone (null) from an empty value.

mrctl omits the records of aborted transactions, and a partition ends at the first
record of an open transaction. --uncommitted prints both kinds of records.

With --group, mrctl joins a consumer group, resumes from the committed offsets, and
commits the offsets of the records that it prints. In a consumer group, --from applies
only to partitions without a committed offset.

With --rack, mrctl reads each partition from an up-to-date replica in that rack, and from
the leader while there is no such replica. It prints the same records either way.

With --decode, mrctl prints keys and values that start with a schema ID as JSON. If a
record does not fit its schema, mrctl prints the bytes, continues, and exits with code 1.
If the registry stays unavailable for --timeout, or denies access, mrctl fails and does
not commit the record.

With --filter, mrctl prints only the records that satisfy a condition in the syntax of
jq. It can test .key, .value, .headers, .partition, .offset and .timestamp, and it decodes
keys and values that have a schema. See docs/mrctl.md#filters.`

// NewReadCommand returns the "mrctl consume" command.
func NewReadCommand(o *cli.Options) *cobra.Command {
	r := &readOptions{Options: o}
	cmd := &cobra.Command{
		Use:     "consume TOPIC",
		Aliases: []string{"read"},
		Short:   "Consume records from a topic and print them (alias: read)",
		Long:    readHelp,
		Example: cli.FormatExamples(
			"mrctl consume orders",
			"mrctl consume orders --from latest --follow",
			"mrctl consume orders --partition 2 --from 1200 --max 10",
			"mrctl consume orders --from 2h --to 1h --print key,headers,value",
			"mrctl consume orders --group billing --print offset,key,value",
			"mrctl consume orders --rack eu-1a --follow",
			"mrctl consume orders --decode",
			`mrctl consume orders --filter '.value.status == "PAID"'`,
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
	r.selection.bindFlags(f)
	f.Int64Var(&r.maxRecords, "max", 0, "stop after this many records; 0 means no limit")
	f.BoolVar(&r.follow, "follow", false, "keep waiting for new records instead of exiting at the end")
	f.BoolVar(&r.readUncommitted, "uncommitted", false,
		"also print the records of open and aborted transactions, like Kafka's read_uncommitted")
	f.StringVar(&r.consumerGroup, "group", "",
		"join this consumer `group`, resume from its committed offsets, and commit the offsets of the printed records")
	f.StringVar(&r.preferredRack, "rack", "",
		"prefer replicas in this `rack` or availability zone, like Kafka's client.rack")
	f.StringVar(&r.printFormat, "print", "value",
		"record `fields` to print: json, or a comma-separated list of "+printFieldNames)
	f.BoolVar(&r.shouldDecode, "decode", false, "print keys and values as JSON, using the schema registry")
	f.BoolVar(&r.isTyped, "typed", false, "with --decode, print Avro times of day as text and Confluent's "+
		"Protobuf decimals as numbers, and name the branch of an ambiguous Avro union")
	return cmd
}

func (r *readOptions) validate(cmd *cobra.Command) error {
	if err := r.Options.Validate(); err != nil {
		return err
	}

	f := cmd.Flags()
	if err := r.selection.parse(f); err != nil {
		return cli.UsageError(err)
	}
	if r.follow && f.Changed("to") {
		return cli.UsageError(errors.New("--follow and --to cannot be used together"))
	}
	if f.Changed("registry") && !r.shouldDecode && !f.Changed("filter") {
		return cli.UsageError(errors.New("--registry requires --decode or --filter"))
	}
	if r.isTyped && !r.shouldDecode {
		return cli.UsageError(errors.New("--typed requires --decode"))
	}
	if r.maxRecords < 0 {
		return cli.UsageError(errors.New("--max must not be negative"))
	}

	if r.OutputFormat == "json" && !f.Changed("print") {
		r.printFormat = "json"
	}

	r.readConfig = client.ReadConfig{
		From:         flagvalue.ClientPosition(r.from),
		To:           flagvalue.ClientPosition(r.to),
		Follow:       r.follow,
		RetryTimeout: r.Timeout,
		Uncommitted:  r.readUncommitted,
	}

	var err error
	r.writeRecord, err = parsePrintFormat(r.printFormat)
	if err != nil {
		return cli.UsageError(err)
	}
	return r.validateConsumerGroupFlags(cmd)
}

func (r *readOptions) run(cmd *cobra.Command) (err error) {
	registry := &lazyRegistry{options: r.Options, url: r.registryURL}
	defer registry.close()

	if r.filter != nil {
		r.selector = newRecordSelector(r.filter, registry, r.topic, r.Stderr)
		r.selector.ignoresNull = true
		defer func() { err = cmp.Or(err, r.selector.checkApplied(cmd.Context(), !r.isCutShort)) }()
	}

	if r.shouldDecode {
		schemas, openErr := registry.open(cmd.Context())
		if openErr != nil {
			return openErr
		}

		lookup := withRetries(schemas.Parsed, r.Timeout)
		if r.isTyped {
			lookup = decoding.Typed(lookup)
		}

		printer := &decodingPrinter{
			decoder:    decoding.New(lookup, cachedSchemasMax),
			registry:   registry,
			topic:      r.topic,
			format:     r.printFormat,
			printPlain: r.writeRecord,
			stderr:     r.Stderr,
		}
		defer func() { err = cmp.Or(err, printer.checkDecoded()) }()
		r.writeRecord = func(out *bufio.Writer, partition uint32, record *client.Record) error {
			return printer.print(cmd.Context(), out, partition, record)
		}
	}

	r.Rack = r.preferredRack
	c, err := r.OpenClient(cmd.Context())
	if err != nil {
		return err
	}

	ctx, cancel := context.WithCancel(cmd.Context())
	defer cancel()
	defer r.Stdout.NotifyPipeClosed(cancel)()

	out := bufio.NewWriterSize(cmd.OutOrStdout(), ReadBufferBytes)
	if r.consumerGroup != "" {
		err = r.readAsConsumerGroupMember(ctx, c, out)
	} else if err = r.checkFilterAhead(ctx, c); err == nil {
		err = r.read(ctx, c, out)
	}

	isStdoutClosed := ctx.Err() != nil && cmd.Context().Err() == nil
	r.isCutShort = r.isCutShort || isStdoutClosed

	if errors.Is(err, context.Canceled) && (r.follow || cmd.Context().Err() == nil) {
		err = nil // Not an error: either the user interrupted --follow, or stdout was closed.
	}
	return errors.Join(err, out.Flush(), c.Close())
}

func (r *readOptions) read(ctx context.Context, c *client.Client, out *bufio.Writer) error {
	readers, err := r.openReaders(ctx, c)
	defer closeReaders(readers)

	if err != nil {
		return err
	}

	left := r.maxRecords
	if left == 0 {
		left = -1
	}
	if r.follow && len(readers) > 1 {
		return r.followPartitions(ctx, readers, out, left)
	}
	return readInOrder(ctx, readers, func(ctx context.Context, i int) (isDone bool, err error) {
		left, err = r.printPartition(ctx, readers[i], out, left)
		return left == 0, err
	})
}

func closeReaders(readers []*partitionReader) {
	for _, pr := range readers {
		_ = pr.Close() // Close only ends a stream and cannot fail
	}
}

// openReaders opens one reader per partition. It fetches the end offsets of all partitions in one
// call, so all readers stop where the topic ended when the command started.
//
// On a compacted topic, a reader may continue past that offset, because compaction can replace a
// key's record with a later one. See client.ReadConfig.To.
func (r *readOptions) openReaders(ctx context.Context, c *client.Client) ([]*partitionReader, error) {
	opening, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()

	desc, err := c.Describe(opening, r.topic, r.needsEndOffsets(), r.partitions()...)
	if err != nil {
		return nil, err
	}

	configs := r.buildReadConfigs(desc)
	if r.to.Kind == position.Time {
		if err := stopAtTime(ctx, c, desc, configs); err != nil {
			return nil, err
		}
	}

	var readers []*partitionReader
	for _, cfg := range configs {
		reader, err := newPartitionReader(c, desc, cfg)
		if err != nil {
			return readers, err
		}

		reader.minOffset = r.explicitStartOffset()
		r.skipRetentionGaps(reader.Reader, cfg)
		readers = append(readers, reader)
	}

	return readers, nil
}

// stopAtTime replaces the time in each To with its offset, because a reader stops only at an offset.
func stopAtTime(
	ctx context.Context, c *client.Client, desc *multiraftv1.DescribeResponse, configs []client.ReadConfig,
) error {
	return async.Try(ctx, concurrentLookupsMax, len(configs), func(ctx context.Context, i int) error {
		offset, err := lookUpOffset(ctx, c, desc, configs[i], configs[i].To)
		configs[i].To = client.Offset(offset)
		return err
	})
}

// explicitStartOffset returns the offset given in --from, or 0 if --from is not an offset.
func (r *readOptions) explicitStartOffset() int64 {
	if r.from.Kind != position.Offset {
		return 0
	}
	return r.from.Value
}

func (r *readOptions) stopsAtEnd() bool { return !r.follow && r.to.Kind == position.End }

// needsEndOffsets reports whether buildReadConfigs needs the current end offsets. The only reader of a
// command finds its own end.
func (r *readOptions) needsEndOffsets() bool {
	if r.partition >= 0 {
		return r.follow && r.explicitStartOffset() > 0
	}
	return r.stopsAtEnd() || r.explicitStartOffset() > 0
}

func (r *readOptions) buildReadConfigs(desc *multiraftv1.DescribeResponse) []client.ReadConfig {
	cfg := r.readConfig
	if r.partition >= 0 && !r.needsEndOffsets() {
		cfg.Partition = uint32(r.partition)
		return []client.ReadConfig{cfg}
	}

	from := r.explicitStartOffset()
	var configs, shorter, later []client.ReadConfig
	for _, p := range desc.GetPartitions() {
		cfg.Partition = p.GetPartition()
		end := p.GetHighWatermark() // -1 if unknown
		if r.stopsAtEnd() && end >= 0 && r.from.Kind != position.End {
			cfg.To = client.Offset(p.CommittedEnd())
			cfg.EndMayMove = true
			if r.readUncommitted {
				cfg.To = client.Offset(end)
			}
		}

		if end < 0 || end >= from {
			configs = append(configs, cfg)
			continue
		}

		shorter = append(shorter, cfg)
		if r.follow {
			// The partition has not reached the --from offset yet, but may do so later. Follow it
			// from its end.
			cfg.From = client.Offset(end)
			later = append(later, cfg)
			cfg.From = r.readConfig.From
		}
	}

	// If --from is beyond the end of every partition, the command should fail. Return the
	// partitions anyway, so that the first reader reports the out-of-range error.
	if len(configs) == 0 && !r.follow {
		return shorter
	}
	return append(configs, later...)
}

// skipRetentionGaps makes reader print a warning and continue if retention deletes records before
// they are read. The exception is a reader that starts at an offset given in --from: that reader
// fails on deleted records.
func (r *readOptions) skipRetentionGaps(reader *client.Reader, cfg client.ReadConfig) {
	from := r.explicitStartOffset()
	if cfg.From == client.Offset(from) {
		return
	}

	reader.SkipTruncated(func(first, next int64) {
		first = max(first, from)
		if first < next {
			warnOfRetentionGap(r.Stderr, r.topic, cfg.Partition, first, next)
		}
	})
}

func warnOfRetentionGap(stderr io.Writer, topic string, partition uint32, first, next int64) {
	fmt.Fprintf(stderr, "%s/%d: retention deleted offsets %d to %d before they were read; continuing at offset %d\n",
		topic, partition, first, next-1, next)
}

// printPartition prints records of one partition. remaining is how many more records --max allows,
// or negative for no limit. printPartition returns the new value of remaining.
func (r *readOptions) printPartition(
	ctx context.Context, pr *partitionReader, out *bufio.Writer, remaining int64,
) (int64, error) {
	for n := 0; remaining != 0; n++ {
		if n%recordsPerCancelCheck == 0 && ctx.Err() != nil {
			return remaining, ctx.Err()
		}

		if r.follow && pr.Buffered() == 0 {
			if err := out.Flush(); err != nil {
				return remaining, err
			}
		}

		rec, err := pr.Next(ctx)
		if errors.Is(err, io.EOF) {
			return remaining, nil
		}
		if err != nil {
			return remaining, err
		}
		if remaining, err = r.printIfSelected(ctx, out, pr.partition, &rec, remaining); err != nil {
			return remaining, err
		}
	}
	return remaining, nil
}

// printIfSelected returns the new value of remaining, which counts only printed records.
func (r *readOptions) printIfSelected(
	ctx context.Context, out *bufio.Writer, partition uint32, record *client.Record, remaining int64,
) (int64, error) {
	if r.selector != nil {
		if isSelected, err := r.selector.selects(ctx, partition, record); !isSelected {
			return remaining, err
		}
	}

	r.isCutShort = remaining == 1
	return remaining - 1, r.writeRecord(out, partition, record)
}

// followPartitions prints new records of several partitions as they arrive (--follow). One
// goroutine per partition reads batches of records, and the calling goroutine prints them.
func (r *readOptions) followPartitions(
	ctx context.Context, readers []*partitionReader, out *bufio.Writer, remaining int64,
) error {
	ctx, cancel := context.WithCancelCause(ctx)
	batches := make(chan partitionBatch)
	var wg sync.WaitGroup
	defer wg.Wait() // the goroutines must exit before the caller closes the readers
	defer cancel(nil)

	for _, pr := range readers {
		wg.Go(func() { followPartition(ctx, cancel, pr, batches) })
	}

	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case next := <-batches:
			for i := range next.records {
				if remaining == 0 {
					return nil
				}

				var err error
				if remaining, err = r.printIfSelected(ctx, out, next.partition, &next.records[i],
					remaining); err != nil {
					return err
				}
			}
		}

		if err := out.Flush(); err != nil || remaining == 0 {
			return err
		}
	}
}

// partitionBatch holds consecutive records of one partition that were available without waiting.
type partitionBatch struct {
	partition uint32
	records   []client.Record
}

// followPartition reads one partition and sends its records on the batches channel until ctx ends.
// On an error it calls fail, which stops the readers of all partitions.
func followPartition(
	ctx context.Context, fail context.CancelCauseFunc, pr *partitionReader, batches chan<- partitionBatch,
) {
	for {
		next := partitionBatch{partition: pr.partition}
		for len(next.records) == 0 || pr.Buffered() > 0 && len(next.records) < followBatchRecordsMax {
			rec, err := pr.Next(ctx)
			if err != nil {
				fail(err)
				return
			}
			next.records = append(next.records, rec)
		}

		select {
		case batches <- next:
		case <-ctx.Done():
			return
		}
	}
}
