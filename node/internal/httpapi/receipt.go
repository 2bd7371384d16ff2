package httpapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
)

const (
	// jobBytesMax allows for a whole batch in which JSON escapes every byte.
	jobBytesMax = 6*batchBytesMax + bodyBytesMax
	// keptStringBytes is far above the length of a receipt.
	keptStringBytes = 4 << 10
)

var receiptPattern = regexp.MustCompile(`^[\w.~=-]+$`)

// parseReceipt extracts the receipt from a request body. It may be bare or quoted, or the field
// "receipt" of a form or of a JSON object, such as the whole line that receive returned.
func parseReceipt(body string) (string, error) {
	text := strings.TrimSpace(strings.TrimPrefix(body, "\ufeff"))
	if strings.HasPrefix(text, "{") {
		var job struct{ Receipt string }
		if err := json.Unmarshal([]byte(text), &job); err != nil {
			return "", fmt.Errorf("the request body is not one JSON object with a receipt: %w", err)
		}
		text = strings.TrimSpace(job.Receipt)
	}

	text = strings.Trim(strings.TrimPrefix(text, "receipt="), `"'`)
	if text == "" || text == "null" {
		return "", errors.New("the request body has no receipt; send the field receipt of a received record")
	}
	if !receiptPattern.MatchString(text) {
		return "", fmt.Errorf("invalid receipt %.40q: send exactly one receipt per request, in UTF-8", text)
	}
	return text, nil
}

// jobShortener reads a request body, and cuts off the long strings of a JSON object. A job can then be
// sent back whole, although it is larger than bodyBytesMax.
type jobShortener struct {
	io.ReadCloser
	hasBegun, isObject bool

	isInString, isAfterBackslash bool
	hexDigitsLeft                int
	stringLength                 int // bytes and escape sequences in the current string
}

func (s *jobShortener) Read(p []byte) (kept int, err error) {
	for kept == 0 && err == nil && len(p) > 0 {
		var n int
		n, err = s.ReadCloser.Read(p)
		for _, b := range p[:n] {
			if s.keeps(b) {
				p[kept] = b
				kept++
			}
		}
	}
	return kept, err
}

func (s *jobShortener) keeps(b byte) bool {
	if !s.hasBegun {
		s.hasBegun, s.isObject = strings.IndexByte(" \t\r\n\ufeff", b) < 0, b == '{'
	}
	if !s.isObject {
		return true
	}

	if !s.isInString || b == '"' && !s.isAfterBackslash {
		s.isInString = !s.isInString && b == '"'
		s.stringLength, s.hexDigitsLeft = 0, 0
		return true
	}

	// An escape sequence is kept or dropped as a whole.
	switch {
	case s.isAfterBackslash:
		s.isAfterBackslash = false
		if b == 'u' {
			s.hexDigitsLeft = 4
		}
	case s.hexDigitsLeft > 0:
		s.hexDigitsLeft--
	default:
		s.isAfterBackslash = b == '\\'
		s.stringLength++
	}
	return s.stringLength <= keptStringBytes
}
