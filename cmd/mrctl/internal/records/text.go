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

// What --input says that stdin is.
const (
	inputBytes = "bytes"
	inputText  = "text"
)

// Byte-order marks, with which editors and Windows begin a file of text.
var (
	markUTF8    = []byte("\xef\xbb\xbf")
	markUTF16LE = []byte("\xff\xfe")
	markUTF16BE = []byte("\xfe\xff")
)

// textReader gives text in UTF-8, without a byte-order mark. A mark says what the encoding is; without one it is UTF-8.
type textReader struct {
	in   *bufio.Reader
	text io.Reader // nil until there is something to judge by
	// recoded says that the text was UTF-16, where what has no meaning becomes U+FFFD.
	recoded bool
}

func (r *textReader) Read(p []byte) (int, error) {
	if r.text == nil {
		r.text = r.begin()
	}
	return r.text.Read(p)
}

// begin waits for the bytes of a mark only where the first one may begin it: who types a line waits for nothing else.
func (r *textReader) begin() io.Reader {
	first, _ := r.in.Peek(1) // what keeps it from reading shows at the next read
	if len(first) == 0 || !bytes.Contains([]byte{markUTF8[0], markUTF16LE[0], markUTF16BE[0]}, first) {
		return r.in
	}
	mark, _ := r.in.Peek(len(markUTF8))
	switch {
	case bytes.Equal(mark, markUTF8):
		_, _ = r.in.Discard(len(mark)) // they are there
	case bytes.HasPrefix(mark, markUTF16LE), bytes.HasPrefix(mark, markUTF16BE):
		r.recoded = true
		return unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM).NewDecoder().Reader(r.in)
	}
	return r.in
}

// errNoText says what to do about input that is not the text that --input says it is.
var errNoText = errors.New("input must be UTF-8 text, or UTF-16 text that starts with a byte-order mark; convert the input first, for example with iconv -f WINDOWS-1252 -t UTF-8")

// line returns a line without the CR before its end.
func (r *textReader) line(line []byte) ([]byte, error) {
	if !utf8.Valid(line) || bytes.IndexByte(line, 0) >= 0 || r.recoded && bytes.ContainsRune(line, utf8.RuneError) {
		return nil, errNoText
	}
	return bytes.TrimSuffix(line, []byte("\r")), nil
}

// source is stdin as records: its lines, as --input has them.
type source struct {
	*lines
	separator string      // between key and value; "" = none
	text      *textReader // of --input text, else nil
	doubts    *doubts     // nil where --input says what stdin is
	stderr    io.Writer
	keys      bool // some line had the separator
}

func newSource(stdin io.Reader, bytesMax int, input, separator string, stderr io.Writer) *source {
	s := &source{separator: separator, stderr: stderr}
	switch input {
	case inputText:
		s.text = &textReader{in: bufio.NewReader(stdin)}
		stdin = s.text
	case "":
		s.doubts = &doubts{stderr: stderr}
	}
	s.lines = newLines(stdin, bytesMax)
	return s
}

// next returns the line of the next record, or io.EOF.
func (s *source) next() ([]byte, error) {
	line, err := s.lines.next()
	if errors.Is(err, io.EOF) && s.separator != "" && !s.keys && s.number > 1 {
		fmt.Fprintf(s.stderr, "mrctl: no input line contains the key separator %q, so no record has a key\n", s.separator)
	}
	if err != nil {
		return nil, err
	}
	switch {
	case s.text != nil:
		line, err = s.text.line(line)
	case s.doubts != nil:
		err = s.doubts.look(line, s.number, s.separator != "")
	}
	if err != nil {
		return nil, fmt.Errorf("line %d: %w", s.number, err)
	}
	s.keys = s.keys || s.separator != "" && bytes.Contains(line, []byte(s.separator))
	return line, nil
}

// doubts looks for what is seldom meant in lines whose bytes become records as they are, and says it, each thing once.
type doubts struct {
	stderr io.Writer
	utf16  bool
	cr     bool // told
}

const howToMean = "use --input text to convert the input to UTF-8, or --input bytes to store it unchanged"

// errKeysInUTF16 is the one doubt that ends an append, before anything is stored: what is cut at a separator there is
// neither key nor value, and nobody can have used it.
var errKeysInUTF16 = errors.New("--key-separator cannot split UTF-16 input; " + howToMean)

// look judges a line.
func (d *doubts) look(line []byte, number int, keyed bool) error {
	if number == 1 {
		if err := d.begin(line, keyed); err != nil {
			return err
		}
	}
	if !d.cr && !d.utf16 && bytes.HasSuffix(line, []byte("\r")) && utf8.Valid(line) {
		d.cr = true
		d.say("line %d ends in CR LF, and the CR is stored in the record; use --input text to strip the CR, or --input bytes to silence this warning", number)
	}
	return nil
}

func (d *doubts) begin(line []byte, keyed bool) error {
	marked := bytes.HasPrefix(line, markUTF16LE) || bytes.HasPrefix(line, markUTF16BE)
	d.utf16 = marked || isUTF16(line)
	switch {
	case marked && keyed && bytes.IndexByte(line, 0) >= 0:
		return errKeysInUTF16
	case d.utf16:
		d.say("stdin looks like UTF-16, so records will be split in the middle of characters; %s", howToMean)
	case bytes.HasPrefix(line, markUTF8) && keyed:
		d.say("stdin begins with a byte-order mark, which is stored in the first key; use --input text to strip the mark, or --input bytes to silence this warning")
	case bytes.HasPrefix(line, markUTF8):
		d.say("stdin begins with a byte-order mark, which is stored in the first record; use --input text to strip the mark, or --input bytes to silence this warning")
	}
	return nil
}

func (d *doubts) say(format string, args ...any) {
	fmt.Fprintf(d.stderr, "mrctl: "+format+"\n", args...)
}

// isUTF16 judges a first line without a mark: every other byte is 0, as in Latin text.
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

var escape = regexp.MustCompile(`\\?\\(t|n|r|x[0-9a-fA-F]{2})`)

// parseSeparator reads --key-separator, in which \t, \r and \xNN are bytes that are hard to type; \\t is a backslash and a t.
func parseSeparator(s string) (string, error) {
	s = escape.ReplaceAllStringFunc(s, func(typed string) string {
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
			return typed // not with two hexadecimal digits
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
