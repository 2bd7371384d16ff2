package source

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
)

var (
	jaasModule = regexp.MustCompile(`^\s*[\w.]*(Plain|Scram|OAuthBearer|IAM)LoginModule\s+` +
		`(?i:required|requisite|sufficient|optional)`)
	jaasOption = regexp.MustCompile(`^\s*([\w.-]+)\s*=\s*("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[^\s;"'“”‘’]+)`)
	jaasEscape = regexp.MustCompile(`\\([0-3][0-7]{2}|[0-7]{1,2}|.)`)
)

// parseJAAS returns the options of a JAAS entry, and the name of its module without "LoginModule".
func parseJAAS(entry string) (module string, options settings, err error) {
	entry = trimQuotes(entry)
	malformed := errors.New("sasl.jaas.config is malformed or not supported; write PlainLoginModule, " +
		`ScramLoginModule, OAuthBearerLoginModule or IAMLoginModule, followed by: required option="value" ...;`)
	header := jaasModule.FindStringSubmatch(entry)
	if header == nil {
		return "", nil, malformed
	}

	options = settings{}
	rest := entry[len(header[0]):]
	for match := jaasOption.FindStringSubmatch(rest); match != nil; match = jaasOption.FindStringSubmatch(rest) {
		value := trimQuotes(match[2])
		if value != match[2] {
			value = jaasEscape.ReplaceAllStringFunc(value, unescapeJAAS)
		}

		options[match[1]] = value
		rest = rest[len(match[0]):]
	}

	if strings.Trim(rest, blanks+";\r\n") != "" {
		return "", nil, malformed
	}
	return header[1], options, nil
}

// unescapeJAAS decodes one escape of java.io.StreamTokenizer, which Kafka uses for JAAS entries.
func unescapeJAAS(escape string) string {
	if code, err := strconv.ParseUint(escape[1:], 8, 8); err == nil {
		return string(rune(code))
	}
	if i := strings.IndexByte("abfnrtv", escape[1]); i >= 0 {
		return "\a\b\f\n\r\t\v"[i : i+1]
	}

	return escape[1:]
}
