package units

import (
	"errors"
	"fmt"
	"math"
	"strings"
)

// sizeUnits maps each unit, in lowercase, to its number of bytes. Ki, Mi, Gi and Ti are the
// spellings of Kubernetes.
var sizeUnits = map[string]int64{
	"": 1, "b": 1, "byte": 1, "bytes": 1,
	"kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12,
	"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40,
	"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40,
}

// ParseSize parses a size of at least 1 byte, such as 10GiB, 4Gi, 500 MB, 1.5gib or 1000. A size
// such as 1.1GiB is rounded down to whole bytes. A one-letter unit such as G is rejected, because
// it is decimal in Kubernetes and binary in Docker and Java.
func ParseSize(s string) (int64, error) {
	n, err := parseSize(s)
	if err != nil {
		return 0, fmt.Errorf("%w; want a size such as 10GiB, 4Gi, 500MB or 1000", err)
	}
	return n, nil
}

func parseSize(s string) (int64, error) {
	if err := checkText(s); err != nil {
		return 0, err
	}

	number, unit := cutLeadingNumber(s)
	if len(unit) == 1 && strings.Contains("kKmMgGtT", unit) {
		return 0, fmt.Errorf("ambiguous unit %[1]s: use %[1]sB (powers of 1000) or %[1]siB (powers of 1024)",
			strings.ToUpper(unit))
	}

	factor, known := sizeUnits[strings.ToLower(unit)]
	if !known {
		return 0, fmt.Errorf("unknown unit %q", unit)
	}

	n, isExact, err := multiplyDecimal(number, factor)
	switch {
	case err != nil:
		return 0, err
	case factor == 1 && !isExact:
		return 0, errors.New("the value is not a whole number of bytes")
	case n < 1:
		return 0, errors.New("the value is less than 1 byte")
	}
	return n, nil
}

// FormatSize formats a size exactly, in the largest unit that divides it: "10 GiB", "500 MB" or
// "1001 bytes".
func FormatSize(bytes int64) string {
	for _, unit := range []string{"TiB", "TB", "GiB", "GB", "MiB", "MB", "KiB"} {
		if factor := sizeUnits[strings.ToLower(unit)]; bytes != 0 && bytes%factor == 0 {
			return fmt.Sprintf("%d %s", bytes/factor, unit)
		}
	}
	return FormatCount(bytes, "byte")
}

// FormatSizeAsWord is like FormatSize, but has no space, and no unit for plain bytes.
func FormatSizeAsWord(bytes int64) string {
	number, unit, _ := strings.Cut(FormatSize(bytes), " ")
	if strings.HasPrefix(unit, "byte") {
		return number
	}
	return number + unit
}

// FormatRoundedSize formats a size with a binary unit and at most three digits.
func FormatRoundedSize(bytes float64) string {
	for _, unit := range []string{"B", "KiB", "MiB", "GiB"} {
		if bytes < 1000 {
			return FormatRounded(bytes) + " " + unit
		}
		bytes /= 1024
	}
	return FormatRounded(bytes) + " TiB"
}

// FormatSizeRoundedUp is like FormatRoundedSize, but never prints less than the size. Freeing the
// printed amount of missing space is then enough.
func FormatSizeRoundedUp(bytes uint64) string {
	unit := 1.0
	for float64(bytes)/unit >= 1000 && unit < 1<<40 {
		unit *= 1024
	}

	steps := 1.0 // per unit
	if float64(bytes)/unit < 10 {
		steps = 10
	}

	rounded := math.Ceil(float64(bytes)/unit*steps) / steps
	if rounded == 1000 { // would be printed in the next unit, and rounded again
		rounded = 1024
	}
	return FormatRoundedSize(rounded * unit)
}

// FormatRounded formats a number with one decimal if it is below 10, and otherwise with none.
func FormatRounded(v float64) string {
	if v >= 10 || v == float64(int(v)) {
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.1f", v)
}
