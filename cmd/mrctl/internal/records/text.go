package records

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
)

// The values of --input.
const (
	inputFormatBytes = "bytes"
	inputFormatText  = "text"
	inputFormatJSON  = "json"
)

var inputFormats = []string{inputFormatBytes, inputFormatText, inputFormatJSON}

// Byte-order marks (BOMs), which some editors and Windows tools write at the start of a text file.
var (
	bomUTF8    = []byte("\xef\xbb\xbf")
	bomUTF16LE = []byte("\xff\xfe")
	bomUTF16BE = []byte("\xfe\xff")
)

// utf8DecodingReader converts its input to UTF-8 and strips the byte-order mark. The mark selects
// the encoding; input without one must be UTF-8.
type utf8DecodingReader struct {
	rawInput     *bufio.Reader
	decodedInput io.Reader // nil until the first Read has detected the encoding
	// inputIsUTF16 is true if the input is UTF-16. The UTF-16 decoder replaces invalid sequences
	// with U+FFFD, so validateAndTrimLine must reject that character.
	inputIsUTF16 bool
}

func (r *utf8DecodingReader) Read(p []byte) (int, error) {
	if r.decodedInput == nil {
		r.decodedInput = r.detectEncoding()
	}
	return r.decodedInput.Read(p)
}

// detectEncoding returns a reader that decodes the input. It waits for more than one byte only if
// the first byte could start a byte-order mark, so that interactive input is not delayed.
func (r *utf8DecodingReader) detectEncoding() io.Reader {
	first, _ := r.rawInput.Peek(1) // the next Read reports any error
	if len(first) == 0 || !bytes.Contains([]byte{bomUTF8[0], bomUTF16LE[0], bomUTF16BE[0]}, first) {
		return r.rawInput
	}

	mark, _ := r.rawInput.Peek(len(bomUTF8))
	switch {
	case bytes.Equal(mark, bomUTF8):
		_, _ = r.rawInput.Discard(len(mark)) // cannot fail: Peek has buffered these bytes
	case bytes.HasPrefix(mark, bomUTF16LE), bytes.HasPrefix(mark, bomUTF16BE):
		r.inputIsUTF16 = true
		return unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder().Reader(r.rawInput)
	}

	return r.rawInput
}

// errNotText reports input that is not valid for --input text.
var errNotText = errors.New("input must be UTF-8 text, or UTF-16 text that starts with a byte-order mark; " +
	"convert the input first, for example with iconv -f WINDOWS-1252 -t UTF-8")

// validateAndTrimLine checks that line is valid text and strips a trailing CR.
func (r *utf8DecodingReader) validateAndTrimLine(line []byte) ([]byte, error) {
	if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 ||
		r.inputIsUTF16 && bytes.ContainsRune(line, utf8.RuneError) {
		return nil, errNotText
	}
	return bytes.TrimSuffix(line, []byte("\r")), nil
}

// stdinRecordReader reads stdin as one record per line, decoded as --input specifies.
type stdinRecordReader struct {
	*lineReader
	textDecoder *utf8DecodingReader // nil except with --input text or json
	inputFormat string
}

func newStdinRecordReader(stdin io.Reader, lineBytesMax int, inputFormat string) *stdinRecordReader {
	s := &stdinRecordReader{inputFormat: inputFormat}
	if inputFormat == inputFormatText || inputFormat == inputFormatJSON {
		s.textDecoder = &utf8DecodingReader{rawInput: bufio.NewReader(stdin)}
		stdin = s.textDecoder
	}

	s.lineReader = newLineReader(stdin, lineBytesMax)
	return s
}

