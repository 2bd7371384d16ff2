package apps

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// workerProperties is a format string for a Kafka Connect worker's configuration. Its arguments are
// the bootstrap servers and the URL of the worker's REST API.
const workerProperties = `
group.id = workers
exactly.once.source.support = enabled
bootstrap.servers = %s
listeners = %s
key.converter = org.apache.kafka.connect.storage.StringConverter
value.converter = org.apache.kafka.connect.storage.StringConverter
config.storage.topic = connect-configs
offset.storage.topic = connect-offsets
status.storage.topic = connect-status
plugin.discovery = service_load

# Take over from a killed worker within seconds.
session.timeout.ms = 6000
heartbeat.interval.ms = 1000
scheduled.rebalance.max.delay.ms = 0
`

// TestConnectExactlyOnce checks that a source connector with exactly-once support writes each
// record once, although its worker and its transaction coordinator are killed during a transaction.
//
// The task on the restarted worker has the same transactional ID, so it aborts the open
// transaction. It then continues from the source offset that was committed together with the last
// records.
func TestConnectExactlyOnce(t *testing.T) {
	p := newPipeline(t)
	input, err := os.Create(filepath.Join(p.dir, "input"))
	testkit.Must(t, err)
	t.Cleanup(func() { testkit.Must(t, input.Close()) })
	p.writeInput = func(t *testing.T, lines []string) {
		_, err := fmt.Fprintln(input, strings.Join(lines, "\n"))
		testkit.Must(t, err)
	}

	url := startWorker(t, p)
	createConnector(t, p, url, input.Name())
	p.checkProcessesNewInput(t)

	p.pause(t)
	open := p.waitForNewestValueInOutput(t)
	p.checkCoordinatorFailover(t, open)
	p.checkCommitted(t, open, true)

	p.pause(t)
	open = p.waitForNewestValueInOutput(t)
	p.killCoordinator(t, open)
	p.application.Kill(t)
	p.resume(t)
	startWorker(t, p)
	p.checkRecovery(t, open)
}

// startWorker starts a Connect worker, and returns the URL of its REST API.
func startWorker(t *testing.T, p *pipeline) string {
	t.Helper()
	port, err := localcluster.FreePorts(1)
	testkit.Must(t, err)
	url := fmt.Sprintf("http://127.0.0.1:%d", port)
	p.startApplication(t, "connect", fmt.Sprintf(workerProperties, p.bootstrapServers(), url))
	return url
}

func createConnector(t *testing.T, p *pipeline, workerURL, inputFile string) {
	t.Helper()
	p.application.WaitUntil(t, "the worker is healthy", func() error {
		return harness.CallWorker(t, http.MethodGet, workerURL+"/health", nil)
	})

	settings, err := json.Marshal(map[string]string{
		"connector.class":      "Main$LineConnector",
		"exactly.once.support": "required",
		"transaction.boundary": "connector",
		"input.file":           inputFile,
		"pause.file":           p.pauseFile,
	})
	testkit.Must(t, err)
	testkit.Must(t, harness.CallWorker(t, http.MethodPut, workerURL+"/connectors/lines/config", settings))
}
