package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/proto/scram"
)

// listenerEntry is one element of a list such as "internal=:9092,external=:9094".
type listenerEntry struct {
	name  string // the Kafka listener's name in lowercase; empty if the element has none
	value string
}

// parseListenerEntries splits a comma-separated list of [NAME=]VALUE. As in Kafka, the letter case
// of a listener's name does not matter.
func parseListenerEntries(text string) (entries []listenerEntry) {
	if text == "" {
		return nil
	}

	for element := range strings.SplitSeq(text, ",") {
		name, value, _ := strings.Cut(element, "=")
		name = strings.ToLower(strings.TrimSpace(name))
		if name == "" || !strings.Contains(element, "=") {
			name = ""
			value = element
		}
		entries = append(entries, listenerEntry{name, strings.TrimSpace(value)})
	}
	return entries
}

// formatListenerEntries is the inverse of parseListenerEntries.
func formatListenerEntries(entries []listenerEntry) string {
	var elements []string
	for _, entry := range entries {
		if entry.name == "" {
			elements = append(elements, entry.value)
		} else {
			elements = append(elements, entry.name+"="+entry.value)
		}
	}
	return strings.Join(elements, ",")
}

// indexOfListener returns the position of the first entry for the named listener, or -1.
func indexOfListener(entries []listenerEntry, name string) int {
	return slices.IndexFunc(entries, func(entry listenerEntry) bool { return entry.name == name })
}

// joinedFlag is a flag whose repetitions add to one comma-separated list. If the last one won, a
// listener would silently lose its security setting.
type joinedFlag struct{ elements []string }

func (f *joinedFlag) String() string { return strings.Join(f.elements, ",") }

func (f *joinedFlag) Type() string { return "string" }

func (f *joinedFlag) Set(text string) error {
	f.elements = append(f.elements, text)
	return nil
}

// override replaces the value of a setting with one of higher precedence. It returns a problem for
// each listener that would thereby lose its security setting.
func (e mergedSettings) override(key string, next settingValue) (problems []string) {
	previous := e[key]
	e[key] = next
	if !findSetting(key).isPerListener {
		return nil
	}

	kept := parseListenerEntries(next.text)
	for _, entry := range parseListenerEntries(previous.text) {
		if entry.name != "" && indexOfListener(kept, entry.name) < 0 {
			problems = append(problems, fmt.Sprintf("%s replaces the whole list from %s, which also has the "+
				"listener %q: set all listeners in one place", e.flagNameWithSource(key), previous.source, entry.name))
		}
	}
	return problems
}

// applyKafkaListenerSettings sets the Kafka addresses and their security settings in cfg. It calls
// bad for each entry that belongs to no listener. node.Config.Validate checks the values.
func (e mergedSettings) applyKafkaListenerSettings(cfg *node.Config, bad func(string, ...any)) {
	listeners := parseListenerEntries(e.Text("kafka-addr"))
	for _, l := range listeners {
		cfg.KafkaAddrs = append(cfg.KafkaAddrs, l.value)
		cfg.KafkaListeners = append(cfg.KafkaListeners, node.KafkaListener{Name: l.name})
		if strings.Contains(l.value, "://") {
			bad("%s %q: write a listener as NAME=HOST:PORT, and set its security with --kafka-tls and --kafka-sasl",
				e.flagNameWithSource("kafka-addr"), l.value)
		}
	}

	advertised := parseListenerEntries(e.Text("advertise-kafka"))
	if slices.ContainsFunc(advertised, func(entry listenerEntry) bool { return entry.name != "" }) {
		cfg.AdvertiseKafka = e.valuesByListener("advertise-kafka", listeners, bad)
		for i, addr := range cfg.AdvertiseKafka {
			if addr == "" {
				cfg.AdvertiseKafka[i] = cfg.KafkaAddrs[i]
			}
		}
	} else {
		cfg.AdvertiseKafka = e.commaSeparatedValues("advertise-kafka")
	}

	modes := e.valuesByListener("kafka-tls", listeners, bad)
	certs := e.valuesByListener("kafka-tls-cert", listeners, bad)
	keys := e.valuesByListener("kafka-tls-key", listeners, bad)
	authorities := e.valuesByListener("kafka-tls-ca", listeners, bad)
	policies := e.valuesByListener("kafka-tls-client-auth", listeners, bad)
	mechanisms := e.valuesByListener("kafka-sasl", listeners, bad)

	for i := range cfg.KafkaListeners {
		l := &cfg.KafkaListeners[i]
		l.TLS = strings.ToLower(modes[i])
		l.Certs.Cert = certs[i]
		l.Certs.Key = keys[i]
		l.Certs.CA = authorities[i]
		l.ClientAuth = strings.ToLower(policies[i])
		l.SASL = parseSASLMechanisms(mechanisms[i])
	}
}

// valuesByListener returns the value that a setting has for each of the listeners, or "" where it
// has none. It calls bad for each invalid entry.
func (e mergedSettings) valuesByListener(key string, listeners []listenerEntry, bad func(string, ...any)) []string {
	values := make([]string, len(listeners))
	for _, entry := range parseListenerEntries(e.Text(key)) {
		i := indexOfListener(listeners, entry.name)
		switch {
		case entry.name == "" || entry.value == "":
			bad("%s: invalid entry %q: want NAME=VALUE, where NAME is a listener in --kafka-addr",
				e.flagNameWithSource(key), formatListenerEntries([]listenerEntry{entry}))
		case i < 0:
			bad("%s: there is no listener %q: %s", e.flagNameWithSource(key), entry.name, describeListeners(listeners))
		case values[i] != "":
			bad("%s: listener %s is listed twice", e.flagNameWithSource(key), entry.name)
		default:
			values[i] = entry.value
		}
	}
	return values
}

// describeListeners returns the advice for a setting that names an unknown listener.
func describeListeners(listeners []listenerEntry) string {
	var names []string
	for _, l := range listeners {
		if l.name != "" {
			names = append(names, l.name)
		}
	}

	if len(names) == 0 {
		return "name the listeners in --kafka-addr, as in internal=:9092,external=:9094"
	}
	return "--kafka-addr has " + strings.Join(names, ", ")
}

// parseSASLMechanisms splits a value such as "scram+plain" into the names that Kafka uses.
func parseSASLMechanisms(text string) (mechanisms []string) {
	if text == "" {
		return nil
	}

	for name := range strings.SplitSeq(strings.ToUpper(text), "+") {
		name = strings.TrimSpace(name)
		if name == "SCRAM" {
			mechanisms = append(mechanisms, string(scram.SHA512), string(scram.SHA256))
		} else {
			mechanisms = append(mechanisms, name)
		}
	}
	return mechanisms
}
