package console

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/internal/jsonshape"
	"github.com/multiraftd/multiraftd/internal/recordfilter"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/registry/decoding"
	"github.com/multiraftd/multiraftd/registry/schema"
)

// recordMatcher finds the records that contain the search text and pass the filter. It is safe for
// concurrent use.
type recordMatcher struct {
	decoder        *recordDecoder
	lowercaseQuery []byte
	filter         *recordfilter.Filter // nil without a filter
	memory         *recordfilter.Memory
	// requestCtx is for the filter. A read's shorter timeout would hide recordfilter.ErrTooSlow.
	requestCtx context.Context

	// decodeErr is the first decoding error in a search for text, except for an unknown schema ID,
	// because any binary data can start with a zero byte.
	decodeErr atomic.Pointer[error]
	// filterProblem names the first record to which the filter could not be applied, and the reason.
	filterProblem atomic.Pointer[string]
	isTooSlow     atomic.Bool
}

func newRecordMatcher(
	requestCtx context.Context, decoder *recordDecoder, f *recordQueryResults, memory *recordfilter.Memory,
) *recordMatcher {
	decoder.hasNoTimeLimit = true
	return &recordMatcher{
		decoder:        decoder,
		lowercaseQuery: []byte(strings.ToLower(f.Query)),
		filter:         f.parsedFilter,
		memory:         memory,
		requestCtx:     requestCtx,
	}
}

// match tests r, and decodes it fully if it matches. After an error, the search must end.
func (m *recordMatcher) match(ctx context.Context, partition uint32, r *storedRecord) (matchResult, error) {
	hasText := len(m.lowercaseQuery) > 0
	if hasText || m.filter == nil {
		m.decoder.decode(ctx, r)
		if !m.containsText(r) {
			return isMismatch, m.noteFits(ctx, partition, r)
		}
	}
	if m.filter == nil {
		return isMatch, nil
	}

	// The filter's form of the record is not the one that the page shows.
	values := m.decodeValues(ctx, r, m.filter, m.filter.UsesKey(), m.filter.UsesValue())
	result, err := m.applyFilter(partition, &values)
	if result == isMatch && !hasText {
		m.decoder.decode(ctx, r)
	} else if result != isMatch {
		r.decodedKey.err, r.decodedValue.err = values.decodedKey.err, values.decodedValue.err
	}
	return result, err
}

// noteFits runs the filter on a record that lacks the search text, because that record can be the only one
// that shows the filter to be valid.
func (m *recordMatcher) noteFits(ctx context.Context, partition uint32, r *storedRecord) error {
	if m.filter == nil || m.filter.IsValid() {
		return nil
	}

	values := m.decodeValues(ctx, r, m.filter, m.filter.UsesKey(), m.filter.UsesValue())
	if decoding.MayHideValue(errors.Join(values.decodedKey.err, values.decodedValue.err)) {
		m.filter.NoteHidden()
	}

	_, err := m.memory.Match(m.requestCtx, m.filter, filterInput(partition, &values))
	if errors.Is(err, recordfilter.ErrTooSlow) {
		return err
	}
	return nil // the record is not a match in any case, so it does not count as unfilterable
}

// decodeValues returns a copy of r with the chosen parts in the form on which a filter runs.
func (m *recordMatcher) decodeValues(
	ctx context.Context, r *storedRecord, reader schema.Reader, needsKey, needsValue bool,
) storedRecord {
	d, values := m.decoder, storedRecord{Record: r.Record}
	decode := func(isNeeded bool, data *decoding.Framed) (v decodedValue) {
		if isNeeded && data != nil && d.decoder != nil {
			d.mu.Lock()
			defer d.mu.Unlock()
			v.json, v.shape, v.err = d.decoder.DecodeValues(ctx, data, reader)
		}
		return v
	}

	values.decodedValue = decode(needsValue, decoding.ValueOf(d.topic, r.Value, r.Headers))
	values.decodedKey = decode(needsKey, decoding.KeyOf(d.topic, r.Key, r.Headers))
	return values
}

