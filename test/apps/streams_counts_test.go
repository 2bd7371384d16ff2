package apps

import (
	"fmt"
	"testing"
)

// countsProperties takes the bootstrap servers and the state directory.
const countsProperties = `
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
// count once, although it and its transaction coordinator are killed during a transaction.
//
// The second instance has an empty state directory, and therefore another transactional ID. The open
// transaction ends only by its timeout, and the counts come from a changelog with aborted records.
func TestStreamsExactlyOnce(t *testing.T) {
	p := newPipeline(t)
	start := func() {
		p.startApplication(t, "streams-counts", fmt.Sprintf(countsProperties, p.bootstrapServers(), t.TempDir()), p.pauseFile)
	}
	start()
	p.checkProgress(t)

	p.pause(t)
	p.checkCoordinatorFailover(t, p.waitForLastValue(t))

	p.pause(t)
	open := p.waitForLastValue(t)
	p.killCoordinator(t, open)
	p.application.Kill(t)
	p.resume(t)
	start()
	p.checkRecovery(t, open)
}
