package recordfilter

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/itchyny/gojq"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

const (
	recordTimeMax = 2 * time.Second
	errorRunesMax = 200
)

// ErrTooSlow means that a filter needs too much time for one record. The caller should stop, because
// the next record would take as long.
var ErrTooSlow = fmt.Errorf("the filter needs more than %v for one record", recordTimeMax)

// ErrNull means that a filter has applied a function or [] to null, such as a missing field or a tombstone.
var ErrNull = errors.New("a tested value is missing")

// Filter is a compiled condition. It remembers how the records fit it, so each read needs its own Filter.
// Match is safe for concurrent use.
type Filter struct {
	code        *gojq.Code
	uses        map[string]bool // the fields of a record that the filter can reach
	paths       paths
	comparisons []*comparison
	fields      []*fieldAccess
	checks      []*check
	subjects    map[string]*subject // by part; only Check uses it

	mu          sync.Mutex
	bindings    map[recordShapes]*binding
	recordNames map[string][]string // the Protobuf messages so far, by part
}

// UsesKey reports whether the filter reads the key, which is otherwise not worth decoding.
func (f *Filter) UsesKey() bool { return f.uses[keyField] }

// UsesValue is like UsesKey for the value.
func (f *Filter) UsesValue() bool { return f.uses[valueField] }

// Match reports whether the filter has a result for r that is neither false nor null.
//
// If the filter does not apply to r, such as one that looks for a field in plain text, Match returns
// false and the reason. The caller should go on, unless the error is ErrTooSlow or that of ctx.
func (f *Filter) Match(ctx context.Context, r *Record) (bool, error) {
	input, err := r.toInput(f.uses)
	if err != nil {
		return false, err
	}

	limited, cancel := context.WithTimeout(ctx, recordTimeMax)
	defer cancel()

	results := f.code.RunWithContext(limited, input, f.bindingOf(recordShapes{r.KeyShape, r.ValueShape}))
	for {
		result, ok := results.Next()
		err, isError := result.(error)
		switch {
		case !ok:
			return false, nil
		case isError && ctx.Err() != nil:
			return false, ctx.Err()
		case isError && limited.Err() != nil:
			return false, ErrTooSlow
		case isError && strings.HasSuffix(err.Error(), ": null"): // gojq does not export its error types
			return false, fmt.Errorf("%w: %s", ErrNull, usertext.Printable(fmt.Sprintf("%.*s", errorRunesMax, err)))
		case isError:
			return false, errors.New(usertext.Printable(fmt.Sprintf("%.*s", errorRunesMax, err)))
		case result != nil && result != false:
			return true, nil
		}
	}
}
