package mirror

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// driver is a process of a Kafka client library. test/kafka/survival describes its protocol.
type driver struct {
	input               io.Writer
	outputFile, logFile string
	// stop ends the process. Its consumers do not leave their groups.
	stop func()
}

func driverCommand(t *testing.T, client string) []string {
	bin := harness.BinDir(t)
	dir := filepath.Join(bin, "survival")
	switch client {
	case "librdkafka":
		return []string{dir + "/python/bin/python", dir + "/python/drive_librdkafka.py"}
	case "franz-go":
		return []string{dir + "/go", client}
	case "kafkajs":
		return []string{"node", dir + "/node/driver.mjs"}
	default:
		classPath := dir + "/java:" + bin + "/kafka/server/*"
		protocol := "-Dgroup.protocol=" + strings.TrimPrefix(client, "java-")
		return slices.Concat([]string{"java", "-cp", classPath, protocol}, harness.JVMOptions, []string{"Driver"})
	}
}

func (f *fixture) startDriver(t *testing.T, client string, cluster *kafkaClient) *driver {
	output, err := os.CreateTemp(f.dir, client+"-*.out")
	testkit.Must(t, err)
	log, err := os.Create(output.Name() + ".log")
	testkit.Must(t, err)

	args := append(driverCommand(t, client), cluster.bootstrapServers())
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout = output
	cmd.Stderr = log
	input, err := cmd.StdinPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())

	stop := sync.OnceFunc(func() {
		if err := errors.Join(input.Close(), cmd.Wait(), output.Close(), log.Close()); err != nil {
			t.Errorf("stop the %s driver: %v\n%s", client, err, localcluster.ReadLogTail(log.Name()))
		}
	})
	t.Cleanup(stop)
	return &driver{input: input, outputFile: output.Name(), logFile: log.Name(), stop: stop}
}

func (d *driver) send(t *testing.T, object, command string, args ...string) {
	_, err := fmt.Fprintln(d.input, strings.Join(append([]string{object, command}, args...), " "))
	testkit.Must(t, err)
}

// events returns the text of an object's output lines of one kind. It ends the test if the object
// has reported an error.
func (d *driver) events(t *testing.T, object, kind string) (texts []string) {
	t.Helper()
	for line := range strings.Lines(readFile(t, d.outputFile)) {
		fields := strings.Fields(line)
		if !strings.HasSuffix(line, "\n") || fields[0] != object {
			continue
		}

		switch fields[1] {
		case kind:
			texts = append(texts, strings.Join(fields[2:], " "))
		case "error", "retriable", "warning":
			t.Fatalf("a driver reported: %s", line)
		}
	}
	return texts
}

func (d *driver) waitForEvents(t *testing.T, object, kind string, count int) {
	t.Helper()
	waitUntil(t, fmt.Sprintf("%s has reported %q %d times", object, kind, count), func() error {
		if got := d.events(t, object, kind); len(got) < count {
			return fmt.Errorf("got %q; the end of the log:\n%s", got, localcluster.ReadLogTail(d.logFile))
		}
		return nil
	})
}
