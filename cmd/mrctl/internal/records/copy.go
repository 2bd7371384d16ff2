package records

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/internal/position"
	"github.com/multiraftd/multiraftd/internal/units"
	"github.com/multiraftd/multiraftd/internal/usertext"
)

// rangesPerFlagMax keeps each --offsets of a suggested command below Linux's limit for one argument.
const rangesPerFlagMax = 1000

type copyOptions struct {
	*cli.Options
	selection
	target           string
	rangeTexts       []string // the values of --offsets
	keepsPartition   bool
	isDryRun         bool
	recordsPerSecond float64
	compressionName  string

	givenRanges []offsetRange
	compression client.Compression
}

const copyHelp = `Append records of SOURCE to the existing topic TARGET, with their keys, values, headers and
timestamps. Tombstones are copied too. --partition, --from, --to and --filter select the
records as in "mrctl consume". Only committed records are copied.

mrctl fixes the end offsets first, so TARGET can be SOURCE itself.

Within one topic, and with --same-partition, a record keeps its partition. Otherwise the
hash of its key chooses one (murmur2, as in Kafka's Java client). The records of one source
partition keep their order in each target partition. Retries create no duplicates.

The command succeeds only if every selected record has been stored. After Ctrl-C or an
error, it prints how many records it has copied, and the command that copies the rest.`

// NewCopyCommand returns the "mrctl copy" command.
func NewCopyCommand(o *cli.Options) *cobra.Command {
	c := &copyOptions{Options: o}
	cmd := &cobra.Command{
		Use:   "copy SOURCE TARGET",
		Short: "Copy or replay records into a topic, with their keys, headers and timestamps",
		Long:  copyHelp,
		Example: cli.FormatExamples(
			"mrctl copy orders-dlt orders",
			"mrctl copy orders orders --from @2026-01-31T12:00:00Z --to @2026-01-31T12:10:00Z",
			`mrctl copy orders orders-retry --from 2h --filter '.headers.version == "2.0"' --dry-run`,
			"mrctl copy orders archive --same-partition --compress zstd",
		),
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			c.topic, c.target = args[0], args[1]
			if err := c.validate(cmd.Flags()); err != nil {
				return cli.UsageError(err)
			}

			cluster, err := c.OpenClient(cmd.Context())
			if err != nil {
				return err
			}
			return errors.Join(c.run(cmd, cluster), cluster.Close())
		},
	}

	f := cmd.Flags()
	c.selection.bindFlags(f)
	f.StringArrayVar(&c.rangeTexts, "offsets", nil, "copy these comma-separated `ranges` of the form "+
		"PARTITION:FROM-TO, such as 0:120-500,1:0-end; TO is exclusive; can be repeated")
	f.BoolVar(&c.keepsPartition, "same-partition", false,
		"keep each record's partition instead of choosing one by key (the default if TARGET is SOURCE)")
	f.BoolVar(&c.isDryRun, "dry-run", false, "read and count the records, but store none")
	f.Float64Var(&c.recordsPerSecond, "rate", 0, "copy at most this many records per second; 0 means no limit")
	bindCompressFlag(f, &c.compressionName)
	return cmd
}

// rangeFlags lists the flags that --offsets replaces.
var rangeFlags = []string{"partition", "from", "to"}

func (c *copyOptions) validate(f *pflag.FlagSet) (err error) {
	if err := c.selection.parse(f); err != nil {
		return err
	}

	// The producers may use another hash, so that a key's records would end up in two partitions.
	if !f.Changed("same-partition") {
		c.keepsPartition = c.topic == c.target
	}

	switch {
	case f.Changed("offsets") && slices.ContainsFunc(rangeFlags, f.Changed):
		return errors.New("--offsets cannot be used together with --partition, --from or --to")
	case f.Changed("registry") && c.filter == nil:
		return errors.New("--registry requires --filter")
	case c.recordsPerSecond < 0:
		return errors.New("--rate must not be negative")
	case c.from.Kind == position.End:
		return fmt.Errorf("--from %s selects no record, because a copy does not wait for new records", c.fromText)
	case c.from.IsFuture(time.Now()):
		return fmt.Errorf("--from %s is in the future; check its time zone", c.fromText)
	case c.from.Kind == c.to.Kind && c.from.Value > c.to.Value:
		return c.reversedRangeError()
	}

	c.givenRanges, err = parseOffsetRanges(c.rangeTexts)
	if err != nil {
		return err
	}

	c.compression, err = parseCompression(c.compressionName)
	return err
}

