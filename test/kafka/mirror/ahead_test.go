package mirror

import "testing"

// TestConsumersAheadOfCopyWait checks that a consumer whose offset has not been copied yet waits
// for it. The drivers would reset an invalid offset to the start of the partition.
func TestConsumersAheadOfCopyWait(t *testing.T) {
	t.Parallel()
	f := newFixture(t, startBroker(t))
	f.source.CreateTopic(t, inputTopic, 2, nil)
	c := &consumers{fixture: f}

	f.source.produce(t, inputTopic, c.newRecords(0, 0, 1)...)
	killCopier := f.startCopier(t)
	f.waitForCopy(t, inputTopic)
	killCopier()

	// Partition 0 ends at offset 10 here. The records of partition 1 show that a consumer fetches.
	groups := []string{"java-classic", "java-consumer", "librdkafka"}
	for _, group := range groups {
		f.target.commit(t, group, inputTopic, 0, 15)
		d := f.startDriver(t, group, f.target)
		d.send(t, group, "consumer")
		d.waitForEvents(t, group, "record", 5)
		c.drivers = append(c.drivers, d)
	}

	later := c.newRecords(0, 0)
	f.source.produce(t, inputTopic, later...)
	f.startCopier(t)

	for i, group := range groups {
		c.drivers[i].waitForEvents(t, group, "record", 10)
		checkEqual(t, "records received by "+group, c.drivers[i].events(t, group, "record")[5:], valuesOf(later[5:]))
	}
}
