package source

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	loginHandlerKey  = "sasl.login.callback.handler.class"
	clientHandlerKey = "sasl.client.callback.handler.class"
)

// loginKey matches the properties that only OAUTHBEARER and AWS_MSK_IAM use.
var loginKey = regexp.MustCompile(`^(sasl\.(oauthbearer|login|client)\.[a-z0-9._]+|https\.ca\.(location|pem))$`)

// loginOptions holds the JAAS options and the properties of a login. Reading an option removes it,
// so that finish can reject the options that had no effect. Names are case-insensitive.
type loginOptions struct {
	unused      settings
	afterSecret []string // options that an error must not name; see parseJAAS
	err         error    // the first error
}

// loginOptions requires the JAAS entry, if there is one, to name the given login module.
func (s settings) loginOptions(wantModule string) (*loginOptions, error) {
	o := &loginOptions{unused: settings{}}
	if entry := s["sasl.jaas.config"]; entry != "" {
		module, options, afterSecret, err := parseJAAS(entry)
		if err != nil {
			return nil, err
		}
		if module != wantModule {
			return nil, fmt.Errorf("sasl.jaas.config does not match sasl.mechanism; use %sLoginModule", wantModule)
		}

		o.unused, o.afterSecret = options, afterSecret
	}

	for key, value := range s {
		if loginKey.MatchString(key) || key == "sasl.username" || key == "sasl.password" {
			o.unused[key] = strings.TrimSpace(value)
		}
	}
	return o, nil
}

func (o *loginOptions) failf(format string, args ...any) {
	o.err = cmp.Or(o.err, fmt.Errorf(format, args...))
}

// take returns the value of the synonym that is set, or "". Synonyms must not disagree.
func (o *loginOptions) take(synonyms ...string) string {
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(o.unused)), func(name string) bool {
		return !slices.ContainsFunc(synonyms, func(s string) bool { return strings.EqualFold(s, name) })
	})
	if len(names) == 0 {
		return ""
	}

	chosen, err := o.unused.pick(names...)
	o.err = cmp.Or(o.err, err)
	value := o.unused[chosen]
	for _, name := range names {
		delete(o.unused, name)
	}
	return value
}

// takePrefixed returns the options that start with one of the prefixes, without that prefix.
func (o *loginOptions) takePrefixed(prefixes ...string) settings {
	found := settings{}
	for _, prefix := range prefixes {
		for name, value := range o.unused {
			if len(name) > len(prefix) && strings.EqualFold(name[:len(prefix)], prefix) {
				found[name[len(prefix):]] = value
				delete(o.unused, name)
			}
		}
	}
	return found
}

// takeChoice returns "" or the choice that the option names. A choice with dots is a Java class,
// which may have a further prefix, because some platforms relocate their libraries.
func (o *loginOptions) takeChoice(name string, choices ...string) string {
	value := o.take(name)
	for _, choice := range choices {
		if strings.EqualFold(value, choice) || strings.Contains(choice, ".") && strings.HasSuffix(value, "."+choice) {
			return choice
		}
	}

	if value != "" {
		o.failf("%s has a value that is not supported; use %s", name, strings.Join(choices, " or "))
	}
	return ""
}

// takeDuration returns 0 if the option is not set.
func (o *loginOptions) takeDuration(name string, unit time.Duration) time.Duration {
	value := o.take(name)
	count, err := strconv.ParseInt(value, 10, 32)
	if value != "" && (err != nil || count <= 0) {
		o.failf("%s is invalid; write a positive whole number", name)
	}
	return time.Duration(count) * unit
}

// finish returns the first error, or else an error for the first option that was not read.
func (o *loginOptions) finish() error {
	for _, name := range slices.Sorted(maps.Keys(o.unused)) {
		switch {
		case o.unused[name] == "":
		case slices.Contains(o.afterSecret, name):
			o.failf("sasl.jaas.config has an option that is not supported after an unquoted secret; " +
				"put the secret in double quotes")
		default:
			o.failf("%s is not supported with this kind of login; correct its spelling or remove it", name)
		}
	}
	return o.err
}
