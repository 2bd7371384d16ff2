package bounded

import (
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"strconv"
	"unicode"
	"unicode/utf8"
)

// RecordBytesMax limits both a record and its JSON, in decoding and in encoding.
const RecordBytesMax = 8 << 20

// Output builds the JSON of a decoded record. It keeps the first error, and then ignores writes.
type Output struct {
	// OnlyChecks discards the JSON, and makes the error a *Misfit. The limit on the size of the JSON
	// then limits the number of writes.
	OnlyChecks bool

	data   []byte
	writes int
	err    error
}

// Fail records an error, unless there is one already.
func (o *Output) Fail(err error) {
	if o.err == nil && o.OnlyChecks {
		o.err = Misfitf("%v", err)
	}
	if o.err == nil {
		o.err = err
	}
}

// FailedAtKey reports whether there is an error, and adds a key to its path.
func (o *Output) FailedAtKey(key string) bool { return AtKey(key, o.err) != nil }

// FailedAtIndex is like FailedAtKey for an element of an array.
func (o *Output) FailedAtIndex(index int) bool { return AtIndex(index, o.err) != nil }

// OK reports whether decoding may continue.
func (o *Output) OK() bool { return o.err == nil }

// Raw writes JSON text.
func (o *Output) Raw(text string) {
	if o.OnlyChecks {
		if o.writes++; o.writes == RecordBytesMax {
			o.Fail(fmt.Errorf("checking the record exceeds the limit of %d steps", RecordBytesMax))
		}
		return
	}

	if o.OK() && len(o.data)+len(text) > RecordBytesMax {
		o.err = fmt.Errorf("the decoded record exceeds the limit of %d bytes", RecordBytesMax)
	}
	if o.OK() {
		o.data = append(o.data, text...)
	}
}

// Next starts an element of the open array or object, with a comma if one is needed.
func (o *Output) Next() {
	if !o.OnlyChecks && o.OK() && o.data[len(o.data)-1] != '[' && o.data[len(o.data)-1] != '{' {
		o.Raw(",")
	}
}

// Key starts a member of the open object.
func (o *Output) Key(name string) {
	o.Next()
	o.Quote(name)
	o.Raw(":")
}

// Quote writes a string. It escapes all control characters, because terminals interpret them.
func (o *Output) Quote(text string) {
	o.Raw(`"`)
	if o.OnlyChecks {
		return
	}

	plain := 0
	for plain < len(text) && text[plain] >= ' ' && text[plain] <= '~' && text[plain] != '"' && text[plain] != '\\' {
		plain++
	}
	o.Raw(text[:plain])

	for _, r := range text[plain:] {
		switch {
		case !o.OK():
			return
		case r == '"' || r == '\\':
			o.Raw(`\` + string(r))
		case r == '\n':
			o.Raw(`\n`)
		case unicode.IsControl(r):
			o.Raw(fmt.Sprintf(`\u%04x`, r))
		default:
			o.Raw(string(r))
		}
	}
	o.Raw(`"`)
}

// ExactQuote is like Quote, but fails instead of replacing invalid UTF-8.
func (o *Output) ExactQuote(text string) {
	if !utf8.ValidString(text) {
		o.Fail(errors.New("a string is not valid UTF-8"))
	}
	o.Quote(text)
}

// Bytes writes a string in base64.
func (o *Output) Bytes(data []byte) {
	if o.OnlyChecks {
		data = nil
	}
	o.Raw(`"` + base64.StdEncoding.EncodeToString(data) + `"`)
}

// Float writes a number of 32 or 64 bits. NaN and the infinities become strings.
func (o *Output) Float(value float64, bits int) {
	switch size := math.Abs(value); {
	case math.IsNaN(value):
		o.Quote("NaN")
	case math.IsInf(value, 1):
		o.Quote("Infinity")
	case math.IsInf(value, -1):
		o.Quote("-Infinity")
	case size >= 1e-6 && size < 1e21:
		o.Raw(strconv.FormatFloat(value, 'f', -1, bits))
	default:
		o.Raw(strconv.FormatFloat(value, 'g', -1, bits))
	}
}

// Result returns the JSON or the first error.
func (o *Output) Result() ([]byte, error) {
	if o.err != nil {
		return nil, o.err
	}

	return o.data, nil
}
