package position

import (
	"strings"
	"time"
)

// layoutsWithMonthName are the formats of JavaScript's Date, and of java.util.Date in UTC.
var layoutsWithMonthName = []string{
	"Mon Jan 2 2006 15:04:05 GMT-0700", "Mon, 2 Jan 2006 15:04:05 GMT",
	"Mon Jan 2 15:04:05 UTC 2006", "Mon Jan 2 15:04:05 GMT 2006",
}

// ParsePrintedTime is like ParseTime without a default time zone, but also accepts
// layoutsWithMonthName.
func ParsePrintedTime(s string) (time.Time, error) {
	withoutZoneName, _, _ := strings.Cut(s, " (") // JavaScript appends it in the user's language
	for _, layout := range layoutsWithMonthName {
		if t, err := time.Parse(layout, withoutZoneName); err == nil {
			return t, nil
		}
	}
	return ParseTime(s, nil)
}
