package backup

import (
	"bufio"
	"encoding/json"
	"errors"
	"io"
	"iter"
	"strings"
)

var errUnexpectedLine = errors.New("a line is empty, unknown or out of order")

// encodeLines writes each value as one line of JSON.
func encodeLines[T any](w io.Writer, lines iter.Seq[T]) error {
	encoder := json.NewEncoder(w)
	for line := range lines {
		if err := encoder.Encode(&line); err != nil {
			return err
		}
	}
	return nil
}

// decodeLines calls visit for each line of JSON in r. It rejects a line that has fewer than
// valueBytesMin bytes per value, because an array element such as 0 allocates a whole struct.
func decodeLines[T any](r io.Reader, valueBytesMin int, visit func(*T) error) error {
	lines := bufio.NewReader(r)
	for {
		b, err := lines.ReadBytes('\n')
		switch {
		case errors.Is(err, io.EOF) && len(b) == 0:
			return nil
		case errors.Is(err, io.EOF):
			return errors.New("the last line is incomplete")
		case err != nil:
			return err
		case countOutsideStrings(b, "{[,") > len(b)/valueBytesMin:
			return errors.New("a line has more JSON values than a valid line of its size can have")
		}

		var line T
		if err := json.Unmarshal(b, &line); err != nil {
			return err
		}
		if err := visit(&line); err != nil {
			return err
		}
	}
}

// countOutsideStrings counts the given characters outside JSON strings. Clients choose the names of
// groups, so a string can hold any number of them.
func countOutsideStrings(b []byte, characters string) (n int) {
	isInString := false
	for i := 0; i < len(b); i++ {
		switch {
		case b[i] == '\\':
			i++
		case b[i] == '"':
			isInString = !isInString
		case !isInString && strings.IndexByte(characters, b[i]) >= 0:
			n++
		}
	}
	return n
}
