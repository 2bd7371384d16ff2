package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/multiraftd/multiraftd/internal/namecheck"
	"github.com/multiraftd/multiraftd/internal/quote"
)

// likelyMistakes describes each setting whose value is probably not the one that was meant, such as
// a rack in typographic quotes. "config check" fails for these. "start" only logs them, because a
// node that already runs with such a value must be able to restart.
//
// The descriptions omit the value, which can be a URL with a secret.
func (e mergedSettings) likelyMistakes() (mistakes []string) {
	for _, s := range allSettings {
		text := e.Text(s.name)
		if s.isPath {
			if _, err := os.Lstat(text); err == nil {
				continue // the file exists, so its name is right
			}
		}

		values := []string{text}
		if s.isList {
			values = e.commaSeparatedValues(s.name)
		}

		for _, value := range values {
			if mistake := describeMistake(value); mistake != "" {
				mistakes = append(mistakes, fmt.Sprintf("%s: the value %s", e.flagNameWithSource(s.name), mistake))
				break
			}
		}
	}
	return mistakes
}

// describeMistake extends namecheck.Mistake with the mistakes that are typical of environment files.
func describeMistake(value string) string {
	mistake := namecheck.Mistake(value)
	switch {
	case mistake != "":
		return mistake
	case value != strings.TrimSpace(value):
		return "starts or ends with white space"
	case value != quote.Printable(value):
		return "contains an unprintable character"
	case len(value) > 1 && strings.ContainsAny(value[:1], `"'`) && value[0] == value[len(value)-1]:
		return "includes the quotation marks around it"
	}
	return ""
}
