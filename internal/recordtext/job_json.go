package recordtext

import (
	"bytes"
	"encoding/json"
	"io"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// JobFields holds the fields that a queue adds to a record.
type JobFields struct {
	Topic      string `json:"topic"`
	Attempt    int    `json:"attempt"` // for a dead record, its last attempt
	Receipt    string `json:"receipt,omitempty"`
	LockMillis uint32 `json:"lock_ms,omitempty"`
	DeadCause  string `json:"cause,omitempty"`
	Reason     string `json:"reason,omitempty"` // of a dead record's last failure
}

// WriteJobJSON writes the fields and the record as one JSON object on one line.
func WriteJobJSON(w io.Writer, fields JobFields, partition uint32, r *recordbatch.Record) error {
	object, err := json.Marshal(fields)
	if err != nil {
		return err
	}

	// Join the two objects by replacing the braces between them with a comma.
	joint := len(object) - 1
	line := bytes.NewBuffer(object[:joint])
	if err := WriteJSON(line, partition, r); err != nil {
		return err
	}
	line.Bytes()[joint] = ','

	_, err = line.WriteTo(w)
	return err
}
