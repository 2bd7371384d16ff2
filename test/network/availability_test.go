package network

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/probe"
)

// stallMax is how long one faulty link may delay any client.
const stallMax = 10 * time.Second

const queue = "jobs"

// newClient is a client that starts at one node. Its name is unique in the test.
type newClient struct {
	*cluster
	ctx  context.Context
	node raftcore.NodeID
	name string
}

// checkAvailable starts clients of every kind at each given node, or at all nodes. Each must finish
// its work within stallMax.
func (c *cluster) checkAvailable(when string, ids ...raftcore.NodeID) {
	c.t.Helper()
	if len(ids) == 0 {
		ids = c.IDs()
	}

	ctx, cancel := context.WithTimeout(c.t.Context(), stallMax)
	defer cancel()

	var clients sync.WaitGroup
	var mu sync.Mutex
	for _, id := range ids {
		for kind, run := range map[string]func(newClient) ([]string, error){
			"produce": newClient.produce, "transact": newClient.transact, "append": newClient.appendWithGo,
			"group": newClient.consumeAndCommit, "queue": newClient.workOnJob, "registry": newClient.registerSchema,
		} {
			p := newClient{c, ctx, id, fmt.Sprintf("%s-%d-%d", kind, id, time.Now().UnixMilli())}
			clients.Go(func() {
				values, err := run(p)
				if err != nil {
					c.t.Errorf("%s: %s at node %d = %v, want success within %v", when, kind, id, err, stallMax)
				}

				mu.Lock()
				defer mu.Unlock()
				c.acknowledged = append(c.acknowledged, values...)
			})
		}
	}

	clients.Wait()
	if c.t.Failed() {
		c.t.FailNow()
	}
}

// prepareClients creates what the clients need besides the topic.
func (c *cluster) prepareClients() {
	ctx := testkit.Context(c.t)
	_, _, err := c.admin.CreateTopicOf(ctx, [client.RequestIDBytes]byte{2},
		client.NewTopic{Name: queue, Partitions: uint32(len(c.IDs())), Replicas: 3})
	c.must(err)
	_, err = c.admin.Queues().Create(ctx, queue, []string{queue},
		map[string]string{"share.auto.offset.reset": "earliest"})
	c.must(err)
	c.checkAvailable("without a fault")
}

func (p newClient) kafka() probe.Kafka {
	return probe.Kafka{Options: p.kafkaOptionsAt(p.node), Topic: topic, Partitions: p.partitions, Name: p.name}
}

func (p newClient) produce() ([]string, error)  { return p.kafka().Values(), p.kafka().Produce(p.ctx) }
func (p newClient) transact() ([]string, error) { return p.kafka().Values(), p.kafka().Transact(p.ctx) }

func (p newClient) appendWithGo() (values []string, err error) {
	cl := p.openAt(p.node, appUser)
	defer func() { err = errors.Join(err, cl.Close()) }()

	producer, err := cl.NewProducer(p.ctx, topic, client.ProducerConfig{})
	if err != nil {
		return nil, err
	}

	for i := range p.partitions {
		values = append(values, fmt.Sprintf("%s-%d", p.name, i))
		if _, err := producer.Append(p.ctx, i, client.Record{Value: []byte(values[i])}); err != nil {
			return nil, errors.Join(err, producer.Close(p.ctx))
		}
	}
	return values, producer.Close(p.ctx)
}

func (p newClient) consumeAndCommit() ([]string, error) {
	return nil, p.kafka().ConsumeAndCommit(p.ctx)
}

// workOnJob adds a job to each partition, and accepts any one.
func (p newClient) workOnJob() (_ []string, err error) {
	cl := p.openAt(p.node, appUser)
	defer func() { err = errors.Join(err, cl.Close()) }()

	producer, err := cl.NewProducer(p.ctx, queue, client.ProducerConfig{})
	if err != nil {
		return nil, err
	}
	for i := range p.IDs() {
		_, appendErr := producer.Append(p.ctx, i, client.Record{Value: []byte(p.name)})
		err = errors.Join(err, appendErr)
	}
	if err := errors.Join(err, producer.Close(p.ctx)); err != nil {
		return nil, err
	}

	for {
		resp, err := cl.Queues().Receive(p.ctx, &multiraftv1.ReceiveRequest{Group: queue, MaxRecords: 1, WaitMs: 500})
		if err != nil {
			return nil, err
		}

		if jobs := resp.GetRecords(); len(jobs) > 0 {
			_, err := cl.Queues().Acknowledge(p.ctx, queue, jobs[0].GetReceipt(),
				multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_ACCEPT)
			return nil, err
		}
	}
}

func (p newClient) registerSchema() ([]string, error) {
	transport := &http.Transport{DialContext: testkit.NetworkOf(p.t).DialContext, TLSClientConfig: p.tls}
	return nil, probe.RegisterSchema(p.ctx, transport, p.rootURL(p.node), p.name)
}

// checkRecords checks that the topic has exactly the acknowledged records.
func (c *cluster) checkRecords() {
	c.t.Helper()
	ctx := testkit.Context(c.t)

	var stored []string
	for i := range c.partitions {
		r, err := c.admin.NewReader(ctx, topic, client.ReadConfig{Partition: uint32(i)})
		c.must(err)
		for record, err := range r.All(ctx) {
			c.must(err)
			stored = append(stored, string(record.Value))
		}
		c.must(r.Close())
	}

	slices.Sort(stored)
	slices.Sort(c.acknowledged)
	if !slices.Equal(stored, c.acknowledged) {
		c.t.Errorf("the topic has %d records, want the %d acknowledged ones", len(stored), len(c.acknowledged))
	}
}
