package main

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/pflag"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/node/tracing"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

const envPrefix = "MULTIRAFT_"

// clientEnvVars are the environment variables of mrctl and mrbench. They are not server settings,
// but the server does not report them as unknown.
var clientEnvVars = []string{"MULTIRAFT_ADDR", "MULTIRAFT_TLS_CA", "MULTIRAFT_TLS_CERT", "MULTIRAFT_TLS_KEY", "MULTIRAFT_TLS_SERVER_NAME", passwordEnv}

// loadConfig merges the defaults, the file, the environment and the flags, in increasing order of
// precedence. It reports all problems in one error.
func loadConfig(flags *pflag.FlagSet, stderr io.Writer) (node.Config, *slog.Logger, error) {
	e, faults, fileErr := collectSettings(flags)
	// If the file is unreadable, report only that error: settings that seem to be missing may be in
	// the file.
	if fileErr != "" {
		return node.Config{}, nil, &node.UsageError{Faults: []string{fileErr}}
	}
	cfg, logger, more := buildConfig(e, stderr)
	if faults = append(faults, more...); len(faults) > 0 {
		return node.Config{}, nil, &node.UsageError{Faults: faults}
	}
	return cfg, logger, nil
}

// collectSettings determines the text and source of every setting without parsing the values. If
// the configuration file cannot be read, the result fileErr holds the error message.
func collectSettings(flags *pflag.FlagSet) (e mergedSettings, faults []string, fileErr string) {
	e = defaultSettings()
	file := os.Getenv(envPrefix + "CONFIG")
	if f := flags.Lookup("config"); f.Changed {
		file = f.Value.String()
	}
	if path, err := cliutil.ExpandHome(file); err == nil { // expandPaths reports the error below
		file = path
	}
	if file != "" {
		faults, fileErr = e.overlayFile(file)
	}
	faults = append(faults, e.overlayEnv()...)
	flags.Visit(func(f *pflag.Flag) {
		if isSetting(f.Name) {
			e[f.Name] = settingValue{f.Value.String(), flagSource(f.Name)}
		}
	})
	return e, append(faults, e.expandPaths()...), fileErr
}

func defaultSettings() mergedSettings {
	e := mergedSettings{}
	for _, s := range allSettings {
		e[s.name] = settingValue{s.defaultValue, sourceDefault}
	}
	return e
}

func (e mergedSettings) overlayEnv() (faults []string) {
	for _, kv := range os.Environ() {
		name, text, _ := strings.Cut(kv, "=")
		if !strings.HasPrefix(name, envPrefix) || slices.Contains(clientEnvVars, name) {
			continue
		}
		key := strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(name, envPrefix)), "_", "-")
		if !isSetting(key) {
			faults = append(faults, fmt.Sprintf("unknown environment variable %s%s", name, suggestEnvVars(name)))
			continue
		}
		e[key] = settingValue{text, "environment " + name}
	}
	return faults
}

// listValue splits the value of a comma-separated setting.
func (e mergedSettings) listValue(key string) (list []string) {
	if e.String(key) == "" {
		return nil
	}
	for addr := range strings.SplitSeq(e.String(key), ",") {
		list = append(list, strings.TrimSpace(addr))
	}
	return list
}

// tlsPaths returns the TLS files of one listener. name is "client-tls" or "peer-tls".
func (e mergedSettings) tlsPaths(name string) tlsfiles.Paths {
	return tlsfiles.Paths{Cert: e.String(name + "-cert"), Key: e.String(name + "-key"), CA: e.String(name + "-ca")}
}

