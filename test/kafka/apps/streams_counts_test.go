package apps

import (
	"fmt"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit/manual"
)

const streamsPagePath = "../../../docs/streams.md"

// counterAppOverrides is a format string for the properties that follow, and thus override, those of
// docs/streams.md. Its arguments are the bootstrap servers and the state directory.
const counterAppOverrides = `
bootstrap.servers = %s
state.dir = %s

# Write every count to the output.
statestore.cache.max.bytes = 0
`

// TestStreamsExactlyOnce checks that a Kafka Streams application with exactly_once_v2 outputs each
// count once, although the application and its transaction coordinator are killed during a
// transaction.
//
// The restarted application has an empty state directory, and therefore a different transactional
// ID. It cannot abort the old transaction, which ends only when it times out. The application must
// restore its counts from a changelog that contains aborted records.
func TestStreamsExactlyOnce(t *testing.T) {
	p := newPipeline(t)
	documented := manual.Read(t, streamsPagePath).Blocks(t, "Kafka Streams", "properties", 1)[0]
	start := func() {
		overrides := fmt.Sprintf(counterAppOverrides, p.bootstrapServers(), t.TempDir())
		p.startApplication(t, "streams-counts", documented+overrides, p.pauseFile)
	}
	start()
	p.checkProcessesNewInput(t)

	p.pause(t)
	p.checkCoordinatorFailover(t, p.waitForNewestValueInOutput(t))

	p.pause(t)
	open := p.waitForNewestValueInOutput(t)
	p.killCoordinator(t, open)
	p.application.Kill(t)
	p.resume(t)
	start()
	p.checkRecovery(t, open)
}
