package source

import (
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"golang.org/x/text/encoding/unicode"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

const blanks = " \t\f"

var (
	lineBreak   = regexp.MustCompile(`\r\n|\r|\n`)
	keyAndValue = regexp.MustCompile(`^((?:\\.|[^\\\s:=])*)\s*[:=]?\s*(.*)`)
	javaEscape  = regexp.MustCompile(`(?:\\u[[:xdigit:]]{4})+|\\.`)

	// Only librdkafka has these keys, and its files have neither escapes nor continued lines.
	literalKey = regexp.MustCompile(`^(sasl\.(username|password|oauthbearer\.client\.secret)|` +
		`(ssl\.(ca|certificate|key)|https\.ca)\.location)[\s:=]`)
)

// parseProperties reads the format of java.util.Properties. The magiconair/properties module is no
// substitute: it ends a continued line at CR LF and does not join escaped surrogate pairs.
func parseProperties(data []byte) (settings, error) {
	data, err := usertext.DecodeStrict(data)
	if err != nil {
		return nil, err
	}

	result := settings{}
	lines := lineBreak.Split(string(data), -1)
	for i := 0; i < len(lines); i++ {
		line := strings.TrimLeft(lines[i], blanks)
		if line == "" || line[0] == '#' || line[0] == '!' {
			continue
		}

		if literalKey.MatchString(line) {
			parts := keyAndValue.FindStringSubmatch(line)
			result[parts[1]] = parts[2]
			continue
		}

		var joined strings.Builder
		for ; i < len(lines); i++ {
			part, continues := cutContinuation(strings.TrimLeft(lines[i], blanks))
			joined.WriteString(part)
			if !continues {
				break
			}
		}

		parts := keyAndValue.FindStringSubmatch(joined.String())
		key, keyErr := unescape(parts[1])
		value, valueErr := unescape(parts[2])
		if keyErr != nil || valueErr != nil {
			return nil, fmt.Errorf(`line %d: \u needs four hexadecimal digits; write a backslash as \\`, i+1)
		}

		result[strings.ToLower(strings.TrimSpace(key))] = strings.TrimSpace(value)
	}

	return result, nil
}

// cutContinuation removes a final unescaped backslash. Unlike Java, it allows spaces after the
// backslash: Kafka trims values, so an escaped space at the end is never intended.
func cutContinuation(line string) (string, bool) {
	trimmed := strings.TrimRight(line, blanks)
	if (len(trimmed)-len(strings.TrimRight(trimmed, `\`)))%2 == 0 {
		return line, false
	}

	return trimmed[:len(trimmed)-1], true
}

func unescape(escaped string) (result string, err error) {
	result = javaEscape.ReplaceAllStringFunc(escaped, func(escape string) string {
		if i := strings.IndexByte("tnrf", escape[1]); i >= 0 {
			return "\t\n\r\f"[i : i+1]
		}
		if escape[1] != 'u' {
			return escape[1:]
		}

		units, hexErr := hex.DecodeString(strings.ReplaceAll(escape, `\u`, ""))
		decoded, textErr := unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM).NewDecoder().Bytes(units)
		if hexErr != nil || textErr != nil || len(units) == 0 {
			err = errors.New("malformed Unicode escape")
		}

		return string(decoded)
	})

	return result, err
}