// buildConfig converts the merged settings to a node.Config and reports every invalid value.
func buildConfig(k mergedSettings, stderr io.Writer) (cfg node.Config, logger *slog.Logger, faults []string) {
	bad := func(format string, args ...any) { faults = append(faults, fmt.Sprintf(format, args...)) }
	cfg = node.Config{
		DataDir: k.String("data-dir"), ClientAddr: k.String("client-addr"), PeerAddr: k.String("peer-addr"), HTTPAddr: k.String("http-addr"),
		AdvertiseClient: k.String("advertise-client"), AdvertisePeer: k.String("advertise-peer"), Rack: k.String("rack"), Version: releaseVersion,
		ClientTLS: k.tlsPaths("client-tls"), PeerTLS: k.tlsPaths("peer-tls"),
	}
	if id, err := strconv.ParseUint(k.String("node-id"), 10, 32); err != nil {
		bad("%s %q: want a number", k.flagLabel("node-id"), k.String("node-id"))
	} else {
		cfg.ID = raftcore.NodeID(id)
	}
	var err error
	if s := k.String("bootstrap"); s != "" {
		if cfg.Bootstrap, err = node.ParseBootstrap(s); err != nil {
			bad("%s: %v", k.flagLabel("bootstrap"), err)
		}
	}
	cfg.Join, cfg.KafkaAddrs, cfg.AdvertiseKafka = k.listValue("join"), k.listValue("kafka-addr"), k.listValue("advertise-kafka")
	if cfg.ReplaceAfter, err = cliutil.ParseDuration(k.String("replace-after")); err != nil || cfg.ReplaceAfter < 0 {
		bad("%s %q: want a duration such as 5m, or 0 for never", k.flagLabel("replace-after"), k.String("replace-after"))
	} else if cfg.ReplaceAfter == 0 {
		cfg.ReplaceAfter = -1
	}
	if cfg.ElectionTimeout, err = cliutil.ParseDuration(k.String("election-timeout")); err != nil {
		bad("%s %q: want a duration such as 1s", k.flagLabel("election-timeout"), k.String("election-timeout"))
	}
	if cfg.RecordBytesMax, err = parseBytes(k.String("record-bytes-max")); err != nil {
		bad("%s %q: %v", k.flagLabel("record-bytes-max"), k.String("record-bytes-max"), err)
	}
	if cfg.SnapshotBytesPerSecond, err = parseBytes(k.String("snapshot-rate")); err != nil {
		bad("%s %q: %v", k.flagLabel("snapshot-rate"), k.String("snapshot-rate"), err)
	}
	if cfg.ClientConnectionsMax, err = strconv.Atoi(k.String("client-connections-max")); err != nil {
		bad("%s %q: want a number", k.flagLabel("client-connections-max"), k.String("client-connections-max"))
	}
	if cfg.MemoryBytes, err = k.memoryBytes(); err != nil {
		bad("%v", err)
	}
	if _, err = k.stayOnStorageFailure(); err != nil {
		bad("%v", err)
	}
	create := false
	for _, b := range []struct {
		key string
		to  *bool
	}{{"insecure", &cfg.Insecure}, {"tls-optional", &cfg.TLSOptional}, {"metrics-open", &cfg.MetricsOpen}, {"http-open", &cfg.HTTPOpen}, {"kafka-auto-create", &create}} {
		if *b.to, err = strconv.ParseBool(k.String(b.key)); err != nil {
			bad("%s %q: want true or false", k.flagLabel(b.key), k.String(b.key))
		}
	}
	cfg.KafkaNoAutoCreate = !create
	faults = append(faults, k.applyAuthSettings(&cfg)...)
	cfg.Tracing.Endpoint = k.String("otlp-endpoint")
	if cfg.Tracing.Ratio, err = tracing.Ratio(k.String("trace-ratio"), cfg.Tracing.Endpoint); err != nil {
		bad("%s", k.addSource(err.Error()))
	}
	logger, more := newLogger(stderr, k.String("log-level"), k.String("log-format"))
	for _, f := range more {
		faults = append(faults, k.addSource(f))
	}
	cfg.Logger = logger
	var usage *node.UsageError
	if err := cfg.Validate(); errors.As(err, &usage) {
		for _, f := range usage.Faults {
			faults = append(faults, k.addSource(f))
		}
	}
	return cfg, logger, faults
}

// sizeSettingMax limits every size setting, so that sums and products of sizes cannot overflow.
const sizeSettingMax = 1 << 40

// parseBytes parses a size such as "4MiB", up to sizeSettingMax.
func parseBytes(s string) (int, error) {
	n, err := cliutil.ParseSize(s)
	if err == nil && (n > sizeSettingMax || int64(int(n)) != n) {
		err = errors.New("the size is out of range: the maximum is 1TiB")
	}
	return int(n), err
}
