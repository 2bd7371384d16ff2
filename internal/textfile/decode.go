package textfile

import (
	"bytes"
	"io"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// NewReader removes a byte order mark, and converts UTF-16 that has one to UTF-8. It passes all other
// input on unchanged, even if that is not valid UTF-8.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// Decode is NewReader for a whole file.
func Decode(file []byte) ([]byte, error) { return io.ReadAll(NewReader(bytes.NewReader(file))) }
