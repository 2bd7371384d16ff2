package source

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const mechanismAdvice = "use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or a client certificate " +
	"(Kerberos, OAUTHBEARER and AWS_MSK_IAM are not supported)"

var (
	jaasModule = regexp.MustCompile(`^\s*[\w.]*(Plain|Scram)LoginModule\s+(?i:required|requisite|sufficient|optional)`)
	jaasOption = regexp.MustCompile(`^\s*(?i:(username|password|tokenauth|serviceName))\s*=\s*` +
		`("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|[^\s;"'“”‘’]+)`)
	jaasEscape = regexp.MustCompile(`\\([0-3][0-7]{2}|[0-7]{1,2}|.)`)
)

func (s settings) loadSASL() (func() sasl.Mechanism, error) {
	key, err := s.pick("sasl.mechanism", "sasl.mechanisms")
	if err != nil {
		return nil, err
	}

	auth, err := s.credentials()
	switch strings.ToUpper(s[key]) {
	case "PLAIN":
		return plain.Auth{User: auth.User, Pass: auth.Pass}.AsMechanism, err
	case "SCRAM-SHA-256":
		return auth.AsSha256Mechanism, err
	case "SCRAM-SHA-512":
		return auth.AsSha512Mechanism, err
	default:
		return nil, fmt.Errorf("%s is missing or not supported; %s", key, mechanismAdvice)
	}
}

func (s settings) credentials() (scram.Auth, error) {
	auth := scram.Auth{User: strings.TrimSpace(s["sasl.username"]), Pass: s["sasl.password"]}
	if auth.Pass != strings.TrimSpace(auth.Pass) {
		return auth, errors.New("sasl.password ends with white space; remove the space, " +
			"or quote the password in sasl.jaas.config")
	}

	if s["sasl.jaas.config"] != "" {
		jaas, err := parseJAAS(s["sasl.jaas.config"])
		if err != nil {
			return auth, err
		}
		if auth.User != "" && auth.User != jaas.User || auth.Pass != "" && auth.Pass != jaas.Pass {
			return auth, errors.New("sasl.jaas.config conflicts with sasl.username or sasl.password; keep one form")
		}

		auth = jaas
	}

	if auth.User == "" || auth.Pass == "" {
		return auth, errors.New("SASL user name or password is missing; set sasl.username and sasl.password, " +
			"or sasl.jaas.config with a backslash at the end of each continued line")
	}

	return auth, nil
}

func parseJAAS(entry string) (scram.Auth, error) {
	entry = trimQuotes(entry)
	module := jaasModule.FindString(entry)
	rest := entry[len(module):]

	options := map[string]string{}
	for match := jaasOption.FindStringSubmatch(rest); match != nil; match = jaasOption.FindStringSubmatch(rest) {
		value := trimQuotes(match[2])
		if value != match[2] {
			value = jaasEscape.ReplaceAllStringFunc(value, unescapeJAAS)
		}

		options[strings.ToLower(match[1])] = value
		rest = rest[len(match[0]):]
	}

	if module == "" || strings.Trim(rest, blanks+";\r\n") != "" {
		return scram.Auth{}, errors.New("sasl.jaas.config is malformed or not supported; write PlainLoginModule " +
			`or ScramLoginModule, followed by: required username="..." password="...";`)
	}

	isToken := strings.EqualFold(options["tokenauth"], "true")

	return scram.Auth{User: options["username"], Pass: options["password"], IsToken: isToken}, nil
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
