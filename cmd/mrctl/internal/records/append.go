package records

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"
	"golang.org/x/time/rate"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	"github.com/multiraftd/multiraftd/internal/recordtext"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const appendLinger = 5 * time.Millisecond

const terminalPrompt = "Type one record per line. Press Ctrl-D to finish."

type appendOptions struct {
	*cli.Options
	topic            string
	partition        int
	keepsPartition   bool // the value of --same-partition
	key              string
	keySeparator     string
	inputFormat      string
	recordsPerSecond float64
	batchBytes       int
	compressionName  string
	compression      client.Compression
	printAcks        bool
	tracingEnabled   bool
	otlpEndpoint     string
	keyFlagGiven     bool
	// expectedOffsetText is the value of --at.
	expectedOffsetText string
	// emptyValueIsTombstone turns a record with a key and an empty value into a tombstone (null
	// value).
	emptyValueIsTombstone bool
	// firstKeylessLineNumber is the line number of the first input line that has no key, or 0 if
	// there is none.
	firstKeylessLineNumber atomic.Int64

	keyEncoding, valueEncoding partEncoding
	registryURL                string

	// partsWithSchema holds "key" and "value" if each record must have a schema ID for them.
	partsWithSchema []string

	delay       time.Duration
	headerTexts []string        // the values of --header
	headers     []client.Header // of every record
}

const appendHelp = `Produce each line of stdin as one record. Each record is stored exactly once, and each
partition keeps the input order. The command succeeds once every record has been fsynced
by a majority of replicas.

A newline ends a record and is not stored. An empty line is an empty record, and a last
line without a newline is also a record. All other bytes are stored unchanged. mrctl
refuses input that looks like a mistake: compressed data, UTF-16, a byte-order mark, and
line endings other than a newline. With --input bytes, it stores such input too.

With --input text, stdin must be UTF-8, or UTF-16 with a byte-order mark. mrctl stores
the text as UTF-8, and strips the byte-order mark and any carriage return at the end of
a line.

With --input json, each line is a whole record, as "mrctl consume --print json" prints
it: a key, a value, headers and a timestamp. The text is decoded as with --input text,
and blank lines are skipped. Only "value" or "value_base64" is required, and null is a
tombstone. A line has at most 64 MiB.

Without --partition, a record with a key goes to the partition chosen by the hash of the
key (murmur2, as in Kafka's Java client; librdkafka needs partitioner=murmur2_random to
match). Records without a key are sent in batches, round-robin across the partitions.

A compacted topic requires a key in every record. To delete a key from such a topic,
produce an empty value with --tombstone.

With --at, all of stdin is one batch, which is stored only if the partition ends at the
given offset. Otherwise nothing is stored, and the error shows where the partition ends.

With --encode, each line is JSON, as "mrctl consume --decode" prints it. mrctl stores it as
Avro, Protobuf or JSON with the ID of the latest schema of the subject TOPIC-value. It
skips blank lines, and stops at the first line that does not fit the schema. Without
--encode, a topic that has a schema needs --input bytes. mrctl refuses a schema that has
a rule set, because it cannot run rules such as field encryption. The JSON forms are:

  bytes             A string in base64.
  float, double     A number, "NaN", "Infinity" or "-Infinity".
  decimal           A number, which is never rounded.
  Avro date, time   "2026-01-31", "12:30:00.123", "2026-01-31T12:30:00.123Z", or the
                    stored integer. Only a local timestamp has no time zone.
  Avro record       An object. An omitted field gets its default.
  Avro union        The value, or an object that names the branch, such as {"long":1}.
                    A number takes the first of int, long, double and float that fits.
  Protobuf message  An object with field names or JSON names. The well-known types have
                    Protobuf's JSON form.
  JSON Schema       Any valid value. A schema that names no draft is read as draft 7,
                    and "format" is not checked.`

