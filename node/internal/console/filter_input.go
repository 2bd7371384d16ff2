package console

import (
	"regexp"
	"strings"

	"github.com/multiraftd/multiraftd/internal/recordfilter"
)

// invalidFilter is a filter's text, split around the character at which its error begins.
type invalidFilter struct{ Message, Before, Marked, After string }

func markInvalidFilter(filter string, err *recordfilter.SyntaxError) *invalidFilter {
	text := []rune(filter)
	at := err.Position - 1
	if at >= len(text) {
		return &invalidFilter{Message: err.Error(), Before: filter, Marked: " "}
	}
	return &invalidFilter{err.Error(), string(text[:at]), string(text[at]), string(text[at+1:])}
}

var (
	jsonFieldPattern  = regexp.MustCompile(`^\{?\s*"([^"\\]+)"\s*:\s*("[^"\\]*"|-?[\d.]+|true|false|null)\s*[,}]?$`)
	identifierPattern = regexp.MustCompile(`^[A-Za-z_]\w*$`)
	filterPattern     = regexp.MustCompile(`^\.(key|value|headers)\b.*[=<>|]`)
)

// suggestFilter returns the filter that a search text such as "status":"PAID" seems to mean, or "".
func suggestFilter(searchText string) (filter string) {
	searchText = strings.TrimSpace(searchText)
	switch field := jsonFieldPattern.FindStringSubmatch(searchText); {
	case filterPattern.MatchString(searchText):
		filter = searchText
	case field == nil:
		return ""
	case identifierPattern.MatchString(field[1]):
		filter = ".value." + field[1] + " == " + field[2]
	default:
		filter = `.value["` + field[1] + `"] == ` + field[2]
	}

	if _, err := recordfilter.Parse(filter); err != nil {
		return "" // the text only resembles a condition
	}
	return filter
}
