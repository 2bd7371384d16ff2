package units

import (
	"errors"
	"fmt"
	"math/big"
	"strings"
)

// valueCharsMax is the maximum number of characters in a size or duration.
const valueCharsMax = 40

const decimalChars = "0123456789." // the characters of a decimal number

// checkText reports the mistakes that sizes and durations have in common.
func checkText(s string) error {
	switch s = strings.TrimSpace(s); {
	case s == "":
		return errors.New("the value is empty")
	case len(s) > valueCharsMax:
		return fmt.Errorf("the value is longer than %d characters", valueCharsMax)
	case s[0] == '-':
		return errors.New("the value is negative")
	case !strings.Contains(decimalChars, s[:1]):
		return errors.New("the value does not start with a digit")
	case strings.Contains(s, ","):
		return errors.New("the value has a comma (write 1.5 or 1500)")
	}
	return nil
}

// cutLeadingNumber splits s into its leading decimal number and the rest.
func cutLeadingNumber(s string) (number, rest string) {
	s = strings.TrimSpace(s)
	rest = strings.TrimLeft(s, decimalChars)
	return s[:len(s)-len(rest)], strings.TrimSpace(rest)
}

// multiplyDecimal multiplies a decimal number, such as "1.5", by factor and rounds down. isExact
// reports whether the product is an integer.
func multiplyDecimal(number string, factor int64) (product int64, isExact bool, err error) {
	r, ok := new(big.Rat).SetString(number)
	if !ok {
		return 0, false, fmt.Errorf("%q is not a number", number)
	}

	r.Mul(r, new(big.Rat).SetInt64(factor))
	whole := new(big.Int).Quo(r.Num(), r.Denom())
	if !whole.IsInt64() {
		return 0, false, errTooLarge
	}
	return whole.Int64(), r.IsInt(), nil
}

// Plural returns the form of a regular noun that follows the number n.
func Plural[N int | int64](n N, noun string) string {
	if n == 1 {
		return noun
	}
	return noun + "s"
}

// FormatCount formats a number with a regular noun: "1 byte" or "2 bytes".
func FormatCount[N int | int64](n N, noun string) string {
	return fmt.Sprintf("%d %s", n, Plural(n, noun))
}
