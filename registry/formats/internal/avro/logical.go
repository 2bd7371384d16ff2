package avro

import (
	"regexp"
	"time"

	"github.com/multiraftd/multiraftd/internal/position"
	"github.com/multiraftd/multiraftd/registry/formats/bounded"
)

const (
	day             = 24 * time.Hour
	localLayout     = "2006-01-02T15:04:05.999999999"
	timeOfDayLayout = "15:04:05.999999999"
	uuidBytes       = 16
)

var uuidPattern = regexp.MustCompile(`^[[:xdigit:]]{8}(-[[:xdigit:]]{4}){3}-[[:xdigit:]]{12}$`)

// timeType is a logical type that counts units since the Unix epoch or since midnight.
type timeType struct {
	kind    string
	unit    time.Duration
	layout  string
	example string
}

var timeTypes = map[string]*timeType{
	"date":                   {"int", day, time.DateOnly, "2026-01-31"},
	"time-millis":            {"int", time.Millisecond, timeOfDayLayout, "12:30:00.123"},
	"time-micros":            {"long", time.Microsecond, timeOfDayLayout, "12:30:00.123456"},
	"timestamp-millis":       {"long", time.Millisecond, time.RFC3339Nano, "2026-01-31T12:30:00.123Z"},
	"timestamp-micros":       {"long", time.Microsecond, time.RFC3339Nano, "2026-01-31T12:30:00.123456Z"},
	"timestamp-nanos":        {"long", time.Nanosecond, time.RFC3339Nano, "2026-01-31T12:30:00.123456789Z"},
	"local-timestamp-millis": {"long", time.Millisecond, localLayout, "2026-01-31T12:30:00.123"},
	"local-timestamp-micros": {"long", time.Microsecond, localLayout, "2026-01-31T12:30:00.123456"},
	"local-timestamp-nanos":  {"long", time.Nanosecond, localLayout, "2026-01-31T12:30:00.123456789"},
}

// timeType returns nil unless n is a date, a time of day or a timestamp.
func (n *node) timeType() *timeType {
	if t := timeTypes[n.logicalType]; t != nil && t.kind == n.kind {
		return t
	}

	return nil
}

func (n *node) isFixedUUID() bool { return n.logicalType == "uuid" && n.size == uuidBytes }

// isDecimal reports whether values of n can be shown as decimal numbers.
func (n *node) isDecimal() bool {
	return n.logicalType == "decimal" && (n.kind == "bytes" || n.kind == "fixed") &&
		n.size <= bounded.DecimalBytesMax && n.scale >= 0 && n.scale <= bounded.DecimalScaleMax
}

func (t *timeType) isTimeOfDay() bool { return t.layout == timeOfDayLayout }

// hasText reports whether a value is within a day, or has a year of four digits.
func (t *timeType) hasText(value int64, allowsLeadingZeros bool) bool {
	if t.isTimeOfDay() {
		return value >= 0 && value < int64(day/t.unit)
	}

	year := t.toTime(value).Year()
	return (year >= 1000 || year >= 0 && allowsLeadingZeros) && year <= 9999
}

func (t *timeType) toTime(value int64) time.Time {
	if t.unit == day {
		return time.Unix(value*int64(day/time.Second), 0).UTC()
	}

	perSecond := int64(time.Second / t.unit)
	return time.Unix(value/perSecond, value%perSecond*int64(t.unit)).UTC()
}

// parse fails for a time that the unit cannot represent exactly. isLoose is true if the text does not
// have the decoder's layout.
func (t *timeType) parse(text string) (value int64, isLoose, ok bool) {
	moment, err := time.Parse(t.layout, text)
	isLoose = err != nil
	switch {
	case isLoose && t.layout == time.RFC3339Nano:
		moment, err = position.ParseTime(text, nil)
	case isLoose && t.layout == localLayout:
		moment, err = position.ParseZonelessTime(text)
	}

	if err != nil || position.HasSubNanoseconds(text) {
		return 0, false, false
	}
	if t.isTimeOfDay() {
		moment = moment.AddDate(1970, 0, 0) // time.Parse assumes the year 0
	}

	if t.unit == day {
		value = moment.Unix() / int64(day/time.Second)
	} else {
		value = moment.Unix()*int64(time.Second/t.unit) + int64(moment.Nanosecond())/int64(t.unit)
	}

	return value, isLoose, t.toTime(value).Equal(moment)
}
