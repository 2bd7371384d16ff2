package usertext

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strings"
	"unicode/utf8"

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

// ReadFile is os.ReadFile for a text file that a user supplies. It applies Decode.
func ReadFile(path string) ([]byte, error) {
	file, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return Decode(file)
}

// TrimToken removes the white space and the quotes that tools print around a key or a token. It does
// not suit a password, which can contain both.
func TrimToken(text string) string { return strings.Trim(strings.TrimSpace(text), `"'`) }

// DecodeStrict is like Decode, but returns only valid UTF-8. It does not guess another encoding,
// and names the likely one in the error.
func DecodeStrict(file []byte) ([]byte, error) {
	text, err := Decode(file)
	switch {
	case err != nil:
		return nil, err
	case bytes.ContainsRune(text, 0):
		return nil, errors.New("the file is not UTF-8, but probably UTF-16 without a byte order mark, or UTF-32; " +
			"save it as UTF-8")
	// RuneError matches invalid UTF-8, and what the decoder makes of invalid UTF-16.
	case !utf8.Valid(file) && bytes.ContainsRune(text, utf8.RuneError):
		return nil, errors.New("the file is not UTF-8, but probably Latin-1 or Windows-1252; save it as UTF-8")
	}
	return text, nil
}
