package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/probe"
)

const probeTopic = "probes"

// probeTask is the work of one new client.
type probeTask struct {
	name, kind        string
	node              int
	seedBroker, queue string
}

// prober starts new clients of every library at every node.
type prober struct {
	cluster      *routedCluster
	runByLibrary map[string]func(context.Context, probeTask) error
	processes    []*probeProcess
	rounds       int
	acknowledged []string
}

func (c *routedCluster) startProber(ctx context.Context, binDir string) (*prober, error) {
	p := &prober{cluster: c}
	p.runByLibrary = map[string]func(context.Context, probeTask) error{"franz-go": p.runWithFranzGo}
	if err := c.createTopic(ctx, probeTopic); err != nil {
		return nil, err
	}

	in := func(path string) string { return filepath.Join(binDir, path) }
	classPath := in("links") + ":" + in("kafka/server/*")
	for library, command := range map[string][]string{
		// The client looks up each broker's name for SASL, and the network has no name server.
		"java":       {"java", "-Djdk.net.hosts.file=/dev/null", "-cp", classPath, "Probe"},
		"librdkafka": {in("survival/python/bin/python"), in("links/probe.py")},
	} {
		process, err := c.startProbeProcess(ctx, library, command...)
		if err != nil {
			return nil, errors.Join(err, p.close())
		}
		p.processes, p.runByLibrary[library] = append(p.processes, process), process.run
	}

	for library := range p.runByLibrary {
		for id := 1; id <= c.size; id++ {
			_, err := c.runMrctl(ctx, "queue", "create", probeQueueName(library, id), "--topic", probeTopic)
			if err != nil {
				return nil, errors.Join(err, p.close())
			}
		}
	}
	return p, nil
}

func probeQueueName(library string, node int) string { return fmt.Sprintf("%s-%d", library, node) }

func (p *prober) close() (err error) {
	for _, process := range p.processes {
		err = errors.Join(err, process.close())
	}
	return err
}

// runRound runs every kind of task at the same time, and returns how long the slowest took.
func (p *prober) runRound(ctx context.Context, limit time.Duration) (slowest time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()

	var tasks sync.WaitGroup
	var mu sync.Mutex
	var slowestName string
	began := time.Now()
	start := func(t probeTask, run func(context.Context, probeTask) error) {
		tasks.Go(func() {
			taskErr := run(ctx, t)
			mu.Lock()
			defer mu.Unlock()

			slowest, slowestName = time.Since(began), t.name
			if taskErr != nil {
				err = errors.Join(err, fmt.Errorf("%s did not succeed within %v: %w", t.name, limit, taskErr))
			} else if t.kind == "produce" || t.kind == "transact" {
				p.acknowledged = append(p.acknowledged, p.kafkaProbe(t).Values()...)
			}
		})
	}

	p.rounds++
	for id := 1; id <= p.cluster.size; id++ {
		start(p.newTask("http", "registry", id), p.registerSchema)
		for library, run := range p.runByLibrary {
			for _, kind := range []string{"produce", "transact", "group", "queue"} {
				start(p.newTask(library, kind, id), run)
			}
		}
	}

	tasks.Wait()
	logProgress("the slowest client is %s, with %s", slowestName, formatSeconds(slowest))
	return slowest, err
}

func (p *prober) newTask(library, kind string, node int) probeTask {
	return probeTask{
		name: fmt.Sprintf("%s-%s-node%d-round%d", library, kind, node, p.rounds), kind: kind,
		node: node, seedBroker: p.cluster.kafkaAddr(node), queue: probeQueueName(library, node),
	}
}

func (p *prober) kafkaProbe(t probeTask) probe.Kafka {
	return probe.Kafka{
		Options: p.cluster.kafkaOptions(t.node),
		Topic:   probeTopic, Partitions: p.cluster.partitions(), Name: t.name,
	}
}

func (p *prober) runWithFranzGo(ctx context.Context, t probeTask) error {
	switch k := p.kafkaProbe(t); t.kind {
	case "produce":
		return k.Produce(ctx)
	case "transact":
		return k.Transact(ctx)
	case "group":
		return k.ConsumeAndCommit(ctx)
	default:
		return k.AcceptJobs(ctx, t.queue)
	}
}

func (p *prober) registerSchema(ctx context.Context, t probeTask) error {
	c := p.cluster
	transport := &http.Transport{DialContext: c.network.DialContext, TLSClientConfig: c.tls}
	return probe.RegisterSchema(ctx, transport, fmt.Sprintf("https://%s:%s@%s", rootUser, password, c.HTTPAddr(t.node)),
		t.name)
}
