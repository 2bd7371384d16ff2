package bounded

import (
	"encoding/base64"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
)

// A larger decimal is shown as bytes, because the conversion takes more than linear time.
const (
	DecimalBytesMax = 128
	DecimalScaleMax = 400
)

const (
	// These limits of a number in a record's JSON cover every decimal that is shown as a number.
	recordNumberBytesMax = 1000
	recordExponentMax    = 1000

	// The quiet NaN that Java and Python write. math.NaN has another payload.
	quietNaNBits = 0x7ff8 << 48
)

// Decimal is the number Unscaled divided by ten to the power of Scale.
type Decimal struct {
	Unscaled *big.Int
	Scale    int
}

// DecimalOf reads an unscaled value in big-endian two's complement.
func DecimalOf(data []byte, scale int) Decimal {
	unscaled := new(big.Int).SetBytes(data)
	if len(data) > 0 && data[0] >= 0x80 {
		unscaled.Sub(unscaled, new(big.Int).Lsh(big.NewInt(1), uint(8*len(data))))
	}

	return Decimal{unscaled, scale}
}

// Bytes returns the unscaled value in big-endian two's complement, padded to at least size bytes.
func (d Decimal) Bytes(size int) []byte {
	magnitude := d.Unscaled
	if magnitude.Sign() < 0 {
		magnitude = new(big.Int).Not(magnitude)
	}

	data := magnitude.FillBytes(make([]byte, max(size, magnitude.BitLen()/8+1)))
	if d.Unscaled.Sign() < 0 {
		for i := range data {
			data[i] = ^data[i]
		}
	}

	return data
}

// Precision returns the number of digits of the unscaled value.
func (d Decimal) Precision() int { return len(strings.TrimPrefix(d.Unscaled.String(), "-")) }

// Rescale returns the same number with another scale. It fails if that would drop a digit.
func (d Decimal) Rescale(scale int) (Decimal, bool) {
	shift := int64(scale - d.Scale)
	factor := new(big.Int).Exp(big.NewInt(10), big.NewInt(max(shift, -shift)), nil)
	if shift >= 0 {
		return Decimal{factor.Mul(d.Unscaled, factor), scale}, true
	}

	quotient, remainder := new(big.Int).QuoRem(d.Unscaled, factor, new(big.Int))
	return Decimal{quotient, scale}, remainder.Sign() == 0
}

// String returns a JSON number that shows the scale.
func (d Decimal) String() string {
	text := d.Unscaled.String()
	if d.Scale < 0 {
		return text + "e" + strconv.Itoa(-d.Scale)
	}
	if digits, ok := strings.CutPrefix(text, "-"); ok {
		return "-" + InsertPoint(digits, d.Scale)
	}

	return InsertPoint(text, d.Scale)
}

func splitExponent(number string) (mantissa string, exponent int, err error) {
	i := strings.IndexAny(number, "eE")
	if i < 0 {
		return number, 0, nil
	}

	exponent, err = strconv.Atoi(number[i+1:])
	return number[:i], exponent, err
}

func checkNumberSize(number string) error {
	_, exponent, err := splitExponent(number)
	if err != nil || exponent > recordExponentMax || exponent < -recordExponentMax ||
		len(number) > recordNumberBytesMax {
		return Misfitf("the number %.40s exceeds the limit of %d characters or the exponent limit of %d",
			number, recordNumberBytesMax, recordExponentMax)
	}

	return nil
}

// Decimal returns a number with the scale of its spelling, so 1.50 has the scale 2.
func (v *Value) Decimal() (Decimal, bool) {
	if !v.IsNumber() {
		return Decimal{}, false
	}

	mantissa, exponent, err := splitExponent(v.Raw)
	whole, fraction, _ := strings.Cut(mantissa, ".")
	unscaled, ok := new(big.Int).SetString(whole+fraction, 10)
	return Decimal{unscaled, len(fraction) - exponent}, ok && err == nil
}

// integerText returns the digits of a whole number in any spelling, such as 1e3, or else "".
func (v *Value) integerText() string {
	if v.IsNumber() && !strings.ContainsAny(v.Raw, ".eE") {
		return v.Raw
	}

	number, ok := v.Decimal()
	if ok {
		number, ok = number.Rescale(0)
	}
	if !ok {
		return ""
	}

	return number.String()
}

// Int returns a signed integer of 32 or 64 bits.
func (v *Value) Int(bits int) (int64, error) {
	value, err := strconv.ParseInt(v.integerText(), 10, bits)
	if err != nil {
		return 0, v.Want(fmt.Sprintf("a %d-bit integer", bits))
	}

	return value, nil
}

// Uint returns an unsigned integer of 32 or 64 bits.
func (v *Value) Uint(bits int) (uint64, error) {
	value, err := strconv.ParseUint(v.integerText(), 10, bits)
	if err != nil {
		return 0, v.Want(fmt.Sprintf("an unsigned %d-bit integer", bits))
	}

	return value, nil
}

// Float is the inverse of Output.Float. It rounds a number, but not to infinity.
func (v *Value) Float(bits int) (float64, error) {
	switch v.Text() {
	case "NaN":
		return math.Float64frombits(quietNaNBits), nil
	case "Infinity":
		return math.Inf(1), nil
	case "-Infinity":
		return math.Inf(-1), nil
	}

	value, err := strconv.ParseFloat(v.Raw, bits)
	if err != nil {
		return 0, v.Want(fmt.Sprintf("a %d-bit floating-point number", bits))
	}

	return value, nil
}

// Bytes is the inverse of Output.Bytes.
func (v *Value) Bytes() ([]byte, error) {
	text := v.Text()
	data, err := base64.StdEncoding.Strict().DecodeString(text)
	if err != nil || !v.IsString() || strings.ContainsAny(text, "\r\n") {
		return nil, v.Want("bytes as a string in base64")
	}

	return data, nil
}
