package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/registryclient"
	"github.com/multiraftd/multiraftd/internal/recordfilter"
	"github.com/multiraftd/multiraftd/internal/units"
	"github.com/multiraftd/multiraftd/registry/decoding"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// lazyRegistry connects to the schema registry on first use, because a filter needs the registry
// only if a record has a schema. It is not safe for concurrent use.
type lazyRegistry struct {
	options *cli.Options
	url     string
	client  *registryclient.Client
	err     error
}

func (l *lazyRegistry) open(ctx context.Context) (*registryclient.Client, error) {
	if l.client == nil && l.err == nil {
		l.client, l.err = registryclient.Open(ctx, l.options, l.url)
	}
	return l.client, l.err
}

func (l *lazyRegistry) lookup(ctx context.Context, ref decoding.SchemaRef) (schema.Parsed, error) {
	schemas, err := l.open(ctx)
	if err != nil {
		return nil, err
	}
	return schemas.Parsed(ctx, ref)
}

func (l *lazyRegistry) close() {
	if l.client != nil {
		l.client.Close()
	}
}

// recordSelector applies --filter.
type recordSelector struct {
	filter  *recordfilter.Filter
	decoder *decoding.Decoder
	topic   string
	stderr  io.Writer
	// skipped counts the records to which the filter does not apply.
	skipped int64
}

// newRecordSelector decodes as the console does, so that a filter has the same result in both.
func newRecordSelector(f *recordfilter.Filter, lookup decoding.Lookup, topic string, stderr io.Writer) *recordSelector {
	decoder := decoding.New(lookup, cachedSchemasMax)
	return &recordSelector{filter: f, decoder: decoder, topic: topic, stderr: stderr}
}

// selects returns an error only if the command must end.
func (s *recordSelector) selects(ctx context.Context, partition uint32, r *client.Record) (bool, error) {
	input := recordfilter.Record{Record: *r, Partition: partition, Offset: r.Offset}
	var keyErr, valueErr error
	if s.filter.UsesKey() {
		input.DecodedKey, keyErr = s.decoder.DecodeValues(ctx, decoding.KeyOf(s.topic, r.Key, r.Headers), s.filter)
	}
	if s.filter.UsesValue() {
		value := decoding.ValueOf(s.topic, r.Value, r.Headers)
		input.DecodedValue, valueErr = s.decoder.DecodeValues(ctx, value, s.filter)
	}

	isMatch, err := s.filter.Match(ctx, &input)
	hasLookupFailed := decoding.MayHideValue(errors.Join(keyErr, valueErr))
	if !hasLookupFailed && (isMatch || cmp.Or(keyErr, valueErr, err) == nil) {
		return isMatch, nil
	}

	isFatal := hasLookupFailed || errors.Is(err, recordfilter.ErrTooSlow) || ctx.Err() != nil
	err = fmt.Errorf("partition %d, offset %d: %w", partition, r.Offset, cmp.Or(keyErr, valueErr, err))
	if isFatal {
		return false, err
	}

	if s.skipped++; s.skipped == 1 {
		fmt.Fprintf(s.stderr, "mrctl: warning: the filter does not apply to %v\n", err)
	}
	return false, nil
}

// checkApplied returns an error if the result may lack records that the user meant to select.
func (s *recordSelector) checkApplied() error {
	if err := s.filter.CheckTypes(); err != nil || s.skipped == 0 {
		return err
	}
	return fmt.Errorf("the filter did not apply to %s; to skip records that are plain text or lack the "+
		"structure, put ? after the field, as in .value.status?", units.FormatCount(s.skipped, "record"))
}
