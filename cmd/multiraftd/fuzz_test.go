package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/node"
)

// minimalConfig is a valid configuration file with only the required settings.
const minimalConfig = `data-dir: /tmp/d
node-id: 1
client-addr: 127.0.0.1:7071
peer-addr: 127.0.0.1:7081
bootstrap: 1=127.0.0.1:7081,2=127.0.0.1:7082,3=127.0.0.1:7083
`

// configSources holds the configuration inputs of one "multiraftd start": a file, environment
// variables and flags.
type configSources struct {
	file []byte
	env  map[string]string
	args []string
}

// load loads the configuration as "multiraftd start" does, without starting the node.
func (s configSources) load(t *testing.T) (node.Config, error) {
	name := filepath.Join(t.TempDir(), "config.yaml")
	must(t, os.WriteFile(name, s.file, 0o600))
	for key, value := range s.env {
		must(t, os.Setenv(key, value))
	}
	defer func() {
		for key := range s.env {
			must(t, os.Unsetenv(key))
		}
	}()

	flags := pflag.NewFlagSet("start", pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.Usage = func() {}
	defineStartFlags(flags)

	if err := flags.Parse(append([]string{"--config", name}, s.args...)); err != nil {
		if errors.Is(err, pflag.ErrHelp) {
			return node.Config{}, err
		}

		// Turn a flag parsing error into a usage error, as the multiraftd command does.
		return node.Config{}, &node.UsageError{Faults: []string{err.Error()}}
	}

	cfg, logger, err := loadConfig(flags, io.Discard)
	var usage *node.UsageError
	switch {
	case err == nil && logger == nil:
		t.Error("loadConfig() succeeded with a nil logger, want a logger")
	case err == nil:
		if err := cfg.Validate(); err != nil {
			t.Errorf("Validate() of a config that loadConfig accepted = %v, want nil", err)
		}
	case !errors.As(err, &usage) || len(usage.Faults) == 0 || strings.TrimSpace(err.Error()) == "":
		t.Errorf("loadConfig() = %v, want nil or a nonempty UsageError", err)
	}

	// Clear the fields that differ even for equal settings, so that callers can compare the
	// results.
	cfg.Logger = nil
	cfg.StartSettings = ""
	return cfg, err
}

// isValidEnvText reports whether text can be the name or value of an environment variable.
func isValidEnvText(text string) bool { return !strings.ContainsRune(text, 0) }

// helpFlagPattern matches --help, and -h alone or in a group of short flags.
var helpFlagPattern = regexp.MustCompile(`^(--help(=|$)|-[^-]*h)`)

// FuzzConfig checks that no file, variable or flag makes loading panic. Loading must return a valid
// configuration or a usage error, unless a flag requests help.
func FuzzConfig(f *testing.F) {
	f.Add([]byte(minimalConfig), "RACK", "b", "--rack=c\n--log-level\ndebug")
	f.Add([]byte(minimalConfig+"insecure: true\nelection-timeout: 2s\nrecord-bytes-max: 1MiB\n"),
		"INSECURE", "maybe", "")
	f.Add([]byte("rack: [a, b]\nnode-id: {}\ndata-dir: null\nlog-level: 2024-01-01\n"), "NOT_A_SETTING", "",
		"--no-such-flag")
	f.Add([]byte("a: &a [x, x]\nb: &b [*a, *a]\nc: [*b, *b]\n1: 2\n? [k]\n: v\n"), "", "", "-h")
	f.Add([]byte("\xff\x00"), "CONFIG", "x", "--\nleft\nover")
	f.Fuzz(func(t *testing.T, file []byte, name, value, args string) {
		s := configSources{file: file, env: map[string]string{}}
		if key := envPrefix + name; isValidEnvText(key) && isValidEnvText(value) && !strings.Contains(key, "=") {
			s.env[key] = value
		}
		if args != "" {
			s.args = strings.Split(args, "\n")
		}

		for _, a := range s.args {
			if strings.HasPrefix(a, "--config") { // do not read files that the test did not create
				return
			}
		}

		_, err := s.load(t)
		showsHelp := errors.Is(err, pflag.ErrHelp)
		if showsHelp && !slices.ContainsFunc(s.args, helpFlagPattern.MatchString) {
			t.Errorf("load(%q) = %v, want pflag.ErrHelp only for a help flag", s.args, err)
		}
		if !showsHelp && (args == "-h" || args == "--help") {
			t.Errorf("load(%q) = %v, want pflag.ErrHelp", s.args, err)
		}
	})
}

// yamlUnquotedPattern matches values that need no quotes in YAML. yamlNullPattern matches values
// that YAML reads as null.
var (
	yamlUnquotedPattern = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9./_:-]*[A-Za-z0-9./_-])?$`)
	yamlNullPattern     = regexp.MustCompile(`^(null|Null|NULL)$`)
)

// FuzzSettingSources checks that a value means the same in the file (quoted or not), in the
// environment and as a flag. It also checks that flags override the environment, which overrides
// the file.
func FuzzSettingSources(f *testing.F) {
	all := pflag.NewFlagSet("start", pflag.ContinueOnError)
	defineStartFlags(all)
	var keys []string
	all.VisitAll(func(f *pflag.Flag) {
		if f.Name != "config" {
			keys = append(keys, f.Name)
		}
	})

	for i, value := range []string{
		"", "1", "010", "0x1", "1.10", "1e3", "1_000", "true", "T", "yes", "2s", "1h1ns", "1MiB", "debug", "json",
		"127.0.0.1:1", "[::1]:0", "2024-01-01",
		"null", "~", "1=127.0.0.1:7081", "a\tb", " x ", "\x7f", "ü", "12:30:45", ".5", "#",
	} {
		f.Add(uint8(i), value)
		f.Add(uint8(slices.Index(keys, "rack")), value)
		f.Add(uint8(slices.Index(keys, "node-id")), value)
	}

	f.Fuzz(func(t *testing.T, pick uint8, value string) {
		if key := keys[int(pick)%len(keys)]; isValidEnvText(value) && utf8.ValidString(value) {
			checkConfigSourcesAgree(t, key, value)
		}
	})
}

func checkConfigSourcesAgree(t *testing.T, key, value string) {
	rest := minimalConfig
	if at := strings.Index(minimalConfig, key+":"); at >= 0 {
		rest = minimalConfig[:at] + minimalConfig[at+strings.Index(minimalConfig[at:], "\n")+1:]
	}

	variable := envPrefix + strings.ToUpper(strings.ReplaceAll(key, "-", "_"))
	want, wantErr := configSources{file: []byte(minimalConfig), env: map[string]string{variable: value}}.load(t)
	for source, s := range map[string]configSources{
		// A string quoted by strconv is also a valid YAML string.
		"quoted in the file": {file: []byte(rest + key + ": " + strconv.QuoteToASCII(value) + "\n")},
		"plain in the file":  {file: []byte(rest + key + ": " + value + "\n")},
		"as a flag": {
			file: []byte(minimalConfig),
			env:  map[string]string{variable: "overruled"},
			args: []string{"--" + key + "=" + value},
		},
	} {
		if source == "plain in the file" &&
			(!yamlUnquotedPattern.MatchString(value) || yamlNullPattern.MatchString(value)) {
			continue
		}

		got, err := s.load(t)
		if got.RemoteStorage != nil && want.RemoteStorage != nil &&
			got.RemoteStorage.String() == want.RemoteStorage.String() {
			got.RemoteStorage = want.RemoteStorage // two handles of one store are not deeply equal
		}
		if (err == nil) != (wantErr == nil) || !reflect.DeepEqual(got, want) {
			t.Errorf("load(%s %q %s) = %+v, %v, want the same as from the environment: %+v, %v",
				key, value, source, got, err, want, wantErr)
		}
	}
}

// FuzzParseBytes checks that a size accepted by parseByteSize is within bounds. The size must also
// parse to the same value when it is written in any unit that divides it.
func FuzzParseBytes(f *testing.F) {
	for _, s := range []string{
		"", "0", "1", "-1", "4MiB", "4 MiB",
		"1024GiB", "1025GiB", "9223372036854775807KiB", "512KiB", "12B", "MiB", "1e3", "+1",
	} {
		f.Add(s)
	}

	f.Fuzz(func(t *testing.T, s string) {
		n, err := parseByteSize(s)
		if err != nil {
			return
		}
		if n < 1 || n > 1<<40 {
			t.Errorf("parseByteSize(%q) = %d, want 1 byte to 1 TiB", s, n)
		}

		for unit, bytes := range map[string]int{"": 1, "B": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30} {
			if again, err := parseByteSize(strconv.Itoa(n/bytes) + unit); n%bytes == 0 && (err != nil || again != n) {
				t.Errorf("parseByteSize(%q rewritten in unit %q) = %d, %v, want %d", s, unit, again, err, n)
			}
		}
	})
}
