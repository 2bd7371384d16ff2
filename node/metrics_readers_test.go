package node

import (
	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// stallReader requests more data than the connection can buffer, and reads only one record.
func (m *metricsFixture) stallReader() {
	r, err := m.client.NewReader(m.ctx, "kept", client.ReadConfig{})
	must(m.t, err)
	_, err = r.Next(m.ctx)
	must(m.t, err)
	testkit.Eventually(m.t, "the node buffers responses for the stalled reader",
		m.metricsChangedCondition("held_for_clients_bytes"))
	must(m.t, r.Close())
}

func (m *metricsFixture) followProducer() {
	m.createTopic("followed", 1, client.Retention{})
	r, err := m.client.NewReader(m.ctx, "followed", client.ReadConfig{Follow: true})
	must(m.t, err)

	testkit.Eventually(m.t, "the reader gets a record from memory", func() bool {
		m.appendRecords("followed", 0, 1, 100)
		_, err = r.Next(m.ctx)
		must(m.t, err)
		return m.metricsChangedCondition("log_memory_read_bytes_total")()
	})
	must(m.t, r.Close())
}