// NewAppendCommand returns the "mrctl produce" command.
func NewAppendCommand(o *cli.Options) *cobra.Command {
	a := &appendOptions{Options: o}
	cmd := &cobra.Command{
		Use:     "produce TOPIC",
		Aliases: []string{"append"},
		Short:   "Produce each line of stdin as a record (alias: append)",
		Long:    appendHelp,
		Example: cli.FormatExamples(
			"mrctl produce orders < orders.txt",
			"echo hello | mrctl produce orders",
			"mrctl produce orders --input json < orders.jsonl",
			`printf 'user1\thello\n' | mrctl produce orders --key-separator '\t'`,
			"echo hello | mrctl produce orders --header source=shop --header version=2",
			"echo | mrctl produce prices --key pear --tombstone",
			"echo shipped | mrctl produce orders --partition 0 --at 42",
			`echo '{"cents":42}' | mrctl produce payments --encode`,
		),
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			a.topic, a.keyFlagGiven = args[0], cmd.Flags().Changed("key")
			if err := a.validate(cmd); err != nil {
				return err
			}
			if err := a.loadEncoders(cmd.Context()); err != nil {
				return err
			}
			if cmd.Flags().Changed("delay") {
				if err := a.WithClient(cmd, a.addDelayHeader); err != nil {
					return err
				}
			}
			if cmd.Flags().Changed("at") {
				return a.runConditional(cmd)
			}
			return a.run(cmd)
		},
	}

	f := cmd.Flags()
	f.IntVar(&a.partition, "partition", client.AnyPartition,
		"send all records to this partition instead of choosing one by key")
	f.BoolVar(&a.keepsPartition, "same-partition", false,
		"with --input json, send each record to the partition that its line names")
	f.StringVar(&a.expectedOffsetText, "at", "",
		"store all of stdin atomically, and only if the first record gets this `offset`")
	f.StringVar(&a.key, "key", "", "use this key for every record")
	f.StringVar(&a.keySeparator, "key-separator", "",
		"split each line into key and value at the first `separator`. Escapes such as \\t and \\x1f are allowed. "+
			"A line without the separator has no key")
	f.StringArrayVarP(&a.headerTexts, "header", "H", nil,
		"add the header `NAME=VALUE` or NAME:VALUE to every record; can be repeated")
	f.BoolVar(&a.emptyValueIsTombstone, "tombstone", false,
		"store an empty value as null, which deletes the record's key from a compacted topic; "+
			"requires --key or --key-separator")
	f.StringVar(&a.inputFormat, "input", "", "`format` of stdin: \"bytes\" stores each line unchanged and without "+
		"checks; \"text\" converts to UTF-8 and strips the byte-order mark and trailing carriage returns; "+
		"\"json\" reads the output of consume --print json")
	f.Float64Var(&a.recordsPerSecond, "rate", 0, "produce at most this many records per second; 0 means no limit")
	cliutil.SizeVar(f, &a.batchBytes, "batch-bytes", 0,
		"send a batch when it reaches this size (default 256KiB, or 1MB under a backlog)")
	bindCompressFlag(f, &a.compressionName)
	f.BoolVar(&a.printAcks, "receipt", false, "print a receipt for each acknowledged batch: "+
		"its partition, first offset, record count, Raft term and index, and how many replicas fsynced it")
	f.BoolVar(&a.tracingEnabled, "trace", false,
		fmt.Sprintf("trace the first %d batches and print their trace IDs to stderr", TracedBatchesMax))
	f.StringVar(&a.otlpEndpoint, "otlp-endpoint", "",
		"with --trace, export mrctl's own spans to this OTLP `endpoint` (default: "+
			"from the OTEL_* environment variables, if set)")
	cliutil.DurationVar(f, &a.delay, "delay", 0, "let queues deliver the records only after this time")
	a.bindEncodingFlags(f)
	cliutil.SetUnexpectedArgHint(cmd, "to produce records from a file, redirect stdin: mrctl produce TOPIC < FILE")
	return cmd
}

