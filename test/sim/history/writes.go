package history

// Writes checks that a write of any kind has no effect if it has failed with a definite error.
//
// A key identifies a write as it appears in the log. Retries have the same key, so Writes counts:
// a write may take effect at most once for each attempt that has not definitely failed.
type Writes[Key comparable] map[Key]writeCounts

type writeCounts struct {
	attempts, failures, effects int
	lastFailure                 error
}

// RecordAttempt records that a replica is about to receive the write.
func (w Writes[Key]) RecordAttempt(key Key) {
	c := w[key]
	c.attempts++
	w[key] = c
}

// RecordFailure records that one attempt has ended with the definite error err.
func (w Writes[Key]) RecordFailure(key Key, err error) *Violation {
	c := w[key]
	c.failures++
	c.lastFailure = err
	return w.update(key, c)
}

// RecordEffect records that a state machine has accepted the write. It ignores a write without a
// recorded attempt.
func (w Writes[Key]) RecordEffect(key Key) *Violation {
	c, ok := w[key]
	if !ok {
		return nil
	}

	c.effects++
	return w.update(key, c)
}

func (w Writes[Key]) update(key Key, c writeCounts) *Violation {
	w[key] = c
	if c.failures == 0 || c.effects <= c.attempts-c.failures {
		return nil
	}
	return newViolation(RuleFailedWriteApplied, "%v: attempts: %d, applied: %d, definite errors: %d, most recently %q",
		key, c.attempts, c.effects, c.failures, c.lastFailure)
}
