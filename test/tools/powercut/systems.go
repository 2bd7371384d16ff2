package main

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/multiraftd/multiraftd/test/testkit/apachekafka"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const serverCount = 3

// cluster is three servers that store their data on the simulated disk.
type cluster interface {
	// start starts or restarts all servers.
	start(context.Context) error
	// kill kills all servers at the same moment.
	kill() error
}

// clusterLayout holds the directories and addresses for a cluster.
type clusterLayout struct {
	binDir, dataDir, workDir string // directories for binaries, data and everything else
	clientAddrs, peerAddrs   []string
}

func (p *clusterLayout) allocateAddresses() error {
	base, err := localcluster.FreePorts(2 * serverCount)
	for i := range serverCount {
		p.clientAddrs = append(p.clientAddrs, fmt.Sprintf("127.0.0.1:%d", base+i))
		p.peerAddrs = append(p.peerAddrs, fmt.Sprintf("127.0.0.1:%d", base+serverCount+i))
	}
	return err
}

type systemUnderTest struct {
	name       string
	newCluster func(context.Context, clusterLayout) (cluster, error)
	diskBytes  uint64 // the size that the disk reports, unless it is 0
}

func (s systemUnderTest) isKafka() bool { return strings.HasPrefix(s.name, "kafka") }

var systemsUnderTest = []systemUnderTest{
	{"multiraftd", newMultiraftdCluster, 0},
	{"multiraftd-sealing", newSealingCluster, smallDiskBytes},
	{"multiraftd-reusing", newReusingCluster, smallDiskBytes},
	{"multiraftd-converting", newConvertingCluster, smallDiskBytes},
	{"kafka-flush", kafkaClusterFactory("min.insync.replicas=2", "log.flush.interval.messages=1"), 0},
	{"kafka-default", kafkaClusterFactory("min.insync.replicas=2"), 0},
}

type multiraftdCluster struct{ *localcluster.Cluster }

func newMultiraftdCluster(_ context.Context, layout clusterLayout) (cluster, error) {
	flags := make(map[int][]string)
	for i, addr := range layout.clientAddrs {
		flags[i+1] = []string{"--kafka-addr", addr}
	}
	c, err := localcluster.New(localcluster.Config{Bin: layout.binDir, Dir: layout.dataDir, NodeFlags: flags})
	return multiraftdCluster{c}, err
}

func (o multiraftdCluster) start(ctx context.Context) error {
	if err := o.StartAll(); err != nil {
		return err
	}
	return o.WaitHealthy(ctx)
}

func (o multiraftdCluster) kill() error { return o.KillAll() }

type kafkaCluster struct {
	apachekafka.Servers
	processes []*localcluster.Process
}

func kafkaClusterFactory(settings ...string) func(context.Context, clusterLayout) (cluster, error) {
	return func(ctx context.Context, layout clusterLayout) (cluster, error) {
		k := &kafkaCluster{
			Servers: apachekafka.Servers{
				JARDir:          filepath.Join(layout.binDir, "kafka", "server"),
				Dir:             layout.workDir,
				DataDir:         layout.dataDir,
				BrokerAddrs:     layout.clientAddrs,
				ControllerAddrs: layout.peerAddrs,
				Settings:        settings,
			},
		}
		return k, k.Format(ctx)
	}
}

// start starts the Kafka brokers. It does not wait until they are ready, because the clients retry.
func (k *kafkaCluster) start(context.Context) error {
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

func (k *kafkaCluster) kill() error { return localcluster.KillAll(k.processes...) }
