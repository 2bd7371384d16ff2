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

// textReader converts its input to UTF-8 and strips the byte-order mark. The mark selects the
// encoding; input without one must be UTF-8.
type textReader struct {
	in      *bufio.Reader
	decoded io.Reader // nil until the first Read has detected the encoding
	// fromUTF16 is true if the input is UTF-16, whose decoder turns invalid sequences into U+FFFD.
	fromUTF16 bool
}

func (r *textReader) Read(p []byte) (int, error) {
	if r.decoded == nil {
		r.decoded = r.detectEncoding()
	}
	return r.decoded.Read(p)
}

// detectEncoding returns a reader that decodes the input. It waits for more than one byte only if
// the first byte could start a byte-order mark, so that interactive input is not delayed.
func (r *textReader) detectEncoding() io.Reader {
	first, _ := r.in.Peek(1) // the next Read reports any error
	if len(first) == 0 || !bytes.Contains([]byte{bomUTF8[0], bomUTF16LE[0], bomUTF16BE[0]}, first) {
		return r.in
	}
	mark, _ := r.in.Peek(len(bomUTF8))
	switch {
	case bytes.Equal(mark, bomUTF8):
		_, _ = r.in.Discard(len(mark)) // cannot fail: Peek has buffered these bytes
	case bytes.HasPrefix(mark, bomUTF16LE), bytes.HasPrefix(mark, bomUTF16BE):
		r.fromUTF16 = true
		return unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder().Reader(r.in)
	}
	return r.in
}

// errNotText reports input that is not valid for --input text.
var errNotText = errors.New("input must be UTF-8 text, or UTF-16 text that starts with a byte-order mark; convert the input first, for example with iconv -f WINDOWS-1252 -t UTF-8")

// cleanLine checks that line is valid text and strips a trailing CR.
func (r *textReader) cleanLine(line []byte) ([]byte, error) {
	if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 || r.fromUTF16 && bytes.ContainsRune(line, utf8.RuneError) {
		return nil, errNotText
	}
	return bytes.TrimSuffix(line, []byte("\r")), nil
}

// recordSource reads stdin as one record per line, decoded as --input specifies.
type recordSource struct {
	*lineReader
	separator    string           // between key and value; empty if lines have no key
	text         *textReader      // nil except with --input text
	checker      *encodingChecker // nil if --input is set
	stderr       io.Writer
	sawSeparator bool // at least one line contained the separator
}

func newRecordSource(stdin io.Reader, bytesMax int, input, separator string, stderr io.Writer) *recordSource {
	s := &recordSource{separator: separator, stderr: stderr}
	switch input {
	case inputFormatText:
		s.text = &textReader{in: bufio.NewReader(stdin)}
		stdin = s.text
	case "":
		s.checker = &encodingChecker{stderr: stderr}
	}
	s.lineReader = newLineReader(stdin, bytesMax)
	return s
}

// next returns the line of the next record, or io.EOF.
func (s *recordSource) next() ([]byte, error) {
	line, err := s.lineReader.next()
	if errors.Is(err, io.EOF) && s.separator != "" && !s.sawSeparator && s.lineNumber > 1 {
		fmt.Fprintf(s.stderr, "mrctl: no input line contains the key separator %q, so no record has a key\n", s.separator)
	}
	if err != nil {
		return nil, err
	}
	switch {
	case s.text != nil:
		line, err = s.text.cleanLine(line)
	case s.checker != nil:
		err = s.checker.check(line, s.lineNumber, s.separator != "")
	}
	if err != nil {
		return nil, fmt.Errorf("line %d: %w", s.lineNumber, err)
	}
	s.sawSeparator = s.sawSeparator || s.separator != "" && bytes.Contains(line, []byte(s.separator))
	return line, nil
}

// encodingChecker warns about input bytes that are probably unintended: UTF-16, a byte-order mark
// or CR LF line endings. It prints each warning once.
type encodingChecker struct {
	stderr       io.Writer
	isUTF16Input bool
	warnedCR     bool // the CR LF warning has been printed
}

const inputFlagHint = "use --input text to convert the input to UTF-8, or --input bytes to store it unchanged"

// errKeysInUTF16 is the only encoding problem that stops an append, before any record is stored.
// Splitting UTF-16 at a separator cannot produce a usable key or value.
var errKeysInUTF16 = errors.New("--key-separator cannot split UTF-16 input; " + inputFlagHint)

// check inspects the line with the given number, counted from 1, and prints any warning.
func (d *encodingChecker) check(line []byte, number int, keyed bool) error {
	if number == 1 {
		if err := d.checkFirstLine(line, keyed); err != nil {
			return err
		}
	}
	if !d.warnedCR && !d.isUTF16Input && bytes.HasSuffix(line, []byte("\r")) && utf8.Valid(line) {
		d.warnedCR = true
		d.warn("line %d ends in CR LF, and the CR is stored in the record; use --input text to strip the CR, or --input bytes to silence this warning", number)
	}
	return nil
}

func (d *encodingChecker) checkFirstLine(line []byte, keyed bool) error {
	marked := bytes.HasPrefix(line, bomUTF16LE) || bytes.HasPrefix(line, bomUTF16BE)
	d.isUTF16Input = marked || isUTF16(line)
	switch {
	case marked && keyed && bytes.IndexByte(line, 0) >= 0:
		return errKeysInUTF16
	case d.isUTF16Input:
		d.warn("stdin looks like UTF-16, so records will be split in the middle of characters; %s", inputFlagHint)
	case bytes.HasPrefix(line, bomUTF8) && keyed:
		d.warn("stdin begins with a byte-order mark, which is stored in the first key; use --input text to strip the mark, or --input bytes to silence this warning")
	case bytes.HasPrefix(line, bomUTF8):
		d.warn("stdin begins with a byte-order mark, which is stored in the first record; use --input text to strip the mark, or --input bytes to silence this warning")
	}
	return nil
}

func (d *encodingChecker) warn(format string, args ...any) {
	fmt.Fprintf(d.stderr, "mrctl: "+format+"\n", args...)
}

// isUTF16 reports whether a first line without a byte-order mark looks like Latin text in UTF-16,
// in which every other byte is 0.
func isUTF16(line []byte) bool {
	var zeros [2]int
	for i, b := range line {
		if b == 0 {
			zeros[i%2]++
		}
	}
	half := len(line) / 2
	return half > 1 && (zeros[0] == (len(line)+1)/2 && zeros[1] == 0 || zeros[1] == half && zeros[0] == 0)
}

var escapePattern = regexp.MustCompile(`\\?\\(t|n|r|x[0-9a-fA-F]{2})`)

// parseSeparator parses --key-separator and expands the escapes \t, \r and \xNN. A doubled
// backslash disables an escape: \\t is a backslash followed by t.
func parseSeparator(s string) (string, error) {
	s = escapePattern.ReplaceAllStringFunc(s, func(typed string) string {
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
			return typed // unreachable: escapePattern matches only two hexadecimal digits
		}
		return string([]byte{byte(n)})
	})
	switch {
	case s == "":
		return "", errors.New("--key-separator must not be empty")
	case strings.Contains(s, "\n"):
		return "", errors.New("--key-separator cannot contain a newline; for a literal backslash followed by n, write \\\\n")
	}
	return s, nil
}
