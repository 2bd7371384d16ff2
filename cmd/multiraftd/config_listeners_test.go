package main

import (
	"errors"
	"io"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

const twoListeners = "kafka-addr: internal=127.0.0.1:9092,external=127.0.0.1:9094\n"

// writeNodeCert writes a new CA and a certificate for node 1 to dir.
func writeNodeCert(t *testing.T, dir string) tlsfiles.Paths {
	t.Helper()
	ca, root, err := issue.NewAuthority(time.Now().Add(time.Hour))
	must(t, err)
	pair, err := ca.Node(1, []string{"127.0.0.1"}, ca.Until())
	must(t, err)

	file := func(name string) string { return filepath.Join(dir, name) }
	paths := tlsfiles.Paths{Cert: file("node.crt"), Key: file("node.key"), CA: file("ca.crt")}
	must(t, errors.Join(root.Write(paths.CA, file("ca.key")), pair.Write(paths.Cert, paths.Key)))
	return paths
}

func TestListenerSettingsFromEverySource(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	paths := writeNodeCert(t, home)
	paths.CA = ""
	want := []node.KafkaListener{
		{Name: "internal", TLS: "off"},
		{Name: "external", TLS: "required", Certs: paths, SASL: []string{"SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"}},
	}

	file := minimalConfig + `kafka-addr:
  INTERNAL: 127.0.0.1:9092
  external: ":9094"
advertise-kafka: {External: "example.com:9094"}
kafka-tls: {internal: off, external: Required}
kafka-tls-cert: [external=~/node.crt]
kafka-tls-key: {external: ~/node.key}
kafka-sasl: {external: scram + plain}
`
	for name, sources := range map[string]configSources{ // order does not matter
		"file":              {file: []byte(file)},
		"file from Windows": {file: []byte("\ufeff" + strings.ReplaceAll(file, "\n", "\r\n"))},
		"environment": {file: []byte(minimalConfig), env: map[string]string{
			"MULTIRAFT_KAFKA_ADDR":      "internal = 127.0.0.1:9092, external = :9094",
			"MULTIRAFT_ADVERTISE_KAFKA": "external=example.com:9094,internal=127.0.0.1:9092",
			"MULTIRAFT_KAFKA_TLS":       "EXTERNAL=REQUIRED,INTERNAL=OFF\r",
			"MULTIRAFT_KAFKA_TLS_CERT":  "external=" + paths.Cert,
			"MULTIRAFT_KAFKA_TLS_KEY":   "external=" + paths.Key,
			"MULTIRAFT_KAFKA_SASL":      "external=SCRAM+PLAIN",
		}},
		"repeated flags": {file: []byte(minimalConfig + "kafka-sasl: external=plain\n"), args: strings.Fields(`
			--kafka-addr internal=127.0.0.1:9092,external=:9094 --advertise-kafka 127.0.0.1:9092,example.com:9094
			--kafka-tls internal=off --kafka-tls external=required --kafka-sasl external=scram+plain
			--kafka-tls-cert external=~/node.crt --kafka-tls-key external=~/node.key`)},
	} {
		cfg, err := sources.load(t)
		if err != nil || !reflect.DeepEqual(cfg.KafkaListeners, want) ||
			!slices.Equal(cfg.KafkaAddrs, []string{"127.0.0.1:9092", ":9094"}) ||
			!slices.Equal(cfg.AdvertiseKafka, []string{"127.0.0.1:9092", "example.com:9094"}) {
			t.Errorf("load(%s) = %+v at %v, advertised as %v, %v, want %+v",
				name, cfg.KafkaListeners, cfg.KafkaAddrs, cfg.AdvertiseKafka, err, want)
		}
	}
}

func TestListenerMistakesStopStartAndCheck(t *testing.T) {
	paths := writeNodeCert(t, t.TempDir())
	ownCert := "--kafka-tls-cert external=" + paths.Cert + " --kafka-tls-key external=" + paths.Key
	ownCA := ownCert + " --kafka-tls-ca external=" + paths.CA
	cases := map[string]string{
		"--kafka-addr 127.0.0.1:9092 --kafka-sasl a=scram": "name the listeners in --kafka-addr",
		"--kafka-addr a=127.0.0.1:1,A=127.0.0.1:2":         "two listeners have the name a",
		"--kafka-addr a.b=127.0.0.1:1":                     `invalid listener name "a.b"`,
		"--kafka-addr SASL_SSL://127.0.0.1:1":              "write a listener as NAME=HOST:PORT",
		"--advertise-kafka internal=a:1,b:2":               `invalid entry "b:2"`,
		"--kafka-sasl scram":                               `invalid entry "scram"`,
		"--kafka-sasl external=":                           `invalid entry "external="`,
		"--kafka-sasl external=scram,plain":                `invalid entry "plain"`,
		"--kafka-sasl external=scram,external=plain":       "listed twice",
		"--kafka-sasl external=gssapi":                     `unknown mechanism "GSSAPI"`,
		"--kafka-sasl external=oauthbearer":                "without --oauth-keys",
		"--kafka-tls external=true":                        "want off, optional or required",
		"--kafka-tls external=required":                    "has no certificate",
		"--kafka-tls-client-auth external=yes":             "want none, requested or required",
		"--kafka-tls-client-auth external=required":        "has no CA",
		"--kafka-tls-cert external=" + paths.Cert:          "--kafka-tls-key is missing",
		"--kafka-tls-ca external=" + paths.CA:              "--kafka-tls-cert is missing",
		"--kafka-tls external=off " + ownCert:              "has TLS off",
		"--kafka-tls external=optional " + ownCA:           "cannot accept plaintext",
		"--kafka-tls-client-auth external=none " + ownCA:   "would have no effect",
		"--listener.name.external.ssl.keystore.location=a": "name the listener in kafka-addr",
		"--listener.security.protocol.map=a":               "see --kafka-tls and --kafka-sasl",
	}

	for _, s := range allSettings {
		if s.isPerListener || s.name == "advertise-kafka" {
			cases["--"+s.name+" extrenal=a"] = `there is no listener "extrenal": --kafka-addr has internal, external`
		}
	}

	file := writeConfigFile(t, minimalConfig+twoListeners)
	for args, want := range cases { // order does not matter
		line := "config check --settings-only --config " + file + " " + args
		if code, _, stderr := runCommand(t, strings.Fields(line)...); code != exitUsage ||
			!strings.Contains(stderr, want) {
			t.Errorf("config check %s: exit code %d, stderr %q, want exitUsage and %q", args, code, stderr, want)
		}

		flags := startCommand().Flags()
		err := flags.Parse(strings.Fields("--config " + file + " " + args))
		if err == nil {
			_, _, err = loadSettings(flags, io.Discard)
		}
		if err == nil {
			t.Errorf("start accepted %s, want an error", args)
		}
	}
}

func TestListenerOverrideCannotDropSetting(t *testing.T) {
	file := []byte(minimalConfig + twoListeners + "kafka-sasl: external=scram\n")
	for _, sources := range []configSources{
		{file: file, args: []string{"--kafka-sasl", "internal=plain"}},
		{file: file, env: map[string]string{"MULTIRAFT_KAFKA_SASL": ""}},
	} {
		const want = `config.yaml:7, which also has the listener "external"`
		if _, err := sources.load(t); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("load(%v, %v) = %v, want an error with %q", sources.args, sources.env, err, want)
		}
	}
}

