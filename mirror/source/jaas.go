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
	// jaasSecret matches the names of the options whose values are secret.
	jaasSecret = regexp.MustCompile(`(?i)secret|password|token$`)
	jaasEscape = regexp.MustCompile(`\\([0-3][0-7]{2}|[0-7]{1,2}|.)`)
)

// parseJAAS returns the options of a JAAS entry, and the name of its module without "LoginModule".
// afterSecret lists the options that follow an unquoted secret, and so may be a part of that secret.
func parseJAAS(entry string) (module string, options settings, afterSecret []string, err error) {
	entry = trimQuotes(entry)
	malformed := errors.New("sasl.jaas.config is malformed or not supported; write PlainLoginModule, " +
		`ScramLoginModule, OAuthBearerLoginModule or IAMLoginModule, followed by: required option="value" ...;`)
	header := jaasModule.FindStringSubmatch(entry)
	if header == nil {
		return "", nil, nil, malformed
	}

	options = settings{}
	rest := entry[len(header[0]):]
	isAfterSecret := false
	for match := jaasOption.FindStringSubmatch(rest); match != nil; match = jaasOption.FindStringSubmatch(rest) {
		if isAfterSecret {
			afterSecret = append(afterSecret, match[1])
		}

		value := trimQuotes(match[2])
		if value != match[2] {
			value = jaasEscape.ReplaceAllStringFunc(value, unescapeJAAS)
		} else if jaasSecret.MatchString(match[1]) {
			isAfterSecret = true
		}

		options[match[1]] = value
		rest = rest[len(match[0]):]
	}

	if strings.Trim(rest, blanks+";\r\n") != "" {
		return "", nil, nil, malformed
	}
	return header[1], options, afterSecret, nil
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
