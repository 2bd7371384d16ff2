package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/apachekafka"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	systemMultiraftd = "multiraftd"
	systemKafka      = "kafka"
	nodeCount        = 3
)

var racks = []string{"a", "b", "c"}

// cluster controls the processes of one system. Node IDs start at 1.
type cluster interface {
	start(id int) error
	stop(id int) error
	kill(id int) error
	// waitHealthy waits for the replicas that a Metadata response does not show.
	waitHealthy(ctx context.Context) error
	// close kills the nodes and removes their data. It fails if a node has exited by itself.
	close() error
}

type clusterConfig struct {
	binDir, dir    string
	brokerAddrs    []string
	producerExpiry time.Duration // 0 selects the system's default
}

func reserveAddrs() ([]string, error) {
	port, err := localcluster.FreePorts(nodeCount)
	if err != nil {
		return nil, err
	}

	var addrs []string
	for i := range nodeCount {
		addrs = append(addrs, fmt.Sprintf("127.0.0.1:%d", port+i))
	}
	return addrs, nil
}

type multiraftdCluster struct{ nodes *localcluster.Cluster }

func newMultiraftdCluster(_ context.Context, c clusterConfig) (cluster, error) {
	config := localcluster.Config{
		Bin:       c.binDir,
		Dir:       c.dir,
		Flags:     []string{"--kafka-auto-create=false"},
		NodeFlags: map[int][]string{},
	}
	for i, addr := range c.brokerAddrs {
		config.NodeFlags[i+1] = []string{"--kafka-addr", addr, "--rack", racks[i]}
	}
	if c.producerExpiry > 0 {
		config.Flags = append(config.Flags, "--producer-expiry", c.producerExpiry.String())
	}

	nodes, err := localcluster.New(config)
	return multiraftdCluster{nodes}, err
}

func (c multiraftdCluster) start(id int) error { return c.nodes.Start(id) }

func (c multiraftdCluster) stop(id int) error {
	code, err := c.nodes.Stop(id)
	if code != 0 {
		return fmt.Errorf("node %d exited with code %d after SIGTERM", id, code)
	}
	return err
}

func (c multiraftdCluster) kill(id int) error {
	_, err := c.nodes.Kill(id)
	return err
}

func (c multiraftdCluster) waitHealthy(ctx context.Context) error { return c.nodes.WaitHealthy(ctx) }

func (c multiraftdCluster) close() error {
	err := errors.Join(c.nodes.UnexpectedExitError(), c.nodes.Close())
	for id := 1; id <= nodeCount; id++ {
		err = errors.Join(err, os.RemoveAll(c.nodes.DataDir(id)))
	}
	return err
}

// jvmOptions save CPU time and memory, for the brokers and for the Java driver.
var jvmOptions = []string{
	"-Xmx384m", "-Xms128m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData",
	"-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote",
	"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dorg.slf4j.simpleLogger.showDateTime=true",
}

type kafkaCluster struct {
	servers apachekafka.Servers
	running map[int]*localcluster.Process
}

func newKafkaCluster(ctx context.Context, c clusterConfig) (cluster, error) {
	controllerAddrs, err := reserveAddrs()
	if err != nil {
		return nil, err
	}

	servers := apachekafka.Servers{
		JARDir:          filepath.Join(c.binDir, "kafka", "server"),
		Dir:             c.dir,
		DataDir:         filepath.Join(c.dir, "data"),
		BrokerAddrs:     c.brokerAddrs,
		ControllerAddrs: controllerAddrs,
		Racks:           racks,
		JVMOptions:      jvmOptions,
		Settings: []string{
			"auto.create.topics.enable=false",
			"min.insync.replicas=2",
			"replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
			"offsets.topic.num.partitions=3",
			"transaction.state.log.num.partitions=3",
			"share.coordinator.state.topic.num.partitions=3",
			"log.cleaner.dedupe.buffer.size=4194304",
		},
	}
	if c.producerExpiry > 0 {
		servers.Settings = append(servers.Settings, "producer.id.expiration.check.interval.ms=1000",
			fmt.Sprint("producer.id.expiration.ms=", c.producerExpiry.Milliseconds()))
	}

	if err := os.Mkdir(servers.DataDir, 0o755); err != nil {
		return nil, err
	}
	return &kafkaCluster{servers, map[int]*localcluster.Process{}}, servers.Format(ctx)
}

func (c *kafkaCluster) start(id int) error {
	process, err := c.servers.Start(id-1, filepath.Join(c.servers.Dir, fmt.Sprintf("node%d.log", id)))
	if err == nil {
		c.running[id] = process
	}
	return err
}

func (c *kafkaCluster) stop(id int) error {
	defer delete(c.running, id)
	return c.running[id].Stop()
}

func (c *kafkaCluster) kill(id int) error {
	defer delete(c.running, id)
	_, err := c.running[id].Kill()
	return err
}

// waitHealthy has nothing to wait for, because Kafka's coordinators are partitions of topics.
func (c *kafkaCluster) waitHealthy(context.Context) error { return nil }

func (c *kafkaCluster) close() error {
	var err error
	for id := range c.running { // The order does not matter.
		err = errors.Join(err, c.kill(id))
	}
	return errors.Join(err, os.RemoveAll(c.servers.DataDir))
}
