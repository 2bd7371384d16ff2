package topicsetting

import (
	"errors"
	"fmt"
)

// Cause classifies an invalid record.
type Cause uint8

// The causes.
const (
	NoSchemaID     Cause = iota // the key or value names no schema
	UnknownSchema               // the registry does not have the schema
	WrongSubject                // the schema is not a version of the topic's subject
	InvalidPayload              // the bytes after the ID do not fit the schema
	CauseCount
)

// String returns the cause's metric label.
func (c Cause) String() string {
	return [...]string{"no_schema_id", "unknown_schema", "wrong_subject", "invalid_payload"}[c]
}

// These keys of an error's metadata describe the first invalid record of a rejected batch.
const (
	CauseKey = "schema_violation"
	PartKey  = "record_part"
)

// ErrValidationTooSlow reports a batch whose payloads take too long to check.
var ErrValidationTooSlow = errors.New("checking the payloads of the batch takes too long")

// Violation describes an invalid record.
type Violation struct {
	RecordIndex int32
	Part        Part
	Cause       Cause
	// Summary continues a sentence that starts with the record. It quotes no value of the record, so it
	// may be logged.
	Summary string
	// Detail explains an InvalidPayload. It may quote the record, and is only for the producer.
	Detail string
}

func (v Violation) String() string {
	if v.Detail == "" {
		return fmt.Sprintf("record %d %s", v.RecordIndex, v.Summary)
	}
	return fmt.Sprintf("record %d %s: %s", v.RecordIndex, v.Summary, v.Detail)
}

// ViolationsMax limits the records of one batch that a ValidationResult describes.
const ViolationsMax = 100

// ValidationResult holds the invalid records of a batch.
type ValidationResult struct {
	Violations []Violation // the first ones, in the order of the batch
	Counts     [CauseCount]uint64
}

// HasRoom reports whether r can describe another record.
func (r *ValidationResult) HasRoom() bool { return len(r.Violations) < ViolationsMax }

// MayChange reports whether a newer state of the registry could make an invalid record valid.
func (r *ValidationResult) MayChange() bool {
	return r.Counts[UnknownSchema]+r.Counts[WrongSubject] > 0
}
