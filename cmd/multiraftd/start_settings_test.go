package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/node/datadir"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

func TestStartCommandsOmitSecrets(t *testing.T) {
	e := defaultSettings()
	for name, text := range map[string]string{
		"user":              "root",
		"otlp-endpoint":     "me:hunter2@collector.test:4317",
		"oauth-keys":        "https://keys.test/?key=hunter2",
		"rack":              "it's\nhere",
		"kafka-addr":        "a.test:1,a.test:2",
		"kafka-auto-create": "false",
		"insecure":          "true",
		"http-addr":         "",
		"node-id":           "1",
	} {
		e[name] = settingValue{text, flagSourceLabel(name)}
	}

	// Name a configuration file that does not exist. The printed start command must then pass that
	// file's setting, log-level, as a flag.
	e["config"], e["log-level"] =
		settingValue{filepath.Join(t.TempDir(), "node.yaml"), flagSourceLabel("config")},
		settingValue{"warn", "node.yaml:1"}

	text, err := e.encodeStartSettings()
	if err != nil || strings.Contains(text, "hunter2") {
		t.Fatalf("encodeStartSettings() = %s, %v, want settings without the secret hunter2", text, err)
	}

	const envVars = "[MULTIRAFT_OTLP_ENDPOINT MULTIRAFT_OAUTH_KEYS MULTIRAFT_PASSWORD]"
	s := decodeStartSettings(text)
	if got := fmt.Sprint(s.restartCommand("/my data")); got !=
		"multiraftd start --data-dir '/my data' --node-id 1 --http-addr '' --kafka-addr 'a.test:1,a.test:2' "+
			"--kafka-auto-create=false "+
			`--rack "$(printf 'it\047s\012here')" --log-level warn --user root --insecure`+envVars {
		t.Errorf("restartCommand() = %s, want the settings as shell-quoted flags and the secrets as variables %s",
			got, envVars)
	}

	got := fmt.Sprint(s.replacementNodeCommand("[::1]:1"))
	if got !=
		"multiraftd start --data-dir NEW_DIR --http-addr '' --kafka-addr 'HOST:PORT,HOST:PORT' "+
			"--kafka-auto-create=false "+
			"--rack RACK --log-level warn --user root --insecure --join '[::1]:1'"+envVars {
		t.Errorf("replacementNodeCommand() = %s, want placeholders for per-node settings, --join and the variables %s",
			got, envVars)
	}
}

func FuzzStartSettings(f *testing.F) {
	f.Add(`{"values":{"kafka-addr":"a:1,b:2","insecure":"; x"},"from_file":["rack"],"secret":["password"]}`)
	f.Fuzz(func(t *testing.T, text string) {
		if s := decodeStartSettings(text); s != nil {
			if command, _ := s.replacementNodeCommand("a:1"); !strings.HasPrefix(command, "multiraftd start ") {
				t.Errorf("replacementNodeCommand() = %q, want prefix 'multiraftd start '", command)
			}
		}
	})
}

// startInShell runs a command line in dir. awaitReady waits until the node at httpAddr is ready.
func startInShell(
	t *testing.T, dir, line, httpAddr string, env ...string,
) (process *localcluster.Process, awaitReady func()) {
	t.Helper()
	cmd := exec.Command("sh", "-c", "exec "+line)
	log := filepath.Join(t.TempDir(), "log")
	cmd.Dir = dir
	cmd.Env = append(append(os.Environ(), env...), "PATH="+binDir)

	process, err := localcluster.StartProcess(cmd, log)
	must(t, err)
	t.Cleanup(func() {
		if process.Running() {
			must(t, localcluster.KillAll(process))
		}
	})

	return process, func() {
		t.Helper()
		testkit.Eventually(t, "the node is ready: "+line, func() error {
			resp, err := http.Get("http://" + httpAddr + "/readyz")
			if err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK {
				return nil
			}
			return fmt.Errorf("not ready (%v):\n%s", err, localcluster.ReadLogTail(log))
		})
	}
}

