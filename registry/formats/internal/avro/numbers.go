package avro

import (
	"encoding/json"
	"strconv"
	"strings"
)

// wholeFloat is a whole number that is spelled with a point or an exponent, such as 16.0.
//
// Where Avro expects an integer, the Java library rejects or ignores such a number, so its normal
// form must differ from 16. Elsewhere the two must be equal, because JavaScript clients send 16.0
// as 16.
type wholeFloat struct {
	digits            json.Number
	isIntegerExpected bool
}

// MarshalJSON returns the normal form.
func (f *wholeFloat) MarshalJSON() ([]byte, error) {
	if f.isIntegerExpected {
		return []byte(f.digits + ".0"), nil
	}

	return []byte(f.digits), nil
}

func convertNumber(spelling, normal json.Number) any {
	if strings.ContainsAny(string(spelling), ".eE") && !strings.ContainsAny(string(normal), ".e") {
		return &wholeFloat{digits: normal}
	}

	return normal
}

// expectInteger returns the value of an integer. It rejects a wholeFloat, and marks it to keep its
// point in the normal form.
func expectInteger(value any, bits int) (int64, bool) {
	if f, ok := value.(*wholeFloat); ok {
		f.isIntegerExpected = true
		return 0, false
	}

	number, _ := value.(json.Number)
	integer, err := strconv.ParseInt(string(number), 10, bits)
	return integer, err == nil
}

func isNumber(value any) bool {
	switch value.(type) {
	case json.Number, *wholeFloat:
		return true
	}

	return false
}
