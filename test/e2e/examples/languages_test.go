package examples

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// language is an example that produces and consumes orders, and the page that shows it.
type language struct {
	page             string
	builtDir         string // where make has built the example, relative to bin/; empty for the workspace
	produce, consume string // the commands, as the page shows them
	work             string // the command of the queue worker, if the page has one
	interruptedCode  int    // the consumer's exit code after Ctrl-C
}

// languages is keyed by the directory in examples/.
var languages = map[string]language{
	"java": {page: "java.md", builtDir: "orders/java", interruptedCode: 130,
		produce: "java -cp '.:lib/*' Produce ada book", consume: "java -cp '.:lib/*' Consume"},
	"python": {page: "python.md", produce: "python produce.py ada book", consume: "python consume.py",
		work: "python work.py"},
	"nodejs": {page: "nodejs.md", builtDir: "orders/nodejs",
		produce: "node produce.mjs ada book", consume: "node consume.mjs"},
	"franzgo": {page: "go.md", produce: "./franzgo produce ada book", consume: "./franzgo consume"},
}

const (
	producerOutput = "stored the order of ada\n"
	consumerOutput = "ada ordered book\n"

	createShop    = "mrctl user create shop --write orders --generate > shop.pw"
	createBilling = "mrctl user create billing --read orders --group billing --generate > billing.pw"

	workerOutput = "sent to ada@example.com\nrejected: not an address\n"
	createMailer = "mrctl user create mailer --read emails --group mailer --generate > mailer.pw"
	createQueue  = `mrctl topic create emails --partitions 1
mrctl queue create mailer --topic emails --dead-letter-topic dlq.emails
printf '%s\n' ada@example.com not-an-address | mrctl produce emails`
)

var (
	codePattern = regexp.MustCompile("(?s)```(?:java|python|js|go)\n(.*?)```")

	// listingPattern matches a block of code after a line that ends with a link to its file.
	listingPattern = regexp.MustCompile(`\]\(\.\./(examples/[^)]+)\):\n\n` + codePattern.String())
)

// TestLanguagePagesShowTheExamples checks that each block of code equals the file that it links to,
// and that each page shows the commands and the output that checkLanguage tests.
func TestLanguagePagesShowTheExamples(t *testing.T) {
	for _, l := range languages {
		page := readFile(t, "docs/"+l.page)
		listings := listingPattern.FindAllStringSubmatch(page, -1)
		if got, want := len(listings), len(codePattern.FindAllString(page, -1)); got != want || got == 0 {
			t.Errorf("%s links to the files of %d blocks of code, want all %d", l.page, got, want)
		}
		for _, listing := range listings {
			if listing[2] != readFile(t, listing[1]) {
				t.Errorf("the code in %s differs from %s; copy the file into the page", l.page, listing[1])
			}
		}

		const outputStart = "\n```\n\n```text\n"
		wants := []string{l.produce + outputStart + producerOutput, l.consume + outputStart + consumerOutput}
		if l.work != "" {
			wants = append(wants, l.work+outputStart+workerOutput, createQueue)
		}
		for _, want := range wants {
			if !strings.Contains(page, want) {
				t.Errorf("%s does not contain %q", l.page, want)
			}
		}
	}
}

// TestExamplesReadmeShowsTheUsers checks that the README shows the commands that startSecureCluster runs.
func TestExamplesReadmeShowsTheUsers(t *testing.T) {
	readme := readFile(t, "examples/README.md")
	for _, want := range []string{createShop, createBilling, createMailer} {
		if !strings.Contains(readme, want) {
			t.Errorf("examples/README.md does not contain %q", want)
		}
	}
}

// checkLanguage runs an example against an open cluster, and against a cluster with TLS and ACLs.
func checkLanguage(w workspace, name string) {
	l := languages[name]
	w.dir = filepath.Join(w.dir, name)
	if l.builtDir != "" {
		w.dir = filepath.Join(w.binDir, l.builtDir)
	}

	w.t.Run("open", func(t *testing.T) {
		w := w
		w.t = t
		w = w.withCluster(w.startCluster())
		w.shell("mrctl topic create orders")
		l.checkOrder(w, w, w)
		l.checkJobs(w, w)
	})

	w.t.Run("secure", func(t *testing.T) {
		w := w
		w.t = t
		admin, login := startSecureCluster(w)
		l.checkOrder(admin, login("shop"), login("billing"))
		l.checkJobs(admin, login("mailer"))

		cmd := login("billing").command("bash", "-c", l.produce)
		cmd.Stderr = nil
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), "User:billing") {
			t.Errorf("producing as billing: got error %v, want a denial that names the user\n%s", err, out)
		}
	})
}

