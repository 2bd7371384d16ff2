package records

import (
	"bufio"
	"fmt"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/recordtext"
)

// recordPrintFunc prints one record and the "\n" after it.
type recordPrintFunc func(out *bufio.Writer, partition uint32, r *client.Record) error

// fieldPrintFunc prints one field of a record.
type fieldPrintFunc func(out *bufio.Writer, partition uint32, r *client.Record)

// printFuncByFieldName maps each field name that --print accepts to the function that prints the
// field. A null key or value prints like an empty one. Only the JSON format distinguishes them.
//
// The functions ignore write errors. A bufio.Writer keeps its first error, so the write of the
// record's final newline reports it.
var printFuncByFieldName = map[string]fieldPrintFunc{
	"partition": func(out *bufio.Writer, partition uint32, _ *client.Record) { writeInt(out, int64(partition)) },
	"offset":    func(out *bufio.Writer, _ uint32, r *client.Record) { writeInt(out, r.Offset) },
	"timestamp": func(out *bufio.Writer, _ uint32, r *client.Record) { writeInt(out, r.TimestampMillis) },
	"key":       func(out *bufio.Writer, _ uint32, r *client.Record) { _, _ = out.Write(r.Key) },
	"value":     func(out *bufio.Writer, _ uint32, r *client.Record) { _, _ = out.Write(r.Value) },
	"headers":   writeHeaders,
}

const printFieldNames = "partition, offset, timestamp, key, headers and value"

// writeHeaders prints NAME=VALUE for each header, separated by commas. A header with a null value
// has only its name. Write errors are ignored as in printFuncByFieldName.
func writeHeaders(out *bufio.Writer, _ uint32, r *client.Record) {
	for i, h := range r.Headers {
		if i > 0 {
			_ = out.WriteByte(',')
		}

		_, _ = out.WriteString(h.Key)
		if h.Value != nil {
			_ = out.WriteByte('=')
			_, _ = out.Write(h.Value)
		}
	}
}

func writeInt(out *bufio.Writer, n int64) {
	// Ignore the error. bufio.Writer keeps it, and the write of the record's final newline reports
	// it.
	_, _ = out.Write(strconv.AppendInt(out.AvailableBuffer(), n, 10))
}

// parsePrintFormat parses the value of --print and returns the matching recordPrintFunc.
func parsePrintFormat(format string) (recordPrintFunc, error) {
	if format == "json" {
		return writeJSON, nil
	}

	var writers []fieldPrintFunc
	for name := range strings.SplitSeq(format, ",") {
		w, ok := printFuncByFieldName[name]
		if !ok {
			return nil, fmt.Errorf("--print must be json or a comma-separated list of %s, not %q",
				printFieldNames, format)
		}
		writers = append(writers, w)
	}

	return func(out *bufio.Writer, partition uint32, r *client.Record) error {
		for i, w := range writers {
			if i > 0 {
				// Ignore the error; bufio.Writer keeps it, and the write of the final newline
				// reports it.
				_ = out.WriteByte('\t')
			}
			w(out, partition, r)
		}
		return out.WriteByte('\n')
	}, nil
}

func writeJSON(out *bufio.Writer, partition uint32, r *client.Record) error {
	return recordtext.WriteJSON(out, partition, r)
}