func (a *appendOptions) validate(cmd *cobra.Command) error {
	if err := a.Options.Validate(); err != nil {
		return err
	}

	switch f := cmd.Flags(); {
	case f.Changed("partition") && a.partition < 0:
		return cli.UsageError(errors.New("--partition must not be negative"))
	case a.keyFlagGiven && f.Changed("key-separator"):
		return cli.UsageError(errors.New("--key and --key-separator cannot be used together"))
	case a.emptyValueIsTombstone && !a.keyFlagGiven && !f.Changed("key-separator"):
		return cli.UsageError(errors.New("--tombstone requires --key or --key-separator"))
	case f.Changed("input") && !slices.Contains(inputFormats, a.inputFormat):
		return cli.UsageError(fmt.Errorf("--input must be bytes, text or json, not %q", a.inputFormat))
	case f.Changed("otlp-endpoint") && !a.tracingEnabled:
		return cli.UsageError(errors.New("--otlp-endpoint requires --trace"))
	case a.delay < 0 || a.delay > queuecontrol.DelayMax:
		return cli.UsageError(errors.New("--delay must be from 0 to 365 days"))
	case a.recordsPerSecond < 0 || a.batchBytes < 0:
		return cli.UsageError(errors.New("--rate and --batch-bytes must not be negative"))
	}

	var err error
	a.compression, err = parseCompression(a.compressionName)
	if err != nil {
		return cli.UsageError(err)
	}
	if cmd.Flags().Changed("key-separator") {
		a.keySeparator, err = parseSeparator(a.keySeparator)
	}
	return cli.UsageError(cmp.Or(err, a.parseHeaders(cmd.Flags().Changed("delay")),
		a.validateJSONFlags(cmd.Flags()), a.validateEncodingFlags(cmd.Flags())))
}

func bindCompressFlag(f *pflag.FlagSet, name *string) {
	f.StringVar(name, "compress", "none", "compression `codec`: gzip, snappy, lz4, zstd or none")
}

func parseCompression(name string) (client.Compression, error) {
	codec, err := recordbatch.ParseCodec(name)
	if err != nil {
		return codec, fmt.Errorf("--compress must be gzip, snappy, lz4, zstd or none, not %q", name)
	}
	return codec, nil
}

func (a *appendOptions) parseHeaders(hasDelay bool) error {
	for _, text := range a.headerTexts {
		name, value, ok := recordtext.ParseHeader(text)
		if !ok {
			return fmt.Errorf("--header must be text of the form NAME=VALUE, not %.80q", text)
		}
		if hasDelay && name == queuecontrol.DelayHeader {
			return fmt.Errorf("--delay and --header %s cannot be used together", name)
		}

		a.headers = append(a.headers, client.Header{Key: name, Value: []byte(value)})
	}
	return nil
}

func (a *appendOptions) addDelayHeader(ctx context.Context, c *client.Client) error {
	topic, err := c.Describe(ctx, a.topic, false, 0)
	if err != nil {
		return err
	}

	retention := time.Duration(topic.GetRetentionMs()) * time.Millisecond
	if retention > 0 && a.delay >= retention && !topic.GetKeepsDelayedJobs() {
		return fmt.Errorf("topic %s keeps records for %v, so they would be deleted before the delay ends; "+
			"create its queue first, finalize a running upgrade, or raise the retention with mrctl topic alter",
			a.topic, retention)
	}

	header, err := c.Queues().DelayHeader(ctx, a.delay)
	a.headers = append(a.headers, header)
	return err
}

