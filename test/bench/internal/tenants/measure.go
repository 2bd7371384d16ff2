package tenants

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/churn"
)

const (
	steadyUser, steadyTopic = "steady", "steady"
	steadyInterval          = 10 * time.Millisecond
	steadyRecordBytes       = 1000
	widePartitions          = 500             // makes a Metadata response large
	settleTime              = 3 * time.Second // between runs
	topWaitMax              = 10 * time.Second
)

var quotas = []kmsg.AlterClientQuotasRequestEntryOp{
	{Key: "producer_byte_rate", Value: 100_000},
	{Key: "request_percentage", Value: 5},
	{Key: "controller_mutation_rate", Value: 5},
}

type bench struct {
	options
	cluster       *harness.Cluster
	password      string
	admin, steady *kgo.Client
}

func newBench(ctx context.Context, c *harness.Cluster, o options) (b *bench, err error) {
	b = &bench{options: o, cluster: c, password: rand.Text()}
	if b.admin, err = c.Connect(); err != nil {
		return nil, err
	}

	b.steady, err = b.connect(steadyUser, kgo.DefaultProduceTopic(steadyTopic), kgo.ProducerLinger(0),
		kgo.RecordPartitioner(kgo.RoundRobinPartitioner()), kgo.ProducerBatchCompression(kgo.ZstdCompression()))
	if err != nil {
		b.admin.Close()
		return nil, err
	}

	topics := map[string]int{steadyTopic: harness.ServerCount, "careless": 1, "wide": widePartitions}
	for topic, partitions := range topics { // the order does not matter
		_, createErr := harness.CreateTopic(ctx, b.admin, topic, partitions)
		err = errors.Join(err, createErr)
	}
	if err = errors.Join(err, b.createUser(ctx, steadyUser, false)); err != nil {
		b.close()
		return nil, err
	}
	return b, nil
}

func (b *bench) close() {
	b.admin.Close()
	b.steady.Close()
}

func (b *bench) connect(user string, opts ...kgo.Opt) (*kgo.Client, error) {
	return b.cluster.Connect(append(opts, kgo.SeedBrokers(b.cluster.SASLBrokers...),
		kgo.SASL(scram.Auth{User: user, Pass: b.password}.AsSha256Mechanism()))...)
}

// createUser also waits for the brokers to learn of the user.
func (b *bench) createUser(ctx context.Context, name string, hasQuotas bool) error {
	if err := harness.CreateSCRAMUser(ctx, b.admin, name, b.password); err != nil {
		return err
	}

	if hasQuotas {
		req := kmsg.NewPtrAlterClientQuotasRequest()
		req.Entries = []kmsg.AlterClientQuotasRequestEntry{
			{Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: &name}}, Ops: quotas},
		}
		resp, err := req.RequestWith(ctx, b.admin)
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(resp.Entries[0].ErrorCode); err != nil {
			return err
		}
	}
	return harness.Sleep(ctx, settleTime)
}

// steadyP99Millis produces at a fixed rate for one run. A record's latency counts from when it was due.
func (b *bench) steadyP99Millis(ctx context.Context) (float64, error) {
	latencies := make([]time.Duration, b.duration/steadyInterval)
	errs := make([]error, len(latencies))
	var wg sync.WaitGroup

	start := time.Now()
	for i := range latencies {
		due := start.Add(time.Duration(i) * steadyInterval)
		if errs[i] = harness.Sleep(ctx, time.Until(due)); errs[i] != nil {
			break
		}

		wg.Add(1)
		b.steady.Produce(ctx, &kgo.Record{Value: make([]byte, steadyRecordBytes)}, func(_ *kgo.Record, err error) {
			latencies[i], errs[i] = time.Since(due), err
			wg.Done()
		})
	}

	wg.Wait()
	slices.Sort(latencies)
	return latencies[len(latencies)*99/100].Seconds() * 1000, errors.Join(errs...)
}

type result struct {
	p99Millis, loopRate, failureRate float64
	namedAfter                       string
	lastFailure                      any
}

func (b *bench) measureLoop(ctx context.Context, l loop, hasQuotas bool) (r result, err error) {
	user := fmt.Sprintf("%s-%v", l.name, hasQuotas)
	if err := b.createUser(ctx, user, hasQuotas); err != nil {
		return r, err
	}

	clients, err := b.connectCareless(ctx, user)
	for _, c := range clients {
		defer c.Close()
	}
	if err != nil {
		return r, err
	}

	running, stop := context.WithCancel(ctx)
	var successes, failures atomic.Int64
	var lastFailure atomic.Value
	var wg sync.WaitGroup
	for _, c := range clients {
		wg.Go(func() {
			for err := l.once(running, c); running.Err() == nil; err = l.once(running, c) {
				if err == nil {
					successes.Add(1)
				} else {
					failures.Add(1)
					lastFailure.Store(err.Error())
				}
			}
		})
	}

	var topErr error
	wg.Go(func() { r.namedAfter, topErr = b.awaitFirstInTop(ctx, user) })
	p99, err := b.steadyP99Millis(ctx)
	stop()
	wg.Wait()

	r.p99Millis, r.lastFailure = p99, lastFailure.Load()
	r.loopRate = float64(successes.Load()) / b.duration.Seconds()
	r.failureRate = float64(failures.Load()) / b.duration.Seconds()
	return r, errors.Join(err, topErr)
}

func (b *bench) connectCareless(ctx context.Context, user string) (clients []*carelessClient, err error) {
	topic, err := churn.Client{Client: b.admin}.DescribeTopic(ctx, "careless")
	connect := func() (*kgo.Client, error) { return b.connect(user, kgo.RequestRetries(3)) }
	for err == nil && len(clients) < b.clients {
		var cl *kgo.Client
		if cl, err = connect(); err == nil {
			clients = append(clients, &carelessClient{churn.Client{Client: cl}, topic, connect})
			err = cl.Ping(ctx)
		}
	}
	return clients, errors.Join(err, harness.Sleep(ctx, settleTime))
}

// awaitFirstInTop returns the seconds until "mrctl top" lists the user first, or "" for Kafka.
func (b *bench) awaitFirstInTop(ctx context.Context, user string) (string, error) {
	if b.cluster.Nodes == nil {
		return "", nil
	}

	for start := time.Now(); time.Since(start) < topWaitMax; {
		if err := harness.Sleep(ctx, 2*time.Second); err != nil {
			return "", err
		}

		var top struct {
			Users []struct {
				User string `json:"user"`
			} `json:"users"`
		}
		out, err := b.cluster.Nodes.MrctlCommand(ctx, "top", "-o", "json").Output()
		if err = errors.Join(err, json.Unmarshal(out, &top)); err != nil {
			return "", fmt.Errorf("mrctl top: %w", err)
		}
		if len(top.Users) > 0 && top.Users[0].User == user {
			return fmt.Sprintf("%.1f", time.Since(start).Seconds()), nil
		}
	}
	return "not named", nil
}
