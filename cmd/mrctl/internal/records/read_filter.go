package records

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/registryclient"
	"github.com/multiraftd/multiraftd/internal/jsonshape"
	"github.com/multiraftd/multiraftd/internal/position"
	"github.com/multiraftd/multiraftd/internal/recordfilter"
	"github.com/multiraftd/multiraftd/internal/units"
	"github.com/multiraftd/multiraftd/registry"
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
	// subjectExists caches the results of hasSubject.
	subjectExists map[string]bool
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

// hasSubject asks the registry only once for each subject. After an error, the subject counts as missing.
func (l *lazyRegistry) hasSubject(ctx context.Context, subject string) (bool, error) {
	if exists, ok := l.subjectExists[subject]; ok {
		return exists, nil
	}

	schemas, err := l.open(ctx)
	if err == nil {
		err = schemas.Get(ctx, registryclient.SubjectPath(subject)+"/versions", nil)
	}

	if l.subjectExists == nil {
		l.subjectExists = map[string]bool{}
	}
	l.subjectExists[subject] = err == nil
	if registry.IsNotFound(err) {
		return false, nil
	}
	return err == nil, err
}

func (l *lazyRegistry) close() {
	if l.client != nil {
		l.client.Close()
	}
}

// recordSelector applies --filter.
type recordSelector struct {
	filter   *recordfilter.Filter
	registry *lazyRegistry
	decoder  *decoding.Decoder
	topic    string
	stderr   io.Writer
	// skipped counts the records to which the filter does not apply.
	skipped int64
	// onlyChecks is true in checkAhead.
	onlyChecks bool
	// ignoresNull is true if a record that lacks a tested field, such as a tombstone, is simply no match.
	ignoresNull bool
	// onMismatch, if not nil, decides what happens when the topic's subject refutes the filter before the
	// end of the range. Records of another schema can still fit.
	onMismatch func(error) error
}

// newRecordSelector decodes as the console does, so that a filter has the same result in both.
func newRecordSelector(f *recordfilter.Filter, schemas *lazyRegistry, topic string, stderr io.Writer) *recordSelector {
	decoder := decoding.New(schemas.lookup, cachedSchemasMax)
	return &recordSelector{filter: f, registry: schemas, decoder: decoder, topic: topic, stderr: stderr}
}

// versions implements recordfilter.Versions.
func (s *recordSelector) versions(ctx context.Context, part string, names []string) iter.Seq2[*jsonshape.Shape, error] {
	subject := s.topic + "-" + part
	list := func() (numbers []int, err error) {
		schemas, err := s.registry.open(ctx)
		if err == nil {
			err = schemas.Get(ctx, registryclient.SubjectPath(subject)+"/versions", &numbers)
		}
		return numbers, err
	}
	parse := func(number int) (schema.Parsed, error) { return s.registry.client.ParsedVersion(ctx, subject, number) }
	return decoding.VersionShapes(list, parse, names)
}

// errFilterValid ends the read of checkAhead.
var errFilterValid = errors.New("the filter is valid")

// checkAhead returns the filter's error before the command acts on a record. read must pass the command's
// range to the given selector, which selects no record, and ends the read once the filter is known to be valid.
func (s *recordSelector) checkAhead(ctx context.Context, read func(*recordSelector) error) error {
	if s.filter.IsValid() {
		return nil
	}

	checker := *s
	checker.onlyChecks, checker.onMismatch = true, nil
	if err := read(&checker); err != nil && !errors.Is(err, errFilterValid) {
		return err
	}
	return s.filter.Check(ctx, s.versions, true)
}

// selects returns an error only if the command must end.
func (s *recordSelector) selects(ctx context.Context, partition uint32, r *client.Record) (bool, error) {
	input := recordfilter.Record{Record: *r, Partition: partition, Offset: r.Offset}
	var keyErr, valueErr error
	if s.filter.UsesKey() {
		key := decoding.KeyOf(s.topic, r.Key, r.Headers)
		input.DecodedKey, input.KeyShape, keyErr = s.decoder.DecodeValues(ctx, key, s.filter)
		if keyErr != nil && !decoding.MayHideValue(keyErr) {
			// A binary key, such as a 64-bit number, can look as if it had a schema ID.
			if expectsSchema, err := s.registry.hasSubject(ctx, s.topic+"-key"); !expectsSchema {
				keyErr = err
			}
		}
	}
	if s.filter.UsesValue() {
		value := decoding.ValueOf(s.topic, r.Value, r.Headers)
		input.DecodedValue, input.ValueShape, valueErr = s.decoder.DecodeValues(ctx, value, s.filter)
	}

	isMatch, err := s.filter.Match(ctx, &input)
	if s.ignoresNull && errors.Is(err, recordfilter.ErrNull) {
		err = nil
	}
	if mismatch := s.filter.Check(ctx, s.versions, false); mismatch != nil && s.onMismatch != nil {
		if err := s.onMismatch(mismatch); err != nil {
			return false, err
		}
	}

	isFatal := decoding.MayHideValue(errors.Join(keyErr, valueErr)) || errors.Is(err, recordfilter.ErrTooSlow) ||
		err != nil && ctx.Err() != nil
	err = cmp.Or(keyErr, valueErr, err)
	switch {
	case isFatal:
		return false, fmt.Errorf("partition %d, offset %d: %w", partition, r.Offset, err)
	case s.onlyChecks && s.filter.IsValid():
		return false, errFilterValid
	case s.onlyChecks:
		return false, nil
	case isMatch || err == nil:
		return isMatch, nil
	}

	if s.skipped++; s.skipped == 1 {
		fmt.Fprintf(s.stderr, "mrctl: warning: the filter does not apply to partition %d, offset %d: %v\n",
			partition, r.Offset, err)
	}
	return false, nil
}

// checkApplied returns an error if the result may lack records that the user meant to select. isComplete is
// false if the command has stopped before the end of its range.
func (s *recordSelector) checkApplied(ctx context.Context, isComplete bool) error {
	if err := s.filter.Check(ctx, s.versions, isComplete); err != nil || s.skipped == 0 {
		return err
	}
	return fmt.Errorf("the filter did not apply to %s; make it decide them, such as with "+
		`(.value | type) == "object" and CONDITION`, units.FormatCount(s.skipped, "record"))
}

// checkFilterAhead keeps an invalid filter from printing records. It checks the filter of --follow now,
// because that read has no end, and that of another read once a record raises a doubt.
func (r *readOptions) checkFilterAhead(ctx context.Context, c *client.Client) error {
	switch {
	case r.selector == nil:
		return nil
	case !r.follow:
		unread := *r
		r.selector.onMismatch = func(error) error { return unread.checkFilterOnRange(ctx, c) }
		return nil
	case r.from.Kind == position.End:
		r.selector.onMismatch = func(err error) error { return err }
		return nil
	}

	err := r.checkFilterOnRange(ctx, c)
	if errors.Is(err, client.OffsetOutOfRange) {
		return nil // --follow waits for a future offset, and reports a deleted one itself
	}

	r.isCutShort = err != nil
	return err
}

func (r *readOptions) checkFilterOnRange(ctx context.Context, c *client.Client) error {
	return r.selector.checkAhead(ctx, func(checker *recordSelector) error {
		pass := *r
		pass.selector, pass.follow, pass.readConfig.Follow = checker, false, false
		return pass.read(ctx, c, bufio.NewWriter(io.Discard))
	})
}