// run appends records until stdin ends, a permanent error occurs, or the command is interrupted.
func (a *appendOptions) run(cmd *cobra.Command) error {
	tracer, err := a.newTracer(cmd.Context())
	if err != nil {
		return err
	}

	// Assign the tracer only if it is not nil. A nil *firstBatchesTracer stored in the interface
	// would not compare equal to nil.
	var sampler client.Tracer
	if tracer != nil {
		sampler = tracer
	}

	c, err := a.OpenTracedClient(cmd.Context(), sampler)
	if err != nil {
		return err
	}

	ctx, fail := context.WithCancelCause(cmd.Context())
	defer fail(nil)

	t := &ackTracker{
		options:         a,
		stderr:          cmd.ErrOrStderr(),
		ackOutputWriter: bufio.NewWriter(cmd.OutOrStdout()),
		cancelAppend:    fail,
		startedAt:       time.Now(),
		lastFlushAt:     time.Now(),
	}

	err = a.addHint(cmd.Context(), c, a.produce(ctx, c, cmd.InOrStdin(), t))
	fmt.Fprintf(t.stderr, "appended %d records\n", t.ackedRecords())
	err = errors.Join(err, c.Close())
	if exportErr := tracer.close(); exportErr != nil {
		// A failed trace export is only a warning, because the records are stored.
		fmt.Fprintf(t.stderr, "mrctl: %v\n", exportErr)
	}
	return err
}

// addHint extends the error of a rejected batch with the flag that fixes it.
func (a *appendOptions) addHint(ctx context.Context, c *client.Client, err error) error {
	rejection, ok := errors.AsType[*client.Error](err)
	if !ok || rejection.Metadata[topicsetting.CauseKey] == "" {
		return a.addMissingKeyHint(ctx, c, err)
	}

	for _, e := range []*partEncoding{&a.valueEncoding, &a.keyEncoding} {
		if e.part == rejection.Metadata[topicsetting.PartKey] && !e.isEnabled && a.inputFormat != inputFormatJSON {
			return fmt.Errorf("%w; use --%s", err, e.enableFlag)
		}
	}
	return err
}

