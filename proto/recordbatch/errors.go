package recordbatch

import (
	"errors"
	"fmt"
)

// Every error about a batch wraps exactly one of ErrCorrupt, ErrCompressed, ErrTooLarge and
// ErrMalformed.
var (
	// ErrCorrupt means that the checksum does not match the contents of the batch.
	ErrCorrupt = errors.New("record batch: checksum does not match")
	// ErrMalformed means that the bytes are not a record batch of format 2. The error message names
	// the invalid field.
	ErrMalformed = errors.New("record batch: malformed")
	// ErrCompressed means that the batch must be decompressed with Inflate first.
	ErrCompressed = errors.New("record batch: compressed batches are not supported; send the batch uncompressed")
	// ErrTooLarge means that a size limit is exceeded. ErrRecordTooLarge and ErrBatchTooLarge wrap
	// it.
	ErrTooLarge = errors.New("too large")
	// ErrRecordTooLarge means that a record's key, value and headers exceed the record size limit.
	ErrRecordTooLarge = fmt.Errorf("record batch: record %w", ErrTooLarge)
	// ErrBatchTooLarge means that the batch exceeds the batch size limit or the range of its length
	// field.
	ErrBatchTooLarge = fmt.Errorf("record batch: batch %w", ErrTooLarge)
)

func malformedError(field, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %s", ErrMalformed, field, fmt.Sprintf(format, args...))
}
