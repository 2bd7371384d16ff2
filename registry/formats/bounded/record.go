package bounded

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/multiraftd/multiraftd/registry/schema"
)

// recordValuesMax limits the JSON values in one record, which bounds the memory of its parsed form.
const recordValuesMax = 500_000

// ErrEncodedSize reports JSON whose encoded form is too large.
var ErrEncodedSize = fmt.Errorf("the encoded record exceeds the limit of %d bytes", RecordBytesMax)

// Value is a part of a record's JSON. Unlike the types of encoding/json, it keeps the order of an
// object's members and the text of each value.
type Value struct {
	Key   string   // if the value is a member of an object
	Raw   string   // the JSON text
	Items []*Value // the elements of an array, or the members of an object
}

// IsNull reports whether v is null.
func (v *Value) IsNull() bool { return v.Raw[0] == 'n' }

// IsBool reports whether v is true or false.
func (v *Value) IsBool() bool { return v.Raw[0] == 't' || v.Raw[0] == 'f' }

// IsNumber reports whether v is a number.
func (v *Value) IsNumber() bool { return v.Raw[0] == '-' || v.Raw[0] >= '0' && v.Raw[0] <= '9' }

// IsString reports whether v is a string.
func (v *Value) IsString() bool { return v.Raw[0] == '"' }

// IsArray reports whether v is an array.
func (v *Value) IsArray() bool { return v.Raw[0] == '[' }

// IsObject reports whether v is an object.
func (v *Value) IsObject() bool { return v.Raw[0] == '{' }

// Text returns the content of a string, and "" for any other value.
func (v *Value) Text() (text string) {
	if !v.IsString() {
		return ""
	}
	if !strings.Contains(v.Raw, `\`) {
		return v.Raw[1 : len(v.Raw)-1]
	}

	_ = json.Unmarshal([]byte(v.Raw), &text) // cannot fail: ParseRecord has checked the syntax
	return text
}

// ParseRecord parses the JSON of a record. It rejects the input that encoding/json would change
// silently: repeated keys, invalid UTF-8 and unpaired surrogates.
func ParseRecord(data []byte) (*Value, error) {
	if len(data) > RecordBytesMax {
		return nil, fmt.Errorf("the JSON has %d bytes; the limit for encoding is %d", len(data), RecordBytesMax)
	}
	if !utf8.Valid(data) {
		return nil, errors.New("the JSON is not valid UTF-8")
	}
	if !json.Valid(data) {
		return nil, describeSyntaxError(data)
	}

	s := recordScanner{rest: string(data)}
	return s.scanValue(0)
}

func describeSyntaxError(data []byte) error {
	err := json.Unmarshal(data, new(json.RawMessage))
	syntax, ok := errors.AsType[*json.SyntaxError](err)
	if !ok {
		return fmt.Errorf("invalid JSON: %w", err)
	}

	before := string(data[:syntax.Offset])
	position := fmt.Sprint("column ", max(1, utf8.RuneCountInString(before[strings.LastIndexByte(before, '\n')+1:])))
	if breaks := strings.Count(before, "\n"); breaks > 0 {
		position = fmt.Sprintf("line %d, %s", breaks+1, position)
	}

	return fmt.Errorf("invalid JSON at %s: %w", position, err)
}

// recordScanner splits text whose syntax is valid.
type recordScanner struct {
	rest   string
	values int
}

func (s *recordScanner) skipSeparators() { s.rest = strings.TrimLeft(s.rest, " \t\r\n,:") }

func (s *recordScanner) scanValue(depth int) (v *Value, err error) {
	s.values++
	if s.values > recordValuesMax {
		return nil, fmt.Errorf("the JSON exceeds the limit of %d values", recordValuesMax)
	}

	s.skipSeparators()
	v = &Value{Raw: s.rest}
	switch {
	case v.IsArray() || v.IsObject():
		err = s.scanItems(v, depth+1)
	case v.IsString():
		err = s.scanString()
	default:
		s.rest = strings.TrimLeft(s.rest, "0123456789+-.Eaeflnrstu")
	}

	v.Raw = v.Raw[:len(v.Raw)-len(s.rest)]
	if err == nil && v.IsNumber() {
		err = checkNumberSize(v.Raw)
	}

	return v, err
}

func (s *recordScanner) scanItems(parent *Value, depth int) error {
	if depth > schema.NestingMax {
		return ErrNesting
	}

	s.rest = s.rest[1:]
	seen := map[string]bool{}
	for s.skipSeparators(); s.rest[0] != ']' && s.rest[0] != '}'; s.skipSeparators() {
		key, err := s.scanKey(parent, seen)
		if err != nil {
			return err
		}

		item, err := s.scanValue(depth)
		if err != nil && parent.IsArray() {
			return AtIndex(len(parent.Items), err)
		}
		if err != nil {
			return AtKey(key, err)
		}

		item.Key = key
		parent.Items = append(parent.Items, item)
	}

	s.rest = s.rest[1:]
	return nil
}

// scanKey returns "" in an array.
func (s *recordScanner) scanKey(parent *Value, seen map[string]bool) (string, error) {
	if parent.IsArray() {
		return "", nil
	}

	start := s.rest
	err := s.scanString()
	if err != nil {
		return "", err
	}

	key := (&Value{Raw: start[:len(start)-len(s.rest)]}).Text()
	if seen[key] {
		return "", AtKey(key, Misfitf("the key appears twice"))
	}

	seen[key] = true
	return key, nil
}

func (s *recordScanner) scanString() error {
	const escapeBytes = len(`\u0000`)

	s.rest = s.rest[1:]
	for {
		s.rest = s.rest[strings.IndexAny(s.rest, `"\`):]
		if s.rest[0] == '"' {
			s.rest = s.rest[1:]
			return nil
		}

		first := escapedRune(s.rest)
		switch {
		case !utf16.IsSurrogate(first):
			s.rest = s.rest[2:]
		case utf16.DecodeRune(first, escapedRune(s.rest[escapeBytes:])) == utf8.RuneError:
			return Misfitf("the escape %s is half of a surrogate pair", s.rest[:escapeBytes])
		default:
			s.rest = s.rest[2*escapeBytes:]
		}
	}
}

// escapedRune returns the value of the \u escape with which text starts, or 0.
func escapedRune(text string) rune {
	digits, ok := strings.CutPrefix(text, `\u`)
	if !ok {
		return 0
	}

	value, _ := strconv.ParseUint(digits[:4], 16, 16) // cannot fail: the syntax is valid
	return rune(value)
}