func TestStartCommandsKeepListenerNames(t *testing.T) {
	t.Chdir(t.TempDir())
	ca, err := filepath.Abs("ca.crt")
	must(t, err)

	settings := defaultSettings()
	settings["kafka-addr"] = settingValue{"in=a:1,out=a:2", flagSourceLabel("kafka-addr")}
	settings["kafka-tls-ca"] = settingValue{"out=ca.crt", flagSourceLabel("kafka-tls-ca")}
	text, err := settings.encodeStartSettings()
	must(t, err)

	command, _ := decodeStartSettings(text).replacementNodeCommand("b:1")
	if !strings.Contains(command, "in=HOST:PORT,out=HOST:PORT") || !strings.Contains(command, "out="+ca) {
		t.Errorf("replacementNodeCommand() = %s, want the listeners' names and the absolute path %s", command, ca)
	}
}

// FuzzParseListenerEntries checks that parsing loses no element, and that formatting the result
// preserves it.
func FuzzParseListenerEntries(f *testing.F) {
	for _, text := range []string{"", " ", ",", "a=b", "A = b=c ,:1", "=x", "a=", "\xff=\r"} {
		f.Add(text)
	}

	f.Fuzz(func(t *testing.T, text string) {
		entries := parseListenerEntries(text)
		if text != "" && len(entries) != strings.Count(text, ",")+1 {
			t.Errorf("parseListenerEntries(%q) = %q, want one entry for each element", text, entries)
		}

		again := parseListenerEntries(formatListenerEntries(entries))
		if strings.TrimSpace(text) != "" && !slices.Equal(again, entries) {
			t.Errorf("parseListenerEntries(%q) = %q after formatting, want %q", text, again, entries)
		}
		if text != "" && len(parseSASLMechanisms(text)) == 0 {
			t.Errorf("parseSASLMechanisms(%q) is empty, which would require no login", text)
		}
	})
}