// next returns the line of the next record, or io.EOF.
func (s *stdinRecordReader) next() ([]byte, error) {
	line, err := s.lineReader.next()
	if err != nil || s.inputFormat == inputFormatBytes {
		return line, err
	}

	isFirst := s.lineNumber == 1
	if s.textDecoder != nil {
		line, err = s.textDecoder.validateAndTrimLine(line)
	} else {
		err = checkEncoding(line, isFirst)
	}

	// Input with CR-only line endings is a single line. In a later line, a CR is content.
	if err == nil && isFirst && hasStrayCarriageReturn(line) && utf8.Valid(line) {
		err = errors.New(strayCarriageReturnHint)
		if s.inputFormat != inputFormatJSON {
			err = fmt.Errorf("%w, %s", err, storeUnchangedHint)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("line %d: %w", s.lineNumber, err)
	}
	return line, nil
}

const storeUnchangedHint = "or use --input bytes to store the input unchanged"

// checkEncoding rejects input bytes that are probably unintended: compressed data, UTF-16, a byte-order
// mark or CR LF line endings.
func checkEncoding(line []byte, isFirst bool) error {
	var problem string
	switch {
	case isFirst && compressionOf(line) != "":
		problem = "stdin looks like " + compressionOf(line) + " data; decompress it first"
	case isFirst && (bytes.HasPrefix(line, bomUTF16LE) || bytes.HasPrefix(line, bomUTF16BE)):
		problem = "stdin looks like UTF-16; use --input text to convert it to UTF-8"
	case isFirst && looksLikeUTF16(line):
		problem = "stdin looks like UTF-16 without a byte-order mark; convert it, for example with iconv -f UTF-16LE"
	case isFirst && bytes.HasPrefix(line, bomUTF8):
		problem = "stdin begins with a byte-order mark; use --input text to strip it"
	case bytes.HasSuffix(line, []byte("\r")) && !hasStrayCarriageReturn(line) && utf8.Valid(line):
		problem = "the line ends in CR LF; use --input text to strip the CR"
	default:
		return nil
	}
	return fmt.Errorf("%s, %s", problem, storeUnchangedHint)
}

// compressionMagics lists the bytes with which compressed files start.
var compressionMagics = []struct{ format, magic string }{
	{"gzip", "\x1f\x8b\x08"},
	{"zstd", "\x28\xb5\x2f\xfd"},
	{"xz", "\xfd7zXZ\x00"},
	{"bzip2", "BZh91AY&SY"},
	{"lz4", "\x04\x22\x4d\x18"},
	{"zip", "PK\x03\x04"},
}

// compressionOf returns the format of the compressed file that starts with firstLine, or "".
func compressionOf(firstLine []byte) string {
	for _, c := range compressionMagics {
		if bytes.HasPrefix(firstLine, []byte(c.magic)) {
			return c.format
		}
	}
	return ""
}

// looksLikeUTF16 reports whether every other byte of line is 0, as in Latin text encoded as UTF-16.
// It detects UTF-16 input that has no byte-order mark.
func looksLikeUTF16(line []byte) bool {
	var zeros [2]int
	for i, b := range line {
		if b == 0 {
			zeros[i%2]++
		}
	}
	half := len(line) / 2
	return half > 1 && (zeros[0] == (len(line)+1)/2 && zeros[1] == 0 || zeros[1] == half && zeros[0] == 0)
}

var backslashEscapePattern = regexp.MustCompile(`\\?\\(t|n|r|x[0-9a-fA-F]{2})`)

// parseSeparator parses --key-separator and expands the escapes \t, \r and \xNN. A doubled
// backslash disables an escape: \\t is a backslash followed by t.
func parseSeparator(s string) (string, error) {
	s = backslashEscapePattern.ReplaceAllStringFunc(s, func(typed string) string {
		code := strings.TrimPrefix(typed, `\`)
		switch code {
		case "t":
			return "\t"
		case "n":
			return "\n"
		case "r":
			return "\r"
		}

		if code[0] == '\\' {
			return code
		}

		n, err := strconv.ParseUint(code[1:], 16, 8)
		if err != nil {
			return typed // unreachable: backslashEscapePattern matches only two hexadecimal digits
		}
		return string([]byte{byte(n)})
	})
	switch {
	case s == "":
		return "", errors.New("--key-separator must not be empty")
	case strings.Contains(s, "\n"):
		return "", errors.New(
			"--key-separator cannot contain a newline; for a literal backslash followed by n, write \\\\n")
	}
	return s, nil
}
