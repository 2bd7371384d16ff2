package testkit

import (
	"errors"
	"testing"
	"time"
)

// The pause between two checks is a tenth of the time waited so far, within these bounds.
const (
	pollIntervalMin = time.Millisecond
	pollIntervalMax = 50 * time.Millisecond
)

// Condition is a function that Eventually polls. It reports success by returning true or a nil
// error. A non-nil error describes the current state, and the last one is printed if the wait times
// out.
type Condition interface{ func() bool | func() error }

// WaitTimeout is an option of Eventually that sets its time limit, in place of the default Timeout.
type WaitTimeout time.Duration

var errConditionFalse = errors.New("the condition is false")

// Eventually checks cond until it holds, and ends the test if that takes longer than Timeout. The
// string argument completes the sentence "timed out waiting until ...". Call Eventually on the
// test's goroutine.
//
// Use it to wait for a state that the system reaches by itself. Do not use it to repeat the
// operation under test until that succeeds: wait for the precondition, then run the operation once.
func Eventually[C Condition](t testing.TB, what string, cond C, within ...WaitTimeout) {
	t.Helper()
	timeout := Timeout
	for _, w := range within {
		timeout = time.Duration(w)
	}

	for start := time.Now(); ; {
		// Read the clock before evaluating cond. The test then fails only if cond is false in an
		// evaluation that began after the deadline.
		waited := time.Since(start)
		err := evalCondition(cond)
		if err == nil {
			return
		}
		if waited >= timeout {
			t.Fatalf("timed out after %v waiting until %s: %v", timeout, what, err)
		}
		time.Sleep(min(max(waited/10, pollIntervalMin), pollIntervalMax))
	}
}

func evalCondition(cond any) error {
	holds, ok := cond.(func() bool)
	if !ok {
		return cond.(func() error)()
	}
	if !holds() {
		return errConditionFalse
	}
	return nil
}
