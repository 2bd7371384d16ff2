package kafka_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// Apache Kafka would acknowledge this record, which only the leader has.
func TestProduceWithAcksOneNeedsMajority(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 2)
		c.createTopic("t", 1)
		_, err := c.goClient.TransferLeader(c.ctx, "t", 0, 1)
		must(t, err)

		w := c.dialAsLibrary("test")
		req := produceRequestFor("t", encodeProducerBatch(t, recordbatch.None, "v"))
		req.Acks = 1
		wantProduceResults(t, w.sendProduce(req), "OK 0 0")

		c.Stop(2)
		wantProduceResults(t, w.sendProduce(req), kerr.NotEnoughReplicasAfterAppend.Message+" -1 0")
	})
}
