package mirror

import (
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// driverPartitions is the number of partitions over which a driver spreads its values.
const driverPartitions = 3

// TestEarlyProducersWait checks that a producer that moves before the promotion waits for it, and
// loses or reorders no record. Each client has a topic of its name.
func TestEarlyProducersWait(t *testing.T) {
	t.Parallel()
	f := newFixture(t, startBroker(t))
	clients := []string{"java-classic", "librdkafka"}
	for _, client := range clients {
		f.source.CreateTopic(t, client, driverPartitions, nil)
		f.source.produce(t, client, keyed("from the source")...)
	}
	f.startCopier(t)

	var values []string
	want := [driverPartitions][]string{{"from the source", "from a producer that has not moved"}}
	for i := range 600 {
		values = append(values, strconv.Itoa(i))
		want[i%driverPartitions] = append(want[i%driverPartitions], values[i])
	}

	for _, client := range clients {
		f.waitForCopy(t, client)
		d := f.startDriver(t, client, f.target)
		d.send(t, client, "producer")
		d.waitForEvents(t, client, "ok", 1)
		d.send(t, client, "send", values...)

		sentAt := time.Now()
		testkit.Eventually(t, "the producer has waited for 5 s", func() bool {
			checkEqual(t, "early acknowledgments for "+client, d.events(t, client, "record"), nil)
			return time.Since(sentAt) >= 5*time.Second
		})

		f.source.produce(t, client, keyed("from a producer that has not moved")...)

		f.promote(t, client)
		d.waitForEvents(t, client, "record", len(values))
		checkEqual(t, "values of "+client, valuesOf(f.target.read(t, client)), slices.Concat(want[:]...))
	}
}
