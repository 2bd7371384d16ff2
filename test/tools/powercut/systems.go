package main

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/multiraftd/multiraftd/test/apachekafka"
	"github.com/multiraftd/multiraftd/test/localcluster"
)

const serverCount = 3

// cluster is three servers that store their data on the simulated disk.
type cluster interface {
	// start starts or restarts all servers.
	start(context.Context) error
	// kill kills all servers at the same moment.
	kill() error
}

// place holds the directories and addresses for a cluster.
type place struct {
	bin, disk, dir string   // directories for binaries, data and everything else
	clients, peers []string // addresses
}

func (p *place) findAddresses() error {
	base, err := localcluster.FreePorts(2 * serverCount)
	for i := range serverCount {
		p.clients = append(p.clients, fmt.Sprintf("127.0.0.1:%d", base+i))
		p.peers = append(p.peers, fmt.Sprintf("127.0.0.1:%d", base+serverCount+i))
	}
	return err
}

type system struct {
	name string
	make func(context.Context, place) (cluster, error)
}

var systems = []system{
	{"multiraftd", makeOurs},
	{"kafka-flush", makeKafka("min.insync.replicas=2", "log.flush.interval.messages=1")},
	{"kafka-default", makeKafka("min.insync.replicas=2")},
}

type ours struct{ *localcluster.Cluster }

func makeOurs(_ context.Context, at place) (cluster, error) {
	flags := make(map[int][]string)
	for i, addr := range at.clients {
		flags[i+1] = []string{"--kafka-addr", addr}
	}
	c, err := localcluster.New(localcluster.Config{Bin: at.bin, Dir: at.disk, NodeFlags: flags})
	return ours{c}, err
}

func (o ours) start(ctx context.Context) error {
	if err := o.StartAll(); err != nil {
		return err
	}
	return o.Healthy(ctx)
}

func (o ours) kill() error { return o.KillAll() }

type kafka struct {
	apachekafka.Servers
	processes []*localcluster.Process
}

func makeKafka(settings ...string) func(context.Context, place) (cluster, error) {
	return func(ctx context.Context, at place) (cluster, error) {
		k := &kafka{Servers: apachekafka.Servers{Lib: filepath.Join(at.bin, "peers", "kafka"), Dir: at.dir, Data: at.disk,
			Brokers: at.clients, Controllers: at.peers, Settings: settings}}
		return k, k.Format(ctx)
	}
}

// start does not wait for readiness, because the clients retry.
func (k *kafka) start(context.Context) error {
	k.processes = nil
	for i := range serverCount {
		p, err := k.Start(i, filepath.Join(k.Dir, fmt.Sprintf("server%d.log", i+1)))
		if err != nil {
			return err
		}
		k.processes = append(k.processes, p)
	}
	return nil
}

func (k *kafka) kill() error { return localcluster.KillAll(k.processes...) }