// The start commands that "multiraftd recover" prints must work in any directory and without the
// node's original environment variables. To test that, node 1 gets its settings from a file, flags
// and the environment, and some settings are relative paths.
func TestRecoverStartCommandsWorkInShell(t *testing.T) {
	t.Parallel()
	requireBinaries(t)
	dir := filepath.Join(t.TempDir(), "it's $HOME")
	addr := func() string { return testkit.ReserveAddr(t) }
	ca, caPair, err := issue.NewAuthority(daysFromNow(2))
	must(t, err)

	pair, err := ca.Node(0, []string{"127.0.0.1"}, daysFromNow(1))
	must(t, err)
	cert := filepath.Join(dir, "node.crt")
	key := filepath.Join(dir, "node.key")
	dataDir := filepath.Join(dir, "1")
	peer1 := addr()
	peer2 := addr()
	http1 := addr()
	http2 := addr()
	kafka := addr()
	config := fmt.Sprintf("bootstrap: 1=%s,2=%s\nelection-timeout: 300ms\nclient-tls-cert: node.crt\n"+
		"client-tls-key: node.key\nclient-tls-ca: ca.crt\n", peer1, peer2)
	must(t, errors.Join(os.Mkdir(dir, 0o700), pair.Write(cert, key),
		os.WriteFile(filepath.Join(dir, "ca.crt"), caPair.Cert, 0o600),
		os.WriteFile(filepath.Join(dir, "node.yaml"), []byte(config), 0o600)))
	const common = "multiraftd start --config node.yaml --data-dir %d --node-id %[1]d --client-addr %s --peer-addr " +
		"%s --kafka-addr %s"

	one, awaitOne := startInShell(t, dir, fmt.Sprintf(common, 1, addr(), peer1, kafka), http1,
		"MULTIRAFT_HTTP_ADDR="+http1)
	two, awaitTwo := startInShell(t, dir, fmt.Sprintf(common, 2, addr(), peer2, addr()), http2,
		"MULTIRAFT_HTTP_ADDR="+http2)
	awaitOne()
	awaitTwo()
	verifyConfigCheckOnLiveNode(t, dataDir, peer1, peer2)
	must(t, localcluster.KillAll(one, two))

	code, stdout, stderr := runCommand(t, "recover", "--data-dir", dataDir, "--lost", "2", "--apply")
	lines := suggestedCommandPattern.FindAllString(stdout, -1)
	if code != exitOK || len(lines) != 2 || !strings.Contains(lines[0], " --config ") ||
		!strings.Contains(stdout, "mrctl cert node DIR any") {
		t.Fatalf("recover --apply exited with %d, want exitOK, 2 suggested commands (the first with --config) and a "+
			"'mrctl cert node' hint:\n%s%s", code, stdout, stderr)
	}

	t.Log(stdout)
	_, awaitOne = startInShell(t, t.TempDir(), lines[0], http1)
	awaitOne()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(caPair.Cert)

	conn, err := tls.Dial("tcp", kafka, &tls.Config{RootCAs: roots})
	must(t, err)
	must(t, conn.NetConn().Close())

	newDir := t.TempDir()
	http3 := addr()
	line := strings.NewReplacer("NEW_DIR", usertext.Word(newDir), "CERT_FILE", usertext.Word(cert), "KEY_FILE",
		usertext.Word(key), "--http-addr HOST:PORT", "--http-addr "+http3).Replace(lines[1])
	for range 3 { // replace the placeholders for the client, peer and Kafka addresses
		line = strings.Replace(line, "HOST:PORT", addr(), 1)
	}

	_, awaitThree := startInShell(t, t.TempDir(), line, http3)
	awaitThree()
	testkit.Eventually(t, "the joined node has recorded its settings", func() bool {
		return strings.Contains(datadir.StartSettings(newDir), http3)
	})
}

// verifyConfigCheckOnLiveNode checks "config check" for the running node 1. The node's own port
// must count as free, but the port of another node must not.
func verifyConfigCheckOnLiveNode(t *testing.T, dataDir, ownAddr, otherAddr string) {
	t.Helper()
	for arg, want := range map[string]string{
		"--node-id=1":              "ok\n",
		"--node-id=2":              "belongs to node 1",
		"--http-addr=" + otherAddr: "already in use",
	} {
		_, stdout, stderr := runCommand(t, "config", "check", "--data-dir", dataDir, "--client-addr=127.0.0.1:0",
			"--peer-addr", ownAddr, arg)
		if !strings.Contains(stdout+stderr, want) {
			t.Errorf("config check %s on a running node printed %q, want it to contain %q", arg, stdout+stderr, want)
		}
	}
}
