package main

import (
	"strings"
	"testing"
)

func TestConfigYAMLValuesAreNotCoerced(t *testing.T) {
	for written, want := range map[string]string{
		"1.10":           "1.10",
		"010":            "010",
		"1e3":            "1e3",
		"2024-01-01":     "2024-01-01",
		"'no'":           "no",
		`"a: b"`:         "a: b",
		`""`:             "",
		"r1 # the first": "r1",
	} {
		cfg, err := configSources{file: []byte(minimalConfig + "rack: " + written + "\n")}.load(t)
		if err != nil || cfg.Rack != want {
			t.Errorf("load(rack: %s) = %q, %v, want %q", written, cfg.Rack, err, want)
		}
	}
}

func TestConfigFileRequiresScalarValue(t *testing.T) {
	const none, many = "rack: the setting has no value", "rack: want one value"
	for written, want := range map[string]string{ // iteration order does not matter
		"": none, "null": none, "~": none, "[a, b]": many, "{a: b}": many, "\n  - a": many, "\n  a: b": many,
	} {
		_, err := configSources{file: []byte(minimalConfig + "rack: " + written + "\n")}.load(t)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("load(rack: %s) = %v, want an error containing %q", written, err, want)
		}
	}
}

func TestConfigNodeIDMustBeDecimal(t *testing.T) {
	for _, id := range []string{"0x1", "1_0", "0b1"} {
		_, err := configSources{file: []byte(minimalConfig), args: []string{"--node-id", id}}.load(t)
		if err == nil || !strings.Contains(err.Error(), "want a number") {
			t.Errorf("load(--node-id %s) = %v, want an error containing 'want a number'", id, err)
		}
	}
}

func TestConfigParsesProducerExpiry(t *testing.T) {
	cfg, err := configSources{file: []byte(minimalConfig)}.load(t)
	if err != nil || cfg.ProducerExpiry.Hours() != 7*24 {
		t.Errorf("load() = producer expiry %v, %v, want 7 days", cfg.ProducerExpiry, err)
	}

	for _, value := range []string{"0", "-1h", "10ms", "soon"} {
		_, err := configSources{file: []byte(minimalConfig), args: []string{"--producer-expiry", value}}.load(t)
		if err == nil || !strings.Contains(err.Error(), "--producer-expiry") {
			t.Errorf("load(--producer-expiry %s) = %v, want an error that names the flag", value, err)
		}
	}
}

func TestConfigParsesCompactionRate(t *testing.T) {
	// iteration order does not matter
	for line, want := range map[string]int{"": 32 << 20, "compaction-rate: 5MiB\n": 5 << 20} {
		cfg, err := configSources{file: []byte(minimalConfig + line)}.load(t)
		if err != nil || cfg.CompactionBytesPerSecond != want {
			t.Errorf("load(%q) = compaction rate %d, %v, want %d", line, cfg.CompactionBytesPerSecond, err, want)
		}
	}

	_, err := configSources{file: []byte(minimalConfig), args: []string{"--compaction-rate", "fast"}}.load(t)
	if err == nil || !strings.Contains(err.Error(), `--compaction-rate "fast"`) {
		t.Errorf("load(--compaction-rate fast) = %v, want an error that names the flag and value", err)
	}
}
