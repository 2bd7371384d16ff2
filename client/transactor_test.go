package client

import (
	"errors"
	"io/fs"
	"testing"
	"time"
)

func TestTransactorConfigValidate(t *testing.T) {
	t.Parallel()
	for _, cfg := range []TransactorConfig{
		{Timeout: -time.Second},
		{Timeout: time.Microsecond},
		{Timeout: 1000 * time.Hour},
		{Producer: ProducerConfig{KeepOffsets: true}},
	} {
		if cfg.Validate() == nil {
			t.Errorf("Validate(%+v) succeeded, want an error", cfg)
		}
	}
}

func TestAbortedErrorIsNeverFencedOrUnknown(t *testing.T) {
	t.Parallel()
	var err error = &abortedError{
		"id",
		errors.Join(unknownOutcomeError(nil), &Error{Reason: ProducerFenced}, fs.ErrExist),
	}

	_, hasDetails := errors.AsType[*Error](err)
	if !errors.Is(err, ErrAborted) || !errors.Is(err, fs.ErrExist) || !hasDetails || errors.Is(err, OutcomeUnknown) ||
		errors.Is(err, ProducerFenced) {
		t.Errorf("abortedError = %v, want it to match ErrAborted, fs.ErrExist and *Error, "+
			"but not OutcomeUnknown or ProducerFenced", err)
	}
}
