package cliutil

import (
	"errors"
	"fmt"
	"math"
	"math/big"
	"strings"
	"time"

	"github.com/spf13/pflag"
)

// sizeOrDurationCharsMax is the maximum number of characters in a size or duration.
const sizeOrDurationCharsMax = 40

const decimalChars = "0123456789." // the characters of a decimal number

var sizeUnits = map[string]int64{
	"": 1, "b": 1,
	"kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
	"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
}

// ParseSize parses a size of at least 1 byte, such as 10GiB, 500 MB, 1.5gib or 1000. A one-letter
// unit such as G is rejected because it could be decimal or binary.
func ParseSize(s string) (int64, error) {
	number, unit := cutLeadingNumber(s)
	if strings.Contains("kKmMgGtT", unit) && len(unit) == 1 {
		unit = strings.ToUpper(unit)
		return 0, fmt.Errorf("ambiguous unit %s: use %sB (powers of 1000) or %siB (powers of 1024)", unit, unit, unit)
	}

	factor, known := sizeUnits[strings.ToLower(unit)]
	if n, whole := multiplyDecimal(number, factor); known && whole && n > 0 {
		return n, nil
	}
	return 0, errors.New("the value must be a size of at least 1 byte, such as 10GiB, 500MB or 1000")
}

var dayAndWeekUnits = map[string]time.Duration{"d": 24 * time.Hour, "w": 7 * 24 * time.Hour}

// ParseDuration parses everything that time.ParseDuration accepts, and also days, weeks, spaces and
// uppercase units, as in 7d, 2w, 1d 12h or 24 H. A day is 24 hours.
func ParseDuration(s string) (time.Duration, error) {
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}

	want := errors.New("the value must be a duration such as 7d, 12h, 1h30m or 500ms")
	if len(s) > sizeOrDurationCharsMax || strings.TrimSpace(s) == "" {
		return 0, want
	}

	sum := time.Duration(0)
	rest := strings.ReplaceAll(s, " ", "")
	for rest != "" {
		number, more := cutLeadingNumber(rest)
		end := strings.IndexAny(more, decimalChars)
		if end < 0 {
			end = len(more)
		}

		unit := more[:end]
		if unit == "M" {
			return 0, errors.New("ambiguous unit M: use m for minutes, or give months as days, such as 30d")
		}

		d, err := durationFromNumberAndUnit(number, strings.ToLower(unit))
		if err != nil || d > math.MaxInt64-sum {
			return 0, want
		}
		sum, rest = sum+d, more[end:]
	}

	return sum, nil
}

// durationFromNumberAndUnit parses one number and its unit, such as the "12h" in "1d 12h".
func durationFromNumberAndUnit(number, unit string) (time.Duration, error) {
	long, ok := dayAndWeekUnits[unit]
	if !ok {
		return time.ParseDuration(number + unit)
	}
	if n, whole := multiplyDecimal(number, int64(long)); whole {
		return time.Duration(n), nil
	}
	return 0, errors.New("not a number")
}

// cutLeadingNumber splits s into its leading decimal number and the rest.
func cutLeadingNumber(s string) (number, rest string) {
	s = strings.TrimSpace(s)
	rest = strings.TrimLeft(s, decimalChars)
	return s[:len(s)-len(rest)], strings.TrimSpace(rest)
}

// multiplyDecimal multiplies a decimal number, such as "1.5", by factor. The second result is false
// if the product is not an integer or overflows int64.
func multiplyDecimal(number string, factor int64) (product int64, exact bool) {
	r := new(big.Rat)
	ok := len(number) <= sizeOrDurationCharsMax
	if ok {
		_, ok = r.SetString(number)
	}
	if !ok || !r.Mul(r, new(big.Rat).SetInt64(factor)).IsInt() || !r.Num().IsInt64() {
		return 0, false
	}
	return r.Num().Int64(), true
}

// durationFlag is a pflag.Value that accepts the formats of ParseDuration, such as 7d.
type durationFlag time.Duration

func (d *durationFlag) String() string { return time.Duration(*d).String() }
func (d *durationFlag) Type() string   { return "duration" }

func (d *durationFlag) Set(s string) (err error) {
	v, err := ParseDuration(s)
	if err == nil {
		*d = durationFlag(v)
	}
	return err
}

// DurationVar defines a duration flag that also accepts days and weeks; see ParseDuration.
func DurationVar(f *pflag.FlagSet, target *time.Duration, name string, defaultValue time.Duration, usage string) {
	*target = defaultValue
	f.Var((*durationFlag)(target), name, usage)
}
