package kafka_test

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// dialNewLeader makes node 1 the leader of partition 0, and connects to it. A transfer can end
// before the new leader has published its role.
func (c *cluster) dialNewLeader(topic string) *rawConn {
	c.t.Helper()
	_, err := c.goClient.TransferLeader(c.ctx, topic, 0, 1)
	must(c.t, err)

	w := c.dialAsLibrary("test")
	testkit.Eventually(c.t, "node 1 reports itself as leader", func() bool { return w.partitionLeaders(topic)[0] == 1 })
	return w
}

// Apache Kafka would acknowledge this record, which only the leader has.
func TestProduceWithAcksOneNeedsMajority(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 2)
		c.createTopic("t", 1)

		w := c.dialNewLeader("t")
		req := produceRequestFor("t", encodeProducerBatch(t, recordbatch.None, "v"))
		req.Acks = 1
		wantProduceResults(t, w.sendProduce(req), "OK 0 0")

		c.Stop(2)
		wantProduceResults(t, w.sendProduce(req), kerr.NotEnoughReplicasAfterAppend.Message+" -1 0")
	})
}

func TestProduceToleratesOnlyMinorityDown(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for _, x := range []struct{ replicas, majority int }{{3, 2}, {5, 3}, {7, 4}} {
		t.Run(fmt.Sprint("replicas=", x.replicas), func(t *testing.T) {
			testkit.WithFakeClock(t, func(t *testing.T) {
				c := startCluster(t, 3, withStableLeaders)
				c.awaitCoordinators()
				for range x.replicas - 3 {
					c.AddNode(withStableLeaders)
				}

				c.createTopic("t", 1)
				c.awaitHealthy()
				c.ctx = testkit.Context(t)

				w := c.dialNewLeader("t")
				req := produceRequestFor("t", encodeProducerBatch(t, recordbatch.None, "v"))
				wantProduceResults(t, w.sendProduce(req), "OK 0 0")

				c.Stop(c.IDs()[x.majority:]...)
				wantProduceResults(t, w.sendProduce(req), "OK 1 0")

				c.Stop(2)
				wantProduceResults(t, w.sendProduce(req), kerr.NotEnoughReplicasAfterAppend.Message+" -1 0")
			})
		})
	}
}
