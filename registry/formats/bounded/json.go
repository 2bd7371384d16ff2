package bounded

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/multiraftd/multiraftd/registry/schema"
)

const (
	numberBytesMax = 400 // enough for the largest float64 without an exponent
	exponentMax    = 400
	plainZerosMax  = 20 // a normalized number with more zeros gets an exponent
)

// CheckJSONNesting limits the nesting of a text without parsing it.
func CheckJSONNesting(text string) error {
	depth := 0
	isQuoted := false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			isQuoted = !isQuoted
		case c == '\\':
			i++
		case isQuoted:
		case c == '{' || c == '[':
			depth++
		case c == '}' || c == ']':
			depth--
		}

		if depth > schema.NestingMax {
			return ErrNesting
		}
	}

	return nil
}

// ParseJSON parses a schema document. Numbers are of type json.Number, with one spelling per value.
func ParseJSON(text string) (any, error) {
	return ParseJSONWith(text, func(_, normal json.Number) any { return normal })
}

// NumberFunc returns the value for a number, given its spelling in the text and its normal form.
type NumberFunc func(spelling, normal json.Number) any

// ParseJSONWith is like ParseJSON, but replaces each number with the result of convert.
func ParseJSONWith(text string, convert NumberFunc) (any, error) {
	err := CheckJSONNesting(text)
	if err != nil {
		return nil, err
	}

	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()

	var document any
	err = decoder.Decode(&document)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		line := 1 + strings.Count(text[:min(int(syntax.Offset), len(text))], "\n")
		return nil, fmt.Errorf("invalid JSON in line %d: %w", line, err)
	}
	if err != nil {
		return nil, fmt.Errorf("invalid JSON: %w", err)
	}
	if strings.Trim(text[decoder.InputOffset():], " \t\r\n") != "" {
		return nil, errors.New("invalid JSON: text follows the end of the schema")
	}

	return normalizeNumbers(document, convert)
}

func normalizeNumbers(value any, convert NumberFunc) (_ any, err error) {
	switch value := value.(type) {
	case json.Number:
		normal, err := normalizeNumber(string(value))
		return convert(value, normal), err
	case []any:
		for i, item := range value {
			value[i], err = normalizeNumbers(item, convert)
			if err != nil {
				return nil, err
			}
		}
	case map[string]any:
		for key, item := range value {
			value[key], err = normalizeNumbers(item, convert)
			if err != nil {
				return nil, err
			}
		}
	}

	return value, nil
}

// normalizeNumber works on the digits, because float64 would merge different numbers.
func normalizeNumber(text string) (json.Number, error) {
	mantissa, power, hasPower := strings.Cut(strings.ToLower(text), "e")
	if !hasPower {
		power = "0"
	}

	exponent, err := strconv.Atoi(power)
	if err != nil || exponent > exponentMax || exponent < -exponentMax || len(text) > numberBytesMax {
		return "", fmt.Errorf("the number %.40s exceeds the limit of %d characters or the exponent limit of %d",
			text, numberBytesMax, exponentMax)
	}

	unsigned := strings.TrimPrefix(mantissa, "-")
	sign := mantissa[:len(mantissa)-len(unsigned)]
	whole, fraction, _ := strings.Cut(unsigned, ".")
	padded := strings.TrimLeft(whole+fraction, "0")
	digits := strings.TrimRight(padded, "0")
	exponent += len(padded) - len(digits) - len(fraction)

	switch {
	case digits == "":
		digits = "0"
	case exponent > plainZerosMax || exponent < -plainZerosMax:
		digits += "e" + strconv.Itoa(exponent)
	case exponent >= 0:
		digits += strings.Repeat("0", exponent)
	default:
		digits = InsertPoint(digits, -exponent)
	}

	return json.Number(sign + digits), nil
}

// InsertPoint divides an unsigned decimal integer by ten to the power of scale.
func InsertPoint(digits string, scale int) string {
	if scale == 0 {
		return digits
	}

	digits = strings.Repeat("0", max(0, scale+1-len(digits))) + digits
	return digits[:len(digits)-scale] + "." + digits[len(digits)-scale:]
}

// NewForms returns the forms of a schema, given its text and its normalized document.
func NewForms(text string, document any) (Forms, error) {
	normal, err := json.Marshal(document)
	if err != nil {
		return Forms{}, err
	}

	// The decoder maps every unpaired surrogate to U+FFFD, which would merge different schemas.
	if bytes.Contains(normal, []byte("\ufffd")) && strings.Contains(strings.ToLower(text), `\ud`) {
		var compact bytes.Buffer
		err = json.Compact(&compact, []byte(text))
		normal = compact.Bytes()
	}

	return Forms{Source: text, Normal: string(normal)}, err
}
