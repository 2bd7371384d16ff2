package keycloak

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"html"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
	"github.com/multiraftd/multiraftd/test/testkit/manual"
)

const (
	docsDir      = "../../../docs/"
	setupSection = "Setup with Keycloak"
	// quickJVM makes a JVM start sooner, by disabling its optimizing compiler.
	quickJVM = "-XX:TieredStopAtLevel=1"
)

// asRoot is the environment in which mrctl is the super user with a password.
var asRoot = []string{"MULTIRAFT_USER=root", "MULTIRAFT_PASSWORD_FILE=root.pw"}

// fixture is Keycloak and one node with TLS, set up as the manual describes.
type fixture struct {
	bin, dir               string
	page                   manual.Page // with the fixture's addresses
	http                   *http.Client
	cluster                *localcluster.Cluster
	keycloakURL, kafkaAddr string
	consoleURL             string
	nodeFlags              []string
	rotations              int
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{bin: os.Getenv("KEYCLOAK_TEST_BIN"), dir: t.TempDir()}
	if f.bin == "" {
		t.Skip("run make test-keycloak, which installs Keycloak")
	}

	for _, name := range []string{"root.pw", "client.secret", "billing.secret"} {
		f.writeFile(t, name, secret+"\n")
	}
	f.createCertificates(t)
	f.startKeycloak(t)
	f.followSetup(t)
	return f
}

func (f *fixture) createCertificates(t *testing.T) {
	f.run(t, nil, "mrctl cert ca certs; mrctl cert node certs 1 127.0.0.1; cp certs/ca.crt provider-ca.crt")

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(f.readFile(t, "certs/ca.crt")))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	f.http = &http.Client{Transport: transport, Timeout: testkit.Timeout}
}

// followSetup creates the realm, and starts the node with the manual's flags and ACLs.
func (f *fixture) followSetup(t *testing.T) {
	var err error
	f.cluster, err = localcluster.New(localcluster.Config{
		Bin: f.bin, Dir: f.dir, Nodes: 1, NodeFlags: map[int][]string{},
		Env: []string{"SSL_CERT_FILE=" + f.path("provider-ca.crt")},
		MrctlFlags: []string{
			"--tls-ca", f.path("certs/ca.crt"), "--user", "root", "--password-file", f.path("root.pw"),
		},
	})
	testkit.Must(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the node's log:\n%s", f.cluster.LogTail(1))
		}
		testkit.Must(t, f.cluster.Close())
	})

	f.kafkaAddr, f.consoleURL = testkit.ReserveAddr(t), "https://"+f.cluster.HTTPAddr(1)
	addresses := strings.NewReplacer(
		"https://login.example.org", f.keycloakURL, "https://console.example.org", f.consoleURL)
	f.page = manual.Page(addresses.Replace(string(manual.Read(t, docsDir+"authentication.md"))))
	f.createRealm(t, f.consoleURL)

	local := strings.NewReplacer("multiraftd start ...", "", "\\\n", "", "client.secret", f.path("client.secret"))
	f.nodeFlags = append([]string{
		"--user", "root", "--password-file", f.path("root.pw"),
		"--client-tls-cert", f.path("certs/node-1.crt"), "--client-tls-key", f.path("certs/node-1.key"),
		"--kafka-addr", f.kafkaAddr, "--audit-log", f.path("audit.log"),
	}, strings.Fields(local.Replace(f.page.Blocks(t, setupSection, "text", 1)[0]))...)
	f.startNode(t, f.nodeFlags)
	f.run(t, asRoot, f.page.Blocks(t, setupSection, "sh", 2)[0])
}

func (f *fixture) startNode(t *testing.T, flags []string) {
	f.cluster.SetNodeFlags(1, flags)
	testkit.Must(t, f.cluster.StartAll())
	testkit.Must(t, f.cluster.WaitHealthy(testkit.Context(t)))
}

func (f *fixture) restartNode(t *testing.T, flags []string) {
	_, err := f.cluster.Stop(1)
	testkit.Must(t, err)
	f.startNode(t, flags)
}

func (f *fixture) path(name string) string { return filepath.Join(f.dir, name) }

func (f *fixture) writeFile(t *testing.T, name, text string) {
	testkit.Must(t, os.WriteFile(f.path(name), []byte(text), 0o600))
}

