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
)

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
	keySeparator    string              // splits a line into key and value; empty if lines have no key
	textDecoder     *utf8DecodingReader // nil except with --input text
	encodingChecker *encodingChecker    // nil if the user passed --input, which turns off the warnings
	stderr          io.Writer
	sawKeySeparator bool // at least one line contained keySeparator
	warnedAboutCR   bool // the warning about a CR inside a line has been printed
}

func newStdinRecordReader(
	stdin io.Reader, lineBytesMax int, inputFormat, separator string, stderr io.Writer,
) *stdinRecordReader {
	s := &stdinRecordReader{keySeparator: separator, stderr: stderr}
	switch inputFormat {
	case inputFormatText:
		s.textDecoder = &utf8DecodingReader{rawInput: bufio.NewReader(stdin)}
		stdin = s.textDecoder
	case "":
		s.encodingChecker = &encodingChecker{stderr: stderr}
	}

	s.lineReader = newLineReader(stdin, lineBytesMax)
	return s
}

// next returns the line of the next record, or io.EOF.
func (s *stdinRecordReader) next() ([]byte, error) {
	line, err := s.lineReader.next()
	if errors.Is(err, io.EOF) && s.keySeparator != "" && !s.sawKeySeparator && s.lineNumber > 1 {
		fmt.Fprintf(s.stderr, "mrctl: no input line contains the key separator %q, so no record has a key\n",
			s.keySeparator)
	}
	if err != nil {
		return nil, err
	}

	switch {
	case s.textDecoder != nil:
		line, err = s.textDecoder.validateAndTrimLine(line)
	case s.encodingChecker != nil:
		err = s.encodingChecker.checkLine(line, s.lineNumber, s.keySeparator != "")
	}

	if err != nil {
		return nil, fmt.Errorf("line %d: %w", s.lineNumber, err)
	}

	s.warnAboutCarriageReturn(line)
	s.sawKeySeparator = s.sawKeySeparator || s.keySeparator != "" && bytes.Contains(line, []byte(s.keySeparator))
	return line, nil
}

// warnAboutCarriageReturn warns once if a line of text has a carriage return (CR) in the middle.
// Such input probably uses CR alone as its line ending. The line is still stored as one record,
// because a record may contain a CR.
func (s *stdinRecordReader) warnAboutCarriageReturn(line []byte) {
	mayBeText := s.textDecoder != nil || s.encodingChecker != nil && !s.encodingChecker.isUTF16Input
	if !mayBeText || s.warnedAboutCR || !hasStrayCarriageReturn(line) || !utf8.Valid(line) {
		return
	}
	s.warnedAboutCR = true
	fmt.Fprintf(s.stderr, "mrctl: line %d is stored as one record; %s\n", s.lineNumber, strayCarriageReturnHint)
}

// encodingChecker warns about input bytes that are probably unintended: compressed data, UTF-16,
// a byte-order mark or CR LF line endings. It prints each warning once.
type encodingChecker struct {
	stderr          io.Writer
	isUTF16Input    bool
	warnedAboutCRLF bool // the CR LF warning has been printed
}

const inputEncodingHint = "use --input text to convert the input to UTF-8, or --input bytes to store it unchanged"

// errKeySeparatorWithUTF16 rejects --key-separator with UTF-16 input, which cannot be split into a
// usable key and value. The append stops before any record is stored. All other encoding problems
// are only warnings.
var errKeySeparatorWithUTF16 = errors.New("--key-separator cannot split UTF-16 input; " + inputEncodingHint)

// checkLine prints a warning if a line has a suspicious encoding. lineNumber starts at 1.
func (d *encodingChecker) checkLine(line []byte, lineNumber int, hasKeySeparator bool) error {
	if lineNumber == 1 {
		if err := d.checkFirstLine(line, hasKeySeparator); err != nil {
			return err
		}
	}

	if !d.warnedAboutCRLF && !d.isUTF16Input && bytes.HasSuffix(line, []byte("\r")) && !hasStrayCarriageReturn(line) &&
		utf8.Valid(line) {
		d.warnedAboutCRLF = true
		d.warn("line %d ends in CR LF, and the CR is stored in the record; use --input text to strip the CR, "+
			"or --input bytes to silence this warning", lineNumber)
	}

	return nil
}

func (d *encodingChecker) checkFirstLine(line []byte, hasKeySeparator bool) error {
	marked := bytes.HasPrefix(line, bomUTF16LE) || bytes.HasPrefix(line, bomUTF16BE)
	d.isUTF16Input = marked || looksLikeUTF16(line)
	compression := compressionOf(line)

	switch {
	case marked && hasKeySeparator && bytes.IndexByte(line, 0) >= 0:
		return errKeySeparatorWithUTF16
	case compression != "":
		d.warn("stdin looks like %s data, which is split at every newline byte and stored without decompressing; "+
			"decompress it first, or use --input bytes to silence this warning", compression)
	case d.isUTF16Input:
		d.warn("stdin looks like UTF-16, so records will be split in the middle of characters; %s", inputEncodingHint)
	case bytes.HasPrefix(line, bomUTF8) && hasKeySeparator:
		d.warn("stdin begins with a byte-order mark, which is stored in the first key; " +
			"use --input text to strip the mark, or --input bytes to silence this warning")
	case bytes.HasPrefix(line, bomUTF8):
		d.warn("stdin begins with a byte-order mark, which is stored in the first record; " +
			"use --input text to strip the mark, or --input bytes to silence this warning")
	}
	return nil
}

func (d *encodingChecker) warn(format string, args ...any) {
	fmt.Fprintf(d.stderr, "mrctl: "+format+"\n", args...)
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
