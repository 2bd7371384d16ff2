package kafka_test

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// kafka-transactions find-hanging --broker-id asks one node about all of its replicas.
func TestDescribeProducersOnEveryReplica(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	c := startCluster(t, 3)
	f := c.createFetchTestTopic(t, "orders", 1)

	cl, err := kgo.NewClient(kgo.SeedBrokers(c.Nodes[1].KafkaAddrs()[0]), kgo.TransactionalID("hanging"))
	must(t, err)
	defer cl.Close()
	must(t, cl.BeginTransaction())
	must(t, cl.ProduceSync(f.ctx, &kgo.Record{Topic: f.name}).FirstErr())

	for _, id := range c.IDs() {
		testkit.Eventually(t, "the node lists the open transaction", func() error {
			resp := sendRequestToNode[*kmsg.DescribeProducersResponse](c, cl, int(id), &kmsg.DescribeProducersRequest{
				Topics: []kmsg.DescribeProducersRequestTopic{{Topic: f.name, Partitions: []int32{0}}},
			})

			p := resp.Topics[0].Partitions[0]
			if all := p.ActiveProducers; len(all) != 1 || all[0].CurrentTxnStartOffset != 0 ||
				all[0].CoordinatorEpoch != 0 {
				return fmt.Errorf("node %d responded %+v", id, p)
			}
			return nil
		})
	}
}