func (f *fixture) readFile(t *testing.T, name string) string {
	text, err := os.ReadFile(f.path(name))
	testkit.Must(t, err)
	return string(text)
}

// shell returns a command that runs a script in the fixture's directory. Each test has its own
// saved logins.
func (f *fixture) shell(t *testing.T, env []string, script string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), "bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Dir = f.dir
	cmd.Env = slices.Concat(os.Environ(), env, []string{
		"PATH=" + f.bin + string(os.PathListSeparator) + os.Getenv("PATH"),
		"MULTIRAFT_LOGIN_DIR=" + f.path("logins/"+t.Name()),
		"CURL_CA_BUNDLE=provider-ca.crt",
	})
	if f.cluster != nil {
		cmd.Env = append(cmd.Env, "MULTIRAFT_ADDR="+f.cluster.ClientAddr(1), "MULTIRAFT_TLS_CA=certs/ca.crt")
	}
	return cmd
}

// run returns the stdout and stderr of a script, which must succeed.
func (f *fixture) run(t *testing.T, env []string, script string) string {
	t.Helper()
	out, err := f.shell(t, env, script).CombinedOutput()
	if err != nil {
		t.Fatalf("running %s: %v\n%s", script, err, out)
	}
	return string(out)
}

// process is a command that runs in the background.
type process struct {
	*localcluster.Process
	log string
}

// start runs one command until the test ends.
func (f *fixture) start(t *testing.T, command string) process {
	log := filepath.Join(t.TempDir(), "output")
	started, err := localcluster.StartProcess(f.shell(t, nil, "exec "+command), log)
	testkit.Must(t, err)
	return process{started, log}
}

// waitFor returns the first match of a regular expression in the process's output.
func (p process) waitFor(t *testing.T, expression string) (match string) {
	t.Helper()
	pattern := regexp.MustCompile(expression)
	testkit.Eventually(t, "the process prints "+expression, func() error {
		wasRunning := p.Running()
		output := localcluster.ReadLogTail(p.log)
		match = pattern.FindString(output)
		if match != "" {
			return nil
		}
		if !wasRunning {
			t.Fatalf("the process has exited without printing %s:\n%s", expression, output)
		}
		return fmt.Errorf("it has printed %q", output)
	})
	return match
}

var (
	formAction  = regexp.MustCompile(`<form[^>]* action="([^"]+)"`)
	hiddenInput = regexp.MustCompile(`<input type="hidden" name="([^"]+)" value="([^"]*)"`)
)

// openLoginPage returns a browser without cookies, and the page to which address leads it.
func (f *fixture) openLoginPage(t *testing.T, address string) (*http.Client, response) {
	jar, err := cookiejar.New(nil)
	testkit.Must(t, err)
	browser := *f.http
	browser.Jar = jar

	page, err := readResponse(browser.Get(address))
	testkit.Must(t, err)
	return &browser, page
}

// submitForm submits the first form of one of Keycloak's pages, and returns the next page.
func submitForm(t *testing.T, browser *http.Client, page response, values url.Values) response {
	t.Helper()
	action := formAction.FindSubmatch(page.body)
	if action == nil {
		t.Fatalf("the page %s has no form:\n%s", page.Request.URL, page.body)
	}
	target, err := page.Request.URL.Parse(html.UnescapeString(string(action[1])))
	testkit.Must(t, err)

	for _, input := range hiddenInput.FindAllStringSubmatch(string(page.body), -1) {
		values.Set(input[1], html.UnescapeString(input[2]))
	}
	next, err := readResponse(browser.PostForm(target.String(), values))
	testkit.Must(t, err)
	return next
}

func credentials(user string) url.Values { return url.Values{"username": {user}, "password": {secret}} }

// logIn runs the manual's `mrctl login`, and confirms it as user.
func (f *fixture) logIn(t *testing.T, user string) {
	command := strings.TrimSpace(f.page.Blocks(t, "mrctl login", "sh", 1)[0])
	login := f.start(t, command+" --issuer-ca provider-ca.crt")
	address := strings.TrimSpace(login.waitFor(t, `https://\S+user_code=\S+\s`))

	browser, page := f.openLoginPage(t, address)
	consent := submitForm(t, browser, page, credentials(user))
	submitForm(t, browser, consent, url.Values{"accept": {"Yes"}})
	testkit.Eventually(t, "mrctl login exits", func() bool { return !login.Running() })
}
