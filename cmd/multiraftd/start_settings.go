package main

import (
	"encoding/json"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

// startSettings holds the settings of one "multiraftd start" that differ from the defaults. The
// node records them in its data directory, so that "multiraftd recover" can print complete start
// commands. They contain no secrets.
type startSettings struct {
	Values map[string]string `json:"values"` // setting name to value; paths are absolute
	// SettingsFromConfigFile lists the settings that a start command can omit if it passes
	// --config. They came from the configuration file, and their values do not depend on the
	// working directory.
	SettingsFromConfigFile []string `json:"from_file,omitempty"`
	// OmittedSecretSettings lists the settings that were omitted from Values because they may
	// contain a secret.
	OmittedSecretSettings []string `json:"secret,omitempty"`
}

// passwordSetting stands for the MULTIRAFT_PASSWORD environment variable in
// startSettings.OmittedSecretSettings. It is listed there if the node took its password from that
// variable.
const passwordSetting = "password"

// encodeStartSettings returns the settings that differ from the defaults, as a JSON-encoded
// startSettings. The caller must have validated the settings.
func (e mergedSettings) encodeStartSettings() (string, error) {
	s := startSettings{Values: map[string]string{}}
	for _, def := range allSettings {
		v := e[def.name]
		if v.source == sourceDefault {
			continue
		}

		text := v.text
		isURL := strings.Contains(v.text, "://")
		if def.isPath && !isURL {
			var err error
			text, err = def.mapPaths(text, absolutePath)
			if err != nil {
				return "", err
			}
		}

		if text == v.text && v.source != flagSourceLabel(def.name) && !strings.HasPrefix(v.source, envVarOriginPrefix) {
			s.SettingsFromConfigFile = append(s.SettingsFromConfigFile, def.name)
		}

		if mayContainSecret(def.name, text) {
			s.OmittedSecretSettings = append(s.OmittedSecretSettings, def.name)
		} else {
			s.Values[def.name] = text
		}
	}

	if e.Text("user") != "" && e.Text("password-file") == "" {
		s.OmittedSecretSettings = append(s.OmittedSecretSettings, passwordSetting)
	}

	text, err := json.Marshal(s)
	return string(text), err
}

// absolutePath is like filepath.Abs, but leaves an empty or absolute path as it is.
func absolutePath(path string) (string, error) {
	if path == "" || filepath.IsAbs(path) {
		return path, nil
	}
	return filepath.Abs(path)
}

// mayContainSecret reports whether the value of a setting must be neither stored nor logged.
func mayContainSecret(key, text string) bool {
	return (key == "otlp-endpoint" || strings.Contains(text, "://")) && urlMayContainSecret(text)
}

// urlMayContainSecret reports whether a URL, whose scheme may be omitted, has a user or a query.
func urlMayContainSecret(s string) bool {
	if !strings.Contains(s, "://") {
		s = "http://" + s
	}
	u, err := url.Parse(s)
	return err != nil || u.User != nil || u.RawQuery != ""
}

// decodeStartSettings returns nil if text is not the output of encodeStartSettings.
func decodeStartSettings(text string) *startSettings {
	s := new(startSettings)
	if json.Unmarshal([]byte(text), s) != nil || len(s.Values) == 0 {
		return nil
	}
	return s
}

// restartCommand returns the shell command that starts the same node on dataDir, and the
// environment variables that the command needs. If the configuration file is not on this machine,
// the command sets the file's settings with flags.
func (s *startSettings) restartCommand(dataDir string) (command string, envVars []string) {
	words := []string{"multiraftd", "start", "--data-dir", usertext.Word(dataDir)}
	omitted := []string{"data-dir", "config"}
	if info, err := os.Stat(s.Values["config"]); err == nil && info.Mode().IsRegular() {
		words = append(words, "--config", usertext.Word(s.Values["config"]))
		omitted = append(omitted, s.SettingsFromConfigFile...)
	}
	return s.buildCommandLine(words, omitted, nil)
}

// placeholderBySetting is used when "multiraftd recover" prints the start command for a
// replacement node. It maps each setting that differs between nodes to the placeholder that is
// printed instead of a value.
var placeholderBySetting = map[string]string{
	"client-addr":      "HOST:PORT",
	"peer-addr":        "HOST:PORT",
	"http-addr":        "HOST:PORT",
	"kafka-addr":       "HOST:PORT",
	"advertise-client": "HOST:PORT",
	"advertise-peer":   "HOST:PORT",
	"advertise-kafka":  "HOST:PORT",
	"rack":             "RACK",
	"client-tls-cert":  "CERT_FILE",
	"client-tls-key":   "KEY_FILE",
	"kafka-tls-cert":   "CERT_FILE",
	"kafka-tls-key":    "KEY_FILE",
	"peer-tls-cert":    "CERT_FILE",
	"peer-tls-key":     "KEY_FILE",
}

// replacementNodeCommand is like restartCommand, but for a new node that joins through joinAddr.
// The command cannot use the configuration file, because that file describes the existing node.
func (s *startSettings) replacementNodeCommand(joinAddr string) (command string, envVars []string) {
	command, envVars = s.buildCommandLine([]string{"multiraftd", "start", "--data-dir", "NEW_DIR"},
		[]string{"data-dir", "config", "node-id", "bootstrap", "bootstrap-or-join", "join"}, placeholderBySetting)
	return command + " --join " + usertext.Word(joinAddr), envVars
}

// buildCommandLine returns a shell command and the environment variables that it needs. The command
// starts with the elements of words. One flag follows for each recorded setting, except for the
// settings named in omitted. A setting that has an entry in placeholders gets that text instead of
// its value.
func (s *startSettings) buildCommandLine(
	words, omitted []string, placeholders map[string]string,
) (command string, envVars []string) {
	for _, def := range allSettings {
		if slices.Contains(omitted, def.name) {
			continue
		}
		if slices.Contains(s.OmittedSecretSettings, def.name) {
			envVars = append(envVars, envVarName(def.name))
		}

		text, ok := s.Values[def.name]
		if !ok {
			continue
		}

		if placeholder := placeholders[def.name]; placeholder != "" && text != "" {
			if def.isList {
				placeholder = replaceListenerValues(text, placeholder)
			}
			text = placeholder
		}

		switch {
		case def.isBool && text == "true":
			words = append(words, "--"+def.name)
		case def.isBool:
			words = append(words, "--"+def.name+"="+usertext.Word(text))
		default:
			words = append(words, "--"+def.name, usertext.Word(text))
		}
	}

	if slices.Contains(s.OmittedSecretSettings, passwordSetting) {
		envVars = append(envVars, passwordEnv)
	}
	return strings.Join(words, " "), envVars
}

// replaceListenerValues replaces each value in a list of [NAME=]VALUE, and keeps the names.
func replaceListenerValues(text, placeholder string) string {
	entries := parseListenerEntries(text)
	for i := range entries {
		entries[i].value = placeholder
	}
	return formatListenerEntries(entries)
}
