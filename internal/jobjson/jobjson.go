package jobjson

import (
	"bytes"
	"encoding/json"
	"io"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/proto/recordjson"
)

// Fields holds the fields that a queue adds to a record.
type Fields struct {
	Topic      string `json:"topic"`
	Attempt    int    `json:"attempt"` // for a dead record, its last attempt
	Receipt    string `json:"receipt,omitempty"`
	LockMillis uint32 `json:"lock_ms,omitempty"`
	DeadCause  string `json:"cause,omitempty"`
	Reason     string `json:"reason,omitempty"` // of a dead record's last failure
}

// Write writes the fields and the record as one JSON object on one line.
func Write(w io.Writer, fields Fields, partition uint32, r *recordbatch.Record) error {
	object, err := json.Marshal(fields)
	if err != nil {
		return err
	}

	// Join the two objects by replacing the braces between them with a comma.
	joint := len(object) - 1
	line := bytes.NewBuffer(object[:joint])
	if err := recordjson.Write(line, partition, r); err != nil {
		return err
	}
	line.Bytes()[joint] = ','

	_, err = line.WriteTo(w)
	return err
}