func (c *copyOptions) run(cmd *cobra.Command, cluster *client.Client) error {
	plan, err := c.plan(cmd.Context(), cluster)
	if err != nil {
		return fmt.Errorf("no records were copied: %w", err)
	}

	job := &copyJob{options: c, plan: plan}
	if c.filter != nil {
		registry := &lazyRegistry{options: c.Options, url: c.registryURL}
		defer registry.close()

		job.selector = newRecordSelector(c.filter, registry, c.topic, c.Stderr)
		if err := job.checkFilterAhead(cmd.Context(), cluster); err != nil {
			return fmt.Errorf("no records were copied: %w", err)
		}
	}

	result, err := job.run(cmd.Context(), cluster)
	if err != nil && !c.isDryRun && len(result.Remaining) > 0 {
		err = fmt.Errorf("%w\n%s", err, c.adviceToContinue(cmd.Flags(), &result))
	}
	if result.DeletedOffsets > 0 {
		err = errors.Join(err, fmt.Errorf("the copy is incomplete: retention deleted %s of %s before they were read",
			units.FormatCount(result.DeletedOffsets, "offset"), c.topic))
	}

	if err == nil && c.filter != nil {
		err = job.selector.checkApplied(cmd.Context(), true)
	}

	result.IsComplete = err == nil
	return errors.Join(err, c.PrintJSONOrText(c.Stdout, result, result.writeText))
}

// adviceToContinue returns the command that copies the remaining ranges, with the other flags of
// this run.
func (c *copyOptions) adviceToContinue(f *pflag.FlagSet, result *copyResult) string {
	words := []any{c.topic, c.target}
	format := "mrctl copy %s %s"
	for ranges := range slices.Chunk(result.Remaining, rangesPerFlagMax) {
		words = append(words, strings.Join(ranges, ","))
		format += " --offsets %s"
	}

	f.Visit(func(flag *pflag.Flag) {
		switch {
		case flag.Name == "offsets" || slices.Contains(rangeFlags, flag.Name):
		case flag.Value.Type() != "bool":
			words = append(words, flag.Value.String())
			format += " --" + flag.Name + " %s"
		case flag.Value.String() == "true":
			format += " --" + flag.Name
		}
	})

	advice := "to copy the rest, run: "
	if result.MayRepeat > 0 {
		advice = fmt.Sprintf("to copy the rest, and up to %s a second time, run: ",
			units.FormatCount(result.MayRepeat, "record"))
	}
	return advice + usertext.Command(format, words...)
}

// copyResult is the output of "mrctl copy".
type copyResult struct {
	Source     string `json:"source"`
	Target     string `json:"target"`
	IsDryRun   bool   `json:"dry_run"`
	IsComplete bool   `json:"complete"`
	// Copied counts the acknowledged records, or in a dry run the selected ones.
	Copied int64 `json:"copied"`
	// Unknown counts the records that may or may not have been stored.
	Unknown int64 `json:"unknown"`
	// FilteredOut counts the records that were read and that the filter did not select.
	FilteredOut    int64           `json:"filtered_out"`
	DeletedOffsets int64           `json:"deleted_offsets"`
	Partitions     []partitionCopy `json:"partitions"`
	// Remaining holds the values of --offsets that continue the copy.
	Remaining []string `json:"remaining"`
	// MayRepeat counts the records in Remaining that were or may have been stored.
	MayRepeat int64 `json:"may_repeat"`
}

type partitionCopy struct {
	Partition uint32 `json:"partition"`
	From      int64  `json:"from"`
	To        int64  `json:"to"`
	Copied    int64  `json:"copied"`
}

func (r copyResult) writeText(w io.Writer) {
	if len(r.Partitions) > 0 {
		fmt.Fprintln(w, "PARTITION\tFROM\tTO\tRECORDS")
	}
	for _, p := range r.Partitions {
		fmt.Fprintf(w, "%d\t%d\t%d\t%d\n", p.Partition, p.From, p.To, p.Copied)
	}

	verb := "copied"
	if r.IsDryRun {
		verb = "would copy"
	}

	fmt.Fprintf(w, "%s %s from %s to %s", verb, units.FormatCount(r.Copied, "record"), r.Source, r.Target)
	if r.FilteredOut > 0 {
		fmt.Fprintf(w, "; the filter omitted %d", r.FilteredOut)
	}
	if r.Unknown > 0 {
		fmt.Fprintf(w, "; %d more may have been stored", r.Unknown)
	}
	if len(r.Remaining) > 0 {
		fmt.Fprint(w, "; stopped before the end")
	}
	fmt.Fprintln(w)
}