func filterInput(partition uint32, values *storedRecord) *recordfilter.Record {
	return &recordfilter.Record{
		Record:       values.Record,
		Partition:    partition,
		Offset:       values.Offset,
		DecodedKey:   values.decodedKey.json,
		DecodedValue: values.decodedValue.json,
		KeyShape:     values.decodedKey.shape,
		ValueShape:   values.decodedValue.shape,
	}
}

// containsText searches both the stored and the decoded record.
func (m *recordMatcher) containsText(r *storedRecord) bool {
	if err := cmp.Or(r.decodedValue.err, r.decodedKey.err); err != nil && !registry.IsNotFound(err) {
		m.decodeErr.CompareAndSwap(nil, new(err))
	}

	hasEscapedText := func(data []byte) bool {
		return bytes.IndexByte(data, '\\') >= 0 && containsFold(unescapeJSON(data), m.lowercaseQuery)
	}
	return recordContains(&r.Record, m.lowercaseQuery) ||
		containsFold(r.decodedValue.json, m.lowercaseQuery) || containsFold(r.decodedKey.json, m.lowercaseQuery) ||
		slices.ContainsFunc([][]byte{r.Value, r.Key, r.decodedValue.json, r.decodedKey.json}, hasEscapedText) ||
		slices.ContainsFunc(r.Headers, func(h recordbatch.Header) bool { return hasEscapedText(h.Value) })
}

// applyFilter gives the filter the stored bytes of a part that could not be decoded, so that a
// filter can find such records. That excludes a record whose schema could not be read.
func (m *recordMatcher) applyFilter(partition uint32, r *storedRecord) (matchResult, error) {
	if m.isTooSlow.Load() {
		return isMismatch, recordfilter.ErrTooSlow
	}

	passes, err := m.memory.Match(m.requestCtx, m.filter, filterInput(partition, r))
	isHidden := m.filter.UsesKey() && decoding.MayHideValue(r.decodedKey.err) ||
		m.filter.UsesValue() && decoding.MayHideValue(r.decodedValue.err)
	if isHidden {
		m.filter.NoteHidden()
	}

	switch {
	case passes && !isHidden:
		return isMatch, nil
	case errors.Is(err, recordfilter.ErrTooSlow):
		m.isTooSlow.Store(true)
		return isMismatch, err
	case err != nil && m.requestCtx.Err() != nil:
		return isMismatch, err
	}

	// A decoding error explains more than the filter's error that results from it.
	if m.filter.UsesKey() {
		err = cmp.Or(r.decodedKey.err, err)
	}
	if m.filter.UsesValue() {
		err = cmp.Or(r.decodedValue.err, err)
	}
	if err == nil {
		return isMismatch, nil
	}

	if m.filterProblem.Load() == nil {
		m.filterProblem.CompareAndSwap(nil, new(fmt.Sprintf("cannot apply the filter to partition %d, offset %d: %s",
			partition, r.Offset, errorMessage(err))))
	}
	return isUnfilterable, nil
}

// checkFilter is recordfilter.Filter.Check for a search that may have no filter.
func (t topicReader) checkFilter(ctx context.Context, filter *recordfilter.Filter, isComplete bool) error {
	if filter == nil {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	return filter.Check(ctx, t.versions, isComplete)
}

// versions implements recordfilter.Versions. It runs only after a record was decoded, so the registry exists.
func (t topicReader) versions(ctx context.Context, part string, names []string) iter.Seq2[*jsonshape.Shape, error] {
	schemas, subject := t.console.cfg.Schemas, t.topic.GetName()+"-"+part
	parse := func(number int) (schema.Parsed, error) {
		version, err := schemas.Version(ctx, subject, number)
		if err != nil {
			return nil, err
		}
		return schemas.Resolve(ctx, decoding.SchemaRef{ID: version.ID, Subject: subject})
	}
	return decoding.VersionShapes(func() ([]int, error) { return schemas.Versions(ctx, subject) }, parse, names)
}
