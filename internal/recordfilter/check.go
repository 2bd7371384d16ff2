package recordfilter

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/internal/jsonshape"
	"github.com/multiraftd/multiraftd/internal/usertext"
)

// check records whether one field name or comparison of a filter fits the data. A single fit, in any record
// or schema, makes it valid permanently, because the records of a topic can have several types.
type check struct {
	text       string // names the field or comparison in an error
	part       string // see place.part
	isOptional bool   // the field is followed by "?"

	hasFit   atomic.Bool
	mismatch atomic.Pointer[string] // the reason of the first one
	// isRefuted is true if a schema excludes a fit, and isUndecided if one leaves it to the records.
	isRefuted, isUndecided atomic.Bool
}

func (c *check) noteFit() {
	if !c.hasFit.Load() {
		c.hasFit.Store(true)
	}
}

func (c *check) noteMismatch(format string, args ...any) {
	if c.mismatch.Load() == nil {
		c.mismatch.CompareAndSwap(nil, new(fmt.Sprintf(format, args...)))
	}
}

func (c *check) refute(format string, args ...any) {
	c.noteMismatch(format, args...)
	c.isRefuted.Store(true)
}

func (c *check) isFailing() bool { return !c.hasFit.Load() && c.mismatch.Load() != nil }

// Versions returns the shapes of the versions of a topic's subject, newest first, or none if the subject
// does not exist. part is "key" or "value". The shape of a JSON Schema is nil.
type Versions func(ctx context.Context, part string, recordNames []string) iter.Seq2[*jsonshape.Shape, error]

// subject is the result of reading all versions for the key or the value.
type subject struct {
	hasShapes bool // the subject exists, and every version has a shape
	err       error
}

// Check returns an error if a field name or comparison has fit none of the records so far, so that the result
// of the filter is not what its author meant. Unless the caller has read its whole range (isComplete), that
// is an error only if no version of the topic's subject allows a fit either.
//
// Check is cheap enough to follow every Match. It must not run concurrently with another Check.
func (f *Filter) Check(ctx context.Context, versions Versions, isComplete bool) error {
	for _, c := range f.checks {
		if c.isFailing() && c.isRefuted.Load() && f.subjects[c.part] == nil {
			f.readVersions(ctx, versions, c.part)
		}
	}

	for _, c := range f.checks {
		if !c.isFailing() {
			continue
		}

		s := f.subjects[c.part]
		isProven := s != nil && s.hasShapes && c.isRefuted.Load() && !c.isUndecided.Load()
		if isProven && isComplete || (isProven || isComplete) && !c.isOptional {
			message := fmt.Sprintf("the filter's %s fits no record: %s", c.text, *c.mismatch.Load())
			if s != nil && s.err != nil {
				message += fmt.Sprintf("; cannot read the other versions of the schema: %v", s.err)
			}
			return errors.New(usertext.Printable(message))
		}
	}
	return nil
}

// readVersions stops at the first version with which no check of the part is refuted any longer.
func (f *Filter) readVersions(ctx context.Context, versions Versions, part string) {
	isRefuted := func(c *check) bool { return c.part == part && c.isFailing() && c.isRefuted.Load() }
	f.mu.Lock()
	recordNames := f.recordNames[part]
	f.mu.Unlock()

	var count, withShape int
	for shape, err := range versions(ctx, part, recordNames) {
		if err != nil {
			f.subjects[part] = &subject{err: err}
			return
		}

		count++
		if shape == nil {
			continue
		}

		withShape++
		if part == keyField {
			f.bind(recordShapes{key: shape})
		} else {
			f.bind(recordShapes{value: shape})
		}
		if !slices.ContainsFunc(f.checks, isRefuted) {
			return
		}
	}
	f.subjects[part] = &subject{hasShapes: count > 0 && withShape == count}
}

// NoteHidden records that the schema of a key or value could not be read. Its content could fit any field name
// or comparison, so Check no longer fails for keys and values.
func (f *Filter) NoteHidden() {
	for _, c := range f.checks {
		if c.part != "" {
			c.noteFit()
		}
	}
}

// IsValid reports whether every field name and comparison has fit, so that Check can no longer fail.
func (f *Filter) IsValid() bool {
	return !slices.ContainsFunc(f.checks, func(c *check) bool { return !c.hasFit.Load() })
}

// The letters of State.
const fitState, mismatchState, unusedState = 'f', 'm', 'u'

// State returns the findings of the records so far, for a read that continues with another Filter.
func (f *Filter) State() string {
	state := make([]byte, len(f.checks))
	for i, c := range f.checks {
		switch {
		case c.hasFit.Load():
			state[i] = fitState
		case c.mismatch.Load() != nil:
			state[i] = mismatchState
		default:
			state[i] = unusedState
		}
	}
	return string(state)
}

// AddState adds the State of an earlier Filter with the same text. Call it after the last Match, so that an
// error has the more specific reason of a record.
func (f *Filter) AddState(state string) {
	for i, c := range f.checks[:min(len(state), len(f.checks))] {
		switch state[i] {
		case fitState:
			c.noteFit()
		case mismatchState:
			c.noteMismatch("check its spelling and type")
		}
	}
}
