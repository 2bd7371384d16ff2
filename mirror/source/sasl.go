package source

import (
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

const (
	oauthMechanism = "OAUTHBEARER"
	iamMechanism   = "AWS_MSK_IAM"

	mechanismAdvice = "use PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER, AWS_MSK_IAM or a client certificate " +
		"(Kerberos is not supported)"
)

// mechanism returns the name of the SASL mechanism in upper case.
func (s settings) mechanism() (string, error) {
	key, err := s.pick("sasl.mechanism", "sasl.mechanisms")
	return strings.ToUpper(s[key]), err
}

// loadSASL sends no request. dial opens the connections to a token endpoint.
func (s settings) loadSASL(mechanism string, dial dialFunc) (func() sasl.Mechanism, error) {
	switch mechanism {
	case "PLAIN":
		auth, err := s.credentials()
		return plain.Auth{User: auth.User, Pass: auth.Pass}.AsMechanism, err
	case "SCRAM-SHA-256":
		auth, err := s.credentials()
		return auth.AsSha256Mechanism, err
	case "SCRAM-SHA-512":
		auth, err := s.credentials()
		return auth.AsSha512Mechanism, err
	case oauthMechanism:
		return s.loadOAuth(dial)
	case iamMechanism:
		return s.loadIAM()
	default:
		return nil, fmt.Errorf("sasl.mechanism is missing or not supported; %s", mechanismAdvice)
	}
}

func (s settings) credentials() (scram.Auth, error) {
	auth := scram.Auth{User: strings.TrimSpace(s["sasl.username"]), Pass: s["sasl.password"]}
	if auth.Pass != strings.TrimSpace(auth.Pass) {
		return auth, errors.New("sasl.password ends with white space; remove the space, " +
			"or quote the password in sasl.jaas.config")
	}

	if s["sasl.jaas.config"] != "" {
		jaas, err := parsePasswordJAAS(s["sasl.jaas.config"])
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

func parsePasswordJAAS(entry string) (scram.Auth, error) {
	module, values, _, err := parseJAAS(entry)
	if err != nil {
		return scram.Auth{}, err
	}

	o := loginOptions{unused: values}
	auth := scram.Auth{
		User:    o.take("username"),
		Pass:    o.take("password"),
		IsToken: strings.EqualFold(o.take("tokenauth"), "true"),
	}
	o.take("serviceName") // only Kerberos uses it

	// The error omits the name of an unknown option, which can be the rest of an unquoted password.
	if o.finish() != nil || module != "Plain" && module != "Scram" {
		return scram.Auth{}, errors.New("sasl.jaas.config does not match sasl.mechanism; write PlainLoginModule " +
			`or ScramLoginModule, followed by: required username="..." password="...";`)
	}
	return auth, nil
}
