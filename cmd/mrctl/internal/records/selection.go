package records

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/flagvalue"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/registryclient"
	"github.com/multiraftd/multiraftd/internal/position"
	"github.com/multiraftd/multiraftd/internal/recordfilter"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// concurrentLookupsMax limits the partitions in which a command looks up a time concurrently.
const concurrentLookupsMax = 8

// selection holds the flags with which "mrctl consume" and "mrctl copy" select records.
type selection struct {
	topic            string
	partition        int64 // -1 selects all partitions
	fromText, toText string
	filterText       string
	registryURL      string

	from, to position.Position
	filter   *recordfilter.Filter // nil without --filter
}

func (s *selection) bindFlags(f *pflag.FlagSet) {
	f.Int64Var(&s.partition, "partition", -1, "read only this partition instead of all partitions")
	f.StringVar(&s.fromText, "from", "start",
		"`where` to start reading: start (or earliest), end (or latest), an offset, @TIME, or a duration such as 15m "+
			"for 15 minutes ago")
	f.StringVar(&s.toText, "to", "end", "stop reading before this `position`: an offset, @TIME or a duration; "+
		"\"end\" or \"latest\" means each partition's end offset when the command starts")
	f.StringVar(&s.filterText, "filter", "", "select only the records that satisfy this jq `condition`")
	registryclient.BindFlag(f, &s.registryURL)
}

func (s *selection) parse(f *pflag.FlagSet) (err error) {
	if f.Changed("partition") && (s.partition < 0 || s.partition > math.MaxInt32) {
		return fmt.Errorf("--partition %d is not a valid partition number", s.partition)
	}

	s.from, err = flagvalue.ParseStartPosition(s.fromText)
	if err != nil {
		return err
	}

	s.to, err = flagvalue.ParseEndPosition(s.toText)
	if err != nil {
		return err
	}
	if s.to.Kind == position.Time && s.from.Kind == position.Time && s.from.Value > s.to.Value {
		return s.reversedRangeError()
	}

	if f.Changed("filter") {
		s.filter, err = recordfilter.Parse(s.filterText)
	}
	return err
}

func (s *selection) reversedRangeError() error {
	return fmt.Errorf("--from %s is after --to %s", s.fromText, s.toText)
}

// partitions returns the argument of Describe, in which an empty list means all partitions.
func (s *selection) partitions() []uint32 {
	if s.partition < 0 {
		return nil
	}
	return []uint32{uint32(s.partition)}
}

// lookUpOffset returns the offset of a position in the partition of cfg. A time after the last
// record gives the end of the partition.
func lookUpOffset(
	ctx context.Context, c *client.Client, desc *multiraftv1.DescribeResponse, cfg client.ReadConfig,
	at client.Position,
) (int64, error) {
	// Only the first response is needed, so the batches are small and stay compressed.
	cfg.From, cfg.To, cfg.ResponseBytes, cfg.Compressed = at, client.End(), 1, true
	reader, err := c.NewReaderOf(desc, cfg)
	if err != nil {
		return 0, err
	}
	defer reader.Close()

	_, err = reader.NextBatch(ctx)
	if err != nil && !errors.Is(err, io.EOF) {
		return 0, err
	}
	return reader.StartOffset(), nil
}
