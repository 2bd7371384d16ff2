package source

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
)

const fileBytesMax = 1 << 20

var (
	brokerAddress  = regexp.MustCompile(`^(?:\w+://)?((?:[\w.-]+|\[[\w:.%]+\])(?::\d{1,5})?)/?$`)
	placeholder    = regexp.MustCompile(`\$\{\w+:[^}]*\}`)
	securityKey    = regexp.MustCompile(`^(enable[._])?(ssl|sasl|security)[._][a-z0-9._]*`)
	credentialKey  = regexp.MustCompile(`^sasl\.(jaas\.config|username|password)$`)
	certificateKey = regexp.MustCompile(`^ssl\.((ca|certificate|key)\.(location|pem)|` +
		`truststore\.(location|certificates)|keystore\.(location|key|certificate\.chain))$`)
	optionKey = regexp.MustCompile(`^(security\.protocol|sasl\.mechanisms?|enable\.ssl\.certificate\.verification|` +
		`ssl\.((trust|key)store\.(type|password)|key\.password|endpoint\.identification\.algorithm|` +
		`protocol|enabled\.protocols))$`)
	// leftoverKey matches the settings of brokers, of the JVM and of other SASL mechanisms.
	// Ignoring them changes neither the client's identity nor the servers that it trusts.
	leftoverKey = regexp.MustCompile(`^(sasl\.(kerberos\..*|login\.(refresh|retry|connect|read)\..*|` +
		`enabled\.mechanisms|mechanism\.inter\.broker\.protocol)|security\.inter\.broker\.protocol|` +
		`ssl\.((key|trust)manager\.algorithm|secure\.random\.implementation|provider|client\.auth))$`)
	storeType = regexp.MustCompile(`^(?i:PEM|JKS|PKCS12)$`)
)

// settings holds the properties of a file. Errors name keys and never quote values, because a
// stray backslash can join a password to any value.
type settings map[string]string

// Load reads a Kafka client properties file with the keys of the Java client or of librdkafka.
// Relative paths in the file start at the working directory, as they do for those clients.
func Load(path string) (*Config, error) {
	data, err := readFile(path)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}

	config, err := parseConfig(data)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}

	return config, nil
}

// readFile omits the path from its errors, because the path can be the value of a setting.
func readFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, cmp.Or(errors.Unwrap(err), err)
	}
	defer file.Close()

	data, err := io.ReadAll(io.LimitReader(file, fileBytesMax+1))
	if len(data) > fileBytesMax {
		return nil, errors.New("the file is larger than 1 MiB; check the path")
	}

	return data, cmp.Or(errors.Unwrap(err), err)
}

func parseConfig(data []byte) (*Config, error) {
	s, err := parseProperties(data)
	if err != nil {
		return nil, err
	}

	protocol := strings.ToUpper(cmp.Or(s["security.protocol"], "PLAINTEXT"))
	if !slices.Contains([]string{"PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"}, protocol) {
		return nil, errors.New("security.protocol is invalid; use PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL")
	}

	useSASL := strings.HasPrefix(protocol, "SASL")
	useTLS := strings.HasSuffix(protocol, "SSL")
	mechanism, err := s.mechanism()
	if err != nil && useSASL {
		return nil, err
	}

	err = s.validate(mechanism, useSASL, useTLS)
	if err != nil {
		return nil, err
	}

	config := &Config{clientID: s["client.id"]}
	config.Brokers, err = s.brokers(useTLS)
	if err == nil && useSASL {
		config.newSASL, err = s.loadSASL(mechanism, config.dial)
	}
	if err == nil && useTLS {
		config.newTLS, err = s.loadTLS()
	}

	return config, err
}

// validate rejects the security settings that would otherwise have no effect.
func (s settings) validate(mechanism string, useSASL, useTLS bool) error {
	hasLoginOptions := useSASL && (mechanism == oauthMechanism || mechanism == iamMechanism)

	for _, key := range slices.Sorted(maps.Keys(s)) {
		name := securityKey.FindString(key)
		isCredential := credentialKey.MatchString(key)
		isCertificate := certificateKey.MatchString(key)

		switch value := s[key]; {
		case value == "":
		case key == "config.providers", name != "" && key != "sasl.password" && placeholder.MatchString(value):
			return fmt.Errorf("%s: config providers are not supported; write the values in the file", cmp.Or(name, key))
		case key == "client.id" && strings.Contains(value, "password"):
			return errors.New("client.id appears to include a password; remove the backslash at the end of its line")
		case isCredential && !useSASL:
			return fmt.Errorf("%s is unused; remove it or set security.protocol to SASL_SSL or SASL_PLAINTEXT", key)
		case isCertificate && !useTLS:
			return fmt.Errorf("%s is unused; remove it or set security.protocol to SSL or SASL_SSL", key)
		case strings.HasSuffix(name, "store.type") && !storeType.MatchString(value):
			return fmt.Errorf("%s is not supported; use JKS, PKCS12 or PEM", name)
		case name == "", isCredential, isCertificate, optionKey.MatchString(key), leftoverKey.MatchString(key):
		case loginKey.MatchString(key) && hasLoginOptions: // loginOptions.finish checks the key
		case loginKey.MatchString(key):
			return fmt.Errorf("%s is unused; remove it, or set security.protocol to SASL_SSL and sasl.mechanism "+
				"to OAUTHBEARER or AWS_MSK_IAM", key)
		case strings.HasPrefix(key, "sasl."):
			return fmt.Errorf("%s is not supported; remove it and %s", name, mechanismAdvice)
		default:
			return fmt.Errorf("%s is not supported; correct its spelling or remove it", name)
		}
	}

	return nil
}

// pick returns the synonym that is set, or else the first. Synonyms must not disagree.
func (s settings) pick(keys ...string) (string, error) {
	chosen := keys[0]
	for _, key := range keys[1:] {
		if s[key] == "" {
			continue
		}
		if s[chosen] != "" && s[chosen] != s[key] {
			return "", fmt.Errorf("%s conflicts with %s; remove one of them", chosen, key)
		}

		chosen = key
	}

	return chosen, nil
}

func (s settings) brokers(useTLS bool) ([]string, error) {
	key, err := s.pick("bootstrap.servers", "metadata.broker.list")
	if err != nil {
		return nil, err
	}

	var brokers []string
	for i, entry := range strings.Fields(strings.ReplaceAll(trimQuotes(s[key]), ",", " ")) {
		match := brokerAddress.FindStringSubmatch(entry)
		if match == nil {
			return nil, fmt.Errorf("%s: address %d is invalid; write host:port, separated by commas", key, i+1)
		}
		if !useTLS && strings.Contains(strings.ToUpper(entry), "SSL://") {
			return nil, fmt.Errorf("%s names a TLS listener; set security.protocol to SSL or SASL_SSL", key)
		}

		brokers = append(brokers, match[1])
	}

	if len(brokers) == 0 {
		return nil, errors.New("bootstrap.servers is missing; set it to the host:port of a broker")
	}

	return brokers, nil
}

func trimQuotes(value string) string {
	if len(value) >= 2 && (value[0] == '"' || value[0] == '\'') && value[len(value)-1] == value[0] {
		return value[1 : len(value)-1]
	}

	return value
}
