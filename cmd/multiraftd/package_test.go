package main

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"
)

// packagedConfigPath is the configuration file that the .deb and .rpm packages install. Any change
// to the file makes dpkg prompt every user who has edited it. The file therefore lists only the
// settings that the package sets or that users typically set first.
const packagedConfigPath = "../../deploy/package/multiraftd.yaml"

const packagedConfigIntro = `# Configuration of this machine's node. As installed, the node accepts only local connections.
# "multiraftd open HOST" edits this file to make the node reachable from other machines.
#
# List all settings:  man multiraftd-start
# Validate this file: multiraftd config check --config /etc/multiraftd/multiraftd.yaml
# Apply changes:      systemctl restart multiraftd
`

// packagedConfigSettings lists the settings in the configuration file that the packages install.
// Lines that start with # are commented-out examples.
var packagedConfigSettings = []string{
	"data-dir: /var/lib/multiraftd/data", "node-id: 1", "bootstrap: 1=127.0.0.1:7081", "# join: machine-1.example:7081",
	"client-addr: 127.0.0.1:7071", "# advertise-client: machine-1.example:7071", "peer-addr: 127.0.0.1:7081",
	"# advertise-peer: machine-1.example:7081",
	"http-addr: 127.0.0.1:7091", "# kafka-addr: 127.0.0.1:9092", "# rack: r1", "# memory: 2GiB", "# log-level: debug",
	"# client-tls-cert: /etc/multiraftd/tls/node.crt", "# client-tls-key: /etc/multiraftd/tls/node.key",
	"# client-tls-ca: /etc/multiraftd/tls/ca.crt",
	"# peer-tls-cert: /etc/multiraftd/tls/node.crt", "# peer-tls-key: /etc/multiraftd/tls/node.key",
	"# peer-tls-ca: /etc/multiraftd/tls/ca.crt",
}

func generatePackagedConfig(t *testing.T) []byte {
	b := bytes.NewBufferString(packagedConfigIntro)
	for _, line := range packagedConfigSettings {
		key, _, _ := strings.Cut(strings.TrimPrefix(line, commentPrefix), ":")
		usage := strings.ReplaceAll(findSetting(key).flagUsage, "`", "")
		if usage == "" {
			t.Fatalf("packagedConfigSettings lists %q, want a known setting with usage text", key)
		}
		fmt.Fprintf(b, "\n# %s\n%s\n", flagUsageToSentence(usage), line)
	}
	return b.Bytes()
}

func TestDocsPackagedConfigIsCurrent(t *testing.T) {
	want := generatePackagedConfig(t)
	if *updateDocs {
		must(t, os.WriteFile(packagedConfigPath, want, 0o644))
	}

	have, err := os.ReadFile(packagedConfigPath)
	must(t, err)
	if !bytes.Equal(have, want) {
		t.Errorf("%s is out of date: run make gen and commit the result", packagedConfigPath)
	}
	must(t, checkConfigFile(packagedConfigPath))
}
