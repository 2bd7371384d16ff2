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

// amountBytesMax bounds what is taken for a number with its unit.
const amountBytesMax = 40

const digits = "0123456789." // of a number, which may have a fraction

var sizeUnits = map[string]int64{
	"": 1, "b": 1,
	"kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
	"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
}

// Size reads a number of bytes, at least 1: 10GiB, 500 MB, 1.5gib or 1000. A bare G may be meant either way, and is refused.
func Size(s string) (int64, error) {
	number, unit := amount(s)
	if strings.Contains("kKmMgGtT", unit) && len(unit) == 1 {
		unit = strings.ToUpper(unit)
		return 0, fmt.Errorf("ambiguous unit %s: use %sB (powers of 1000) or %siB (powers of 1024)", unit, unit, unit)
	}
	factor, known := sizeUnits[strings.ToLower(unit)]
	if n, whole := product(number, factor); known && whole && n > 0 {
		return n, nil
	}
	return 0, errors.New("the value must be a size of at least 1 byte, such as 10GiB, 500MB or 1000")
}

var longUnits = map[string]time.Duration{"d": 24 * time.Hour, "w": 7 * 24 * time.Hour}

// Duration reads what time.ParseDuration reads, and 7d, 2w, 1d 12h or 24 H as well. A day has 24 hours.
func Duration(s string) (time.Duration, error) {
	if d, err := time.ParseDuration(s); err == nil {
		return d, nil
	}
	want := errors.New("the value must be a duration such as 7d, 12h, 1h30m or 500ms")
	if len(s) > amountBytesMax || strings.TrimSpace(s) == "" {
		return 0, want
	}
	sum, rest := time.Duration(0), strings.ReplaceAll(s, " ", "")
	for rest != "" {
		number, more := amount(rest)
		end := strings.IndexAny(more, digits)
		if end < 0 {
			end = len(more)
		}
		unit := more[:end]
		if unit == "M" {
			return 0, errors.New("ambiguous unit M: use m for minutes, or give months as days, such as 30d")
		}
		d, err := one(number, strings.ToLower(unit))
		if err != nil || d > math.MaxInt64-sum {
			return 0, want
		}
		sum, rest = sum+d, more[end:]
	}
	return sum, nil
}

// one reads a number of one unit.
func one(number, unit string) (time.Duration, error) {
	long, ok := longUnits[unit]
	if !ok {
		return time.ParseDuration(number + unit)
	}
	if n, whole := product(number, int64(long)); whole {
		return time.Duration(n), nil
	}
	return 0, errors.New("not a number")
}

// amount splits a number from what follows it.
func amount(s string) (number, rest string) {
	s = strings.TrimSpace(s)
	rest = strings.TrimLeft(s, digits)
	return s[:len(s)-len(rest)], strings.TrimSpace(rest)
}

// product multiplies what amount has found. whole is false when it is no whole number, or too large.
func product(number string, factor int64) (n int64, whole bool) {
	r, ok := new(big.Rat), len(number) <= amountBytesMax
	if ok {
		_, ok = r.SetString(number)
	}
	if !ok || !r.Mul(r, new(big.Rat).SetInt64(factor)).IsInt() || !r.Num().IsInt64() {
		return 0, false
	}
	return r.Num().Int64(), true
}

// duration is a flag that is read by Duration.
type duration time.Duration

func (d *duration) String() string { return time.Duration(*d).String() }
func (d *duration) Type() string   { return "duration" }
func (d *duration) Set(s string) (err error) {
	v, err := Duration(s)
	if err == nil {
		*d = duration(v)
	}
	return err
}

// DurationVar defines a flag for a duration.
func DurationVar(f *pflag.FlagSet, to *time.Duration, name string, value time.Duration, usage string) {
	*to = value
	f.Var((*duration)(to), name, usage)
}
