package apps

import (
	"fmt"
	"testing"
)

// counterAppProperties is a format string for the Kafka Streams configuration. Its arguments are
// the bootstrap servers and the state directory.
const counterAppProperties = `
application.id = counter
processing.guarantee = exactly_once_v2
bootstrap.servers = %s
state.dir = %s

# Write every count to the output.
statestore.cache.max.bytes = 0

# With static membership, a new instance does not wait for the session of the killed one to expire.
group.instance.id = only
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
	start := func() {
		p.startApplication(t, "streams-counts", fmt.Sprintf(counterAppProperties, p.bootstrapServers(), t.TempDir()),
			p.pauseFile)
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