// startSecureCluster returns a workspace that is logged in as the administrator, and a function that
// returns one for a user of the pages.
func startSecureCluster(w workspace) (admin workspace, login func(user string) workspace) {
	admin = w
	admin.dir = w.t.TempDir()
	path := func(name string) string { return filepath.Join(admin.dir, name) }
	admin.shell("umask 077; mrctl cert ca .; mrctl cert node . 1 127.0.0.1; echo password-of-root > root.pw")

	cluster := admin.startCluster("--nodes=1", "--client-tls-ca=ca.crt", "--client-tls-cert=node-1.crt",
		"--client-tls-key=node-1.key", "--authorization=on", "--admins=User:root", "--user=root",
		"--password-file=root.pw")
	cluster.RegistryURL = strings.Replace(cluster.RegistryURL, "http:", "https:", 1)
	admin = admin.withCluster(cluster).withEnv("MULTIRAFT_TLS_CA=ca.crt", "MULTIRAFT_USER=root",
		"MULTIRAFT_PASSWORD_FILE=root.pw")
	admin.shell("mrctl cluster authentication required; mrctl topic create orders")
	admin.shell(createShop + ";" + createBilling + ";" + createMailer)

	return admin, func(user string) workspace {
		password, err := os.ReadFile(path(user + ".pw"))
		testkit.Must(w.t, err)
		return w.withCluster(cluster).withEnv("KAFKA_CA_FILE="+path("ca.crt"), "KAFKA_USER="+user,
			"KAFKA_PASSWORD="+strings.TrimSpace(string(password)))
	}
}

// checkOrder produces an order and consumes it. The consumer must commit its offset, and leave the
// group after Ctrl-C.
func (l language) checkOrder(admin, producer, consumer workspace) {
	t := admin.t
	if got := producer.shell(l.produce); got != producerOutput {
		t.Errorf("the producer printed %q, want %q", got, producerOutput)
	}
	if got, want := admin.shell("mrctl consume orders --decode"), `{"item":"book"}`+"\n"; got != want {
		t.Errorf("mrctl decoded the record as %q, want %q", got, want)
	}

	cmd := consumer.command("bash", "-c", "exec "+l.consume)
	stdout, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	if got := consumer.readLine(bufio.NewReader(stdout)); got != consumerOutput {
		t.Errorf("the consumer printed %q, want %q", got, consumerOutput)
	}
	admin.awaitGroup("the consumer has committed its offset", `(?m)^orders +\d+ +1 +1 +0 `)

	testkit.Must(t, cmd.Process.Signal(os.Interrupt))
	if err := cmd.Wait(); cmd.ProcessState.ExitCode() != l.interruptedCode {
		t.Errorf("the consumer ended with %v after Ctrl-C, want exit code %d", err, l.interruptedCode)
	}
	admin.awaitGroup("the consumer has left the group", `(?m)^MEMBERS +0$`)
}

// checkJobs runs the queue worker, if there is one. Only the rejected job may become a dead letter.
func (l language) checkJobs(admin, worker workspace) {
	if l.work == "" {
		return
	}

	admin.shell(createQueue)
	lines, kill := worker.start("bash", "-c", "exec "+l.work)
	defer kill()
	if got := worker.readLine(lines) + worker.readLine(lines); got != workerOutput {
		admin.t.Errorf("the worker printed %q, want %q", got, workerOutput)
	}

	testkit.Eventually(admin.t, "the rejected job is a dead letter", func() error {
		if got := admin.shell("mrctl consume dlq.emails"); got != "not-an-address\n" {
			return fmt.Errorf("the dead-letter topic has %q", got)
		}
		return nil
	})
}

// awaitGroup waits until the description of the examples' consumer group matches a pattern.
func (w workspace) awaitGroup(what, pattern string) {
	w.t.Helper()
	testkit.Eventually(w.t, what, func() error {
		if out := w.shell("mrctl consumer describe billing"); !regexp.MustCompile(pattern).MatchString(out) {
			return fmt.Errorf("the group is:\n%s", out)
		}
		return nil
	})
}

func (w workspace) shell(script string) string {
	w.t.Helper()
	return w.run("", "bash", "-ec", script)
}

func (w workspace) withEnv(variables ...string) workspace {
	w.env = slices.Concat(w.env, variables)
	return w
}

func (w workspace) withCluster(c devCluster) workspace {
	return w.withEnv("KAFKA_BROKERS="+c.Brokers, "REGISTRY_URL="+c.RegistryURL, "MULTIRAFT_ADDR="+c.Addrs)
}