// addMissingKeyHint extends err with advice on how to set a key, if a compacted topic has rejected
// an input line that has no key.
func (a *appendOptions) addMissingKeyHint(ctx context.Context, c *client.Client, err error) error {
	line := a.firstKeylessLineNumber.Load()
	if line == 0 || !errors.Is(err, client.InvalidBatch) {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()

	if desc, describeErr := c.Describe(ctx, a.topic, false, 0); describeErr != nil || !desc.GetCompacting() {
		// return the append error without a hint; a failed Describe is not worth reporting.
		return err
	}
	if a.inputFormat == inputFormatJSON {
		return fmt.Errorf("%w; line %d has no key", err, line)
	}
	if a.keySeparator != "" {
		return fmt.Errorf("%w; line %d has no key: start every line with a key and the separator %q",
			err, line, a.keySeparator)
	}
	return fmt.Errorf("%w; set the key with --key, or read a key from each line with --key-separator", err)
}

func (a *appendOptions) produce(ctx context.Context, c *client.Client, stdin io.Reader, t *ackTracker) error {
	open, cancel := context.WithTimeout(ctx, a.Timeout)
	defer cancel()

	p, err := c.NewProducer(open, a.topic, client.ProducerConfig{BatchBytes: a.batchBytes, Linger: appendLinger,
		DeliveryTimeout: a.Timeout, OnAck: t.handleAck, Compression: a.compression,
		KeepZeroTimestamps: a.inputFormat == inputFormatJSON})
	if err != nil {
		return err
	}

	a.findSchemas(open, c)
	feeding, stop := context.WithCancelCause(ctx)
	defer stop(nil)

	if a.printAcks {
		// With --receipt, stop appending when stdout is closed. mrctl notices the closed stdout
		// only when it prints the next acknowledgment, and may have read all of stdin by then.
		a.Stdout.OnPipeClosed = func() { stop(errStdoutClosed) }
	}

	report := t.printProgress
	if isTerminal(stdin) {
		fmt.Fprintln(t.stderr, terminalPrompt)
		report = t.flushAckOutput // print no progress lines while the user is typing
	}

	stopProgress := cli.RunPeriodically(cli.ProgressInterval, report)
	eofReader := NewEOFTrackingReader(stdin)
	err = a.appendStdin(feeding, p, eofReader, a.newRecordReader(eofReader, p.RecordBytesMax()))

	// Close delivers the records that the producer has accepted, even if a later input line was
	// invalid. It waits at most DeliveryTimeout. After an interrupt or a failed batch, ctx is
	// canceled and Close does not wait.
	closed := p.Close(ctx)
	stopProgress()

	// Return only the first non-nil error in this list. A failed batch also makes appendStdin or
	// Close fail, so the later errors add nothing.
	for _, err := range []error{t.finishAndGetError(), err, closed} {
		if err != nil {
			return err
		}
	}
	return nil
}

// rateBurstSeconds is how much of the rate may pass at once. It covers the delay of a timer, but
// does not make up for a stall such as a leader election.
const rateBurstSeconds = 0.02

func newRateLimiter(perSecond float64) *rate.Limiter {
	if perSecond <= 0 {
		return rate.NewLimiter(rate.Inf, 0)
	}
	return rate.NewLimiter(rate.Limit(perSecond), 1+int(min(perSecond*rateBurstSeconds, 1e6)))
}

// appendStdin appends each line of stdin as a record. It returns an error if it stops before the
// end of the input. If it stops because a batch failed, however, it returns nil, because ackTracker
// already holds the error of that batch.
func (a *appendOptions) appendStdin(
	ctx context.Context, p *client.Producer, stdin *EOFTrackingReader, in *stdinRecordReader,
) error {
	limiter := newRateLimiter(a.recordsPerSecond)
	stop := make(chan error, 1)

	// A read of stdin cannot be interrupted, so this goroutine is abandoned if ctx ends first.
	go func() { stop <- a.appendLines(ctx, p, in, limiter) }()
	select {
	case err := <-stop:
		return err
	case <-ctx.Done():
		// If stdin has reached EOF, the appendLines goroutine cannot be blocked reading it. Wait
		// for the goroutine's result, which shows whether every line was appended.
		if stdin.AtEOF.Load() {
			return <-stop
		}
		return appendInterruptedError(ctx)
	}
}

// EOFTrackingReader wraps a reader and sets AtEOF once the reader has returned io.EOF.
type EOFTrackingReader struct {
	io.Reader
	AtEOF atomic.Bool
}

// NewEOFTrackingReader wraps stdin in an EOFTrackingReader, or returns stdin itself if it already
// is one.
func NewEOFTrackingReader(stdin io.Reader) *EOFTrackingReader {
	if eofReader, ok := stdin.(*EOFTrackingReader); ok {
		return eofReader
	}
	return &EOFTrackingReader{Reader: stdin}
}

func (r *EOFTrackingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if errors.Is(err, io.EOF) {
		r.AtEOF.Store(true)
	}
	return n, err
}

func appendInterruptedError(ctx context.Context) error {
	switch cause := context.Cause(ctx); {
	case errors.Is(cause, context.Canceled):
		return errors.New("interrupted before all of stdin was appended")
	case errors.Is(cause, errStdoutClosed):
		return cause
	}
	return nil // a batch failed, and ackTracker reports that error
}

func (a *appendOptions) appendLines(
	ctx context.Context, p *client.Producer, in *stdinRecordReader, limiter *rate.Limiter,
) error {
	for {
		record, err := a.nextRecord(in)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := limiter.Wait(ctx); err != nil {
			return appendInterruptedError(ctx)
		}

		if _, err := p.Append(ctx, record.partition, record.Record); err != nil {
			if ctx.Err() != nil {
				return appendInterruptedError(ctx)
			}
			return fmt.Errorf("line %d: %w", in.lineNumber, err)
		}
	}
}

// isTerminal reports whether stdin is a terminal.
func isTerminal(stdin io.Reader) bool {
	if eofReader, ok := stdin.(*EOFTrackingReader); ok {
		stdin = eofReader.Reader
	}
	f, ok := stdin.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// errStdoutClosed stops "append --receipt" when the reader of stdout has exited.
var errStdoutClosed = errors.New(
	"stopped producing before the end of stdin: stdout was closed, so the --receipt output cannot be printed")
