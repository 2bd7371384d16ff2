package history

import "fmt"

// The values of Violation.Rule.
const (
	RuleLostRecord         = "lost"            // an acknowledged or read record is not in the log
	RuleWrongOffset        = "elsewhere"       // a batch is not at its acknowledged offset
	RuleChangedRecord      = "changed"         // two observations of one offset have different values
	RuleOffsetAckedTwice   = "shared-offset"   // two appends were acknowledged at one offset
	RulePhantomRecord      = "invented"        // the log holds a record that no client appended
	RuleTornBatch          = "torn"            // only part of a batch is stored
	RuleFailedAppendStored = "stored-failed"   // a definitely failed append is in the log
	RuleFailedWriteApplied = "applied-failed"  // a definitely failed write has taken effect
	RuleStoredTwice        = "stored-twice"    // a batch is stored more often than it was appended
	RuleFalseDuplicate     = "not-a-duplicate" // a batch reported as a duplicate is not in the log
	RuleSequenceOutOfOrder = "producer-order"  // a producer's batches are out of sequence order
	// A producer's batch is stored, but its previous batch is not.
	RuleSequenceGap = "producer-gap"
	// Append B was sent after append A was acknowledged, but B is stored before A.
	RuleAppendsReordered = "append-order"
	// RuleEndOffsetTooHigh means that a response returned an end offset that includes records whose
	// append was sent only after that response.
	RuleEndOffsetTooHigh = "end-too-high"
	RuleReadBeforeAppend = "read-past-commit" // a read returned records before their append was sent
	// RuleStaleEndOffset means that the end offset went backward. A client received an end offset,
	// and a request sent after that returned a lower one.
	RuleStaleEndOffset       = "stale-end"
	RuleEndOffsetInsideBatch = "end-in-batch"    // an end offset is inside a batch
	RuleInvalidLogStart      = "log-start"       // a log start decreased, or is above the end
	RuleLinearizability      = "linearizability" // Porcupine found no valid order of the operations
)

// Violation describes a consistency rule that the recorded client operations break. Description
// lists the operations involved, as a starting point for debugging.
type Violation struct {
	Rule        string // one of the Rule constants
	Description string
}

func (v *Violation) Error() string { return "history: " + v.Rule + ": " + v.Description }

func newViolation(rule, format string, args ...any) *Violation {
	return &Violation{Rule: rule, Description: fmt.Sprintf(format, args...)}
}
