package mirror

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	// sourceFile is the name that the documentation uses. mrctl runs in the file's directory.
	sourceFile = "old.properties"
	// waitTimeout is long enough for several JVMs to start on a busy machine.
	waitTimeout = 3 * time.Minute
	// pollInterval is long because most checks start a process or read a whole topic.
	pollInterval = 500 * time.Millisecond
)

// fixture is a Kafka broker (the source) and a multiraftd cluster (the target).
type fixture struct {
	dir            string // holds the logs of all processes
	broker         *broker
	cluster        *localcluster.Cluster
	source, target *kafkaClient
	mrctlOutput    strings.Builder // from all commands except the copiers
}

// smallMemoryFlag limits a batch to 9 MiB.
const smallMemoryFlag = "--memory=288MiB"

func newFixture(t *testing.T, b *broker, nodeFlags ...string) *fixture {
	if !strings.HasPrefix(b.properties, "bootstrap.servers=127.0.0.1:") {
		t.Fatalf("the source properties do not start with the test's broker:\n%s", b.properties)
	}

	f := &fixture{dir: t.ArtifactDir(), broker: b, source: b.newClient(t)}
	cluster, client := harness.StartCluster(t, f.dir, nodeFlags...)
	f.cluster = cluster
	f.target = newKafkaClient(client)
	writeFile(t, f.path(sourceFile), b.properties)

	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the end of copier.log:\n%s", localcluster.ReadLogTail(f.path("copier.log")))
		}
	})
	return f
}

func (f *fixture) path(name string) string { return filepath.Join(f.dir, name) }

func (f *fixture) tryMrctl(t *testing.T, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()

	cmd := f.cluster.MrctlCommand(ctx, args...)
	cmd.Dir = f.dir
	output, err := cmd.CombinedOutput()
	f.mrctlOutput.Write(output)
	return string(output), err
}

func (f *fixture) mrctl(t *testing.T, args ...string) string {
	t.Helper()
	output, err := f.tryMrctl(t, args...)
	if err != nil {
		t.Fatalf("mrctl %s: %v\n%s", strings.Join(args, " "), err, output)
	}
	return output
}

// startMrctl starts a command that must keep running until the test calls kill or ends.
func (f *fixture) startMrctl(t *testing.T, args ...string) (kill func()) {
	cmd := f.cluster.MrctlCommand(context.Background(), args...)
	cmd.Dir = f.dir
	process, err := localcluster.StartProcess(cmd, f.path("copier.log"))
	testkit.Must(t, err)

	kill = sync.OnceFunc(func() {
		if _, err := process.Kill(); err != nil {
			t.Errorf("kill the copier: %v", err)
		}
	})
	t.Cleanup(kill)
	return kill
}

func (f *fixture) startCopier(t *testing.T, flags ...string) (kill func()) {
	return f.startMrctl(t, append([]string{"mirror", "run", "--source", sourceFile}, flags...)...)
}

func (f *fixture) promote(t *testing.T, args ...string) {
	t.Helper()
	f.mrctl(t, append([]string{"mirror", "promote", "--source", sourceFile}, args...)...)
}

// waitForState waits until `mrctl mirror status` shows a topic or a consumer group in a state.
func (f *fixture) waitForState(t *testing.T, name, state string) {
	t.Helper()
	row := regexp.MustCompile(`(?m)^` + regexp.QuoteMeta(name) + ` +` + state + `\b`)
	waitUntil(t, name+" is "+state, func() error {
		if status := f.mrctl(t, "mirror", "status"); !row.MatchString(status) {
			return fmt.Errorf("the status is:\n%s", status)
		}
		return nil
	})
}

// waitForCopy waits until the target has reached the source's current end offsets.
func (f *fixture) waitForCopy(t *testing.T, topic string) {
	t.Helper()
	f.target.waitForEnds(t, topic, f.source.endOffsets(t, topic))
}

// checkIdentical compares the end offsets and the committed records of a topic in both clusters.
func (f *fixture) checkIdentical(t *testing.T, topic string) {
	t.Helper()
	checkEqual(t, "end offsets of "+topic, f.target.endOffsets(t, topic), f.source.endOffsets(t, topic))

	want := f.source.dump(t, topic)
	if len(want) == 0 {
		t.Errorf("source topic %s has no records", topic)
	}
	checkEqual(t, "records of "+topic, f.target.dump(t, topic), want)
	t.Logf("compared %d records of topic %s", len(want), topic)
}

func waitUntil(t *testing.T, what string, check func() error) {
	t.Helper()
	polls := time.Tick(pollInterval) // each check starts a process
	testkit.Eventually(t, what, func() error {
		err := check()
		if err != nil {
			<-polls
		}
		return err
	}, testkit.WaitTimeout(waitTimeout))
}

// checkEqual reports the first difference between two lists.
func checkEqual[T comparable](t *testing.T, what string, got, want []T) {
	t.Helper()
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Errorf("%s: element %d = %v, want %v", what, i, got[i], want[i])
			break
		}
	}

	if len(got) != len(want) {
		t.Errorf("%s: got %d elements, want %d", what, len(got), len(want))
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	content, err := os.ReadFile(path)
	testkit.Must(t, err)
	return string(content)
}

func writeFile(t *testing.T, path, content string) {
	t.Helper()
	testkit.Must(t, os.WriteFile(path, []byte(content), 0o600))
}
