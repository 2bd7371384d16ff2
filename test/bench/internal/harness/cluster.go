package harness

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/testkit/apachekafka"
	"github.com/multiraftd/multiraftd/test/testkit/cloudvolume"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// ServerCount is the default number of servers in a cluster, and the replication factor of its topics.
const ServerCount = 3

// Config describes the Apache Kafka or multiraftd cluster that Start starts.
type Config struct {
	Name   string // the cluster's name in log and error messages
	BinDir string // directory of multiraftd and mrctl, with Kafka's JAR files in kafka/server

	// Servers is the number of servers. 0 selects ServerCount.
	Servers int

	UseApacheKafka  bool
	KafkaSettings   []string // broker settings, each as name=value
	KafkaJVMOptions []string // if set, used instead of the options in Kafka's start scripts

	Binary string   // if set, the multiraftd binary to run instead of the one in BinDir
	Flags  []string // additional flags for `multiraftd start`
	Env    []string // additional environment variables of multiraftd, each as name=value

	// MrctlFlags are passed to every mrctl command, for a login.
	MrctlFlags []string

	// TLS encrypts the traffic of clients and of replication, and enables SCRAM-SHA-256.
	TLS bool

	// Hosts, if set, runs the processes of multiraftd.
	Hosts localcluster.Hosts
	// Volume, if set, gives each server its own cloud volume.
	Volume *cloudvolume.Config
	// RoundTrip is added to the replication between the servers. It cannot be combined with TLS.
	RoundTrip time.Duration
}

// Cluster is a running Apache Kafka or multiraftd cluster. Its broker IDs start at 1.
type Cluster struct {
	Name     string
	Brokers  []string // Kafka listener addresses
	PIDs     []int    // process IDs of the servers that Start launched
	DataDirs []string
	Nodes    *localcluster.Cluster // nil for Apache Kafka
	Volumes  []*cloudvolume.Volume // set only with Config.Volume

	// These fields are set only with Config.TLS.
	SASLBrokers []string    // addresses that accept SASL_SSL
	CAFile      string      // PEM file with the CA of the servers' certificates
	TLSConfig   *tls.Config // for clients

	dir          string
	kafka        apachekafka.Servers
	kafkaServers []*localcluster.Process // an element is nil after Kill
	cleanups     []func() error
}

// Start starts the servers in a new temporary directory. Apache Kafka may not be ready when it
// returns, so the first requests must use Retry. The caller must call Close.
func Start(ctx context.Context, config Config) (*Cluster, error) {
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}

	config.Servers = cmp.Or(config.Servers, ServerCount)
	port, err := localcluster.FreePorts(3 * config.Servers)
	if err != nil {
		return nil, err
	}

	c := &Cluster{Name: config.Name, Brokers: loopbackAddrs(port, config.Servers)}
	c.dir, err = os.MkdirTemp("", "multiraftd-benchmark-")
	if err != nil {
		return nil, err
	}

	c.Logf("starting in %s", c.dir)
	if err := c.start(ctx, config, port); err != nil {
		return nil, errors.Join(fmt.Errorf("starting %s: %w", c.Name, err), c.Close())
	}
	return c, nil
}

func (c *Cluster) start(ctx context.Context, config Config, firstPort int) error {
	n := config.Servers
	if config.TLS {
		if err := c.createCertificates(ctx, config.BinDir); err != nil {
			return err
		}
		c.SASLBrokers = c.Brokers
		if config.UseApacheKafka { // Kafka needs a separate listener for SASL.
			c.SASLBrokers = loopbackAddrs(firstPort+2*n, n)
		}
	}

	if config.UseApacheKafka {
		return c.startKafka(ctx, config, loopbackAddrs(firstPort+n, n), loopbackAddrs(firstPort+2*n, n))
	}
	return c.startMultiraftd(ctx, config)
}

func loopbackAddrs(firstPort, count int) (addrs []string) {
	for i := range count {
		addrs = append(addrs, fmt.Sprintf("127.0.0.1:%d", firstPort+i))
	}
	return addrs
}

func (c *Cluster) startMultiraftd(ctx context.Context, config Config) (err error) {
	nodeFlags := make(map[int][]string)
	for i, addr := range c.Brokers {
		nodeFlags[i+1] = []string{"--kafka-addr", addr}
	}

	nodes := localcluster.Config{
		Bin:        config.BinDir,
		Dir:        c.dir,
		Nodes:      config.Servers,
		Flags:      config.Flags,
		NodeFlags:  nodeFlags,
		Env:        config.Env,
		MrctlFlags: config.MrctlFlags,
		Hosts:      config.Hosts,
	}
	if config.TLS {
		c.addTLSFlags(&nodes)
	}

	c.Nodes, err = localcluster.New(nodes)
	if err != nil {
		return err
	}

	for id := 1; id <= config.Servers; id++ {
		c.DataDirs = append(c.DataDirs, c.Nodes.DataDir(id))
		if config.RoundTrip > 0 {
			addr, err := c.delayedAddr(c.Nodes.PeerAddr(id), config)
			if err != nil {
				return err
			}
			c.Nodes.SetAdvertisedPeerAddr(id, addr)
		}
	}
	if err := c.mountVolumes(config.Volume); err != nil {
		return err
	}

	for id := 1; id <= config.Servers; id++ {
		c.Nodes.SetBinary(id, config.Binary)
		if err := c.Nodes.Start(id); err != nil {
			return err
		}
		c.PIDs = append(c.PIDs, c.Nodes.PID(id))
	}

	return c.WaitHealthy(ctx)
}

// Restart stops each multiraftd node in turn, and starts binary on its data. "" selects the binary
// in Config.BinDir.
func (c *Cluster) Restart(ctx context.Context, binary string) error {
	for i := range c.PIDs {
		id := i + 1
		code, err := c.Nodes.Stop(id)
		if err != nil {
			return err
		}
		if code != 0 {
			return fmt.Errorf("node %d exited with code %d; the end of its log:\n%s", id, code, c.Nodes.LogTail(id))
		}

		c.Nodes.SetBinary(id, binary)
		if err := c.Nodes.Start(id); err != nil {
			return err
		}
		c.PIDs[i] = c.Nodes.PID(id)
	}
	return c.WaitHealthy(ctx)
}

// WaitHealthy waits until a multiraftd cluster is healthy.
func (c *Cluster) WaitHealthy(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	return c.Nodes.WaitHealthy(ctx)
}

// KafkaJARDir returns the directory of Apache Kafka's JAR files.
func KafkaJARDir(binDir string) string { return filepath.Join(binDir, "kafka", "server") }

func (c *Cluster) startKafka(ctx context.Context, config Config, controllers, spareAddrs []string) error {
	servers := &c.kafka
	*servers = apachekafka.Servers{
		JARDir:          KafkaJARDir(config.BinDir),
		Dir:             c.dir,
		DataDir:         c.dir,
		BrokerAddrs:     c.Brokers,
		ControllerAddrs: controllers,
		SASLBrokerAddrs: c.SASLBrokers,
		TLS:             config.TLS,
		Settings:        config.KafkaSettings,
		JVMOptions:      config.KafkaJVMOptions,
	}

	if config.TLS {
		tlsSettings, err := c.writeKafkaKeyStore()
		if err != nil {
			return err
		}
		servers.Settings = slices.Concat(tlsSettings, servers.Settings)
	}

	for i := range config.Servers {
		c.DataDirs = append(c.DataDirs, filepath.Join(c.dir, fmt.Sprintf("kafka%d", i+1)))
		if config.RoundTrip > 0 {
			addr, err := c.delayedAddr(spareAddrs[i], config)
			if err != nil {
				return err
			}
			servers.Replication = append(servers.Replication,
				apachekafka.Listener{Addr: spareAddrs[i], AdvertisedAddr: addr})
		}
	}
	if err := c.mountVolumes(config.Volume); err != nil {
		return err
	}

	if err := servers.Format(ctx); err != nil {
		return err
	}

	for i := range config.Servers {
		p, err := servers.Start(i, c.kafkaLogFile(i))
		if err != nil {
			return err
		}
		c.kafkaServers = append(c.kafkaServers, p)
		c.PIDs = append(c.PIDs, p.PID())
	}

	return nil
}

func (c *Cluster) kafkaLogFile(i int) string {
	return filepath.Join(c.dir, fmt.Sprintf("server%d.log", i+1))
}

// LogTail returns the end of a server's log.
func (c *Cluster) LogTail(brokerID int) string {
	if c.Nodes != nil {
		return c.Nodes.LogTail(brokerID)
	}
	return localcluster.ReadLogTail(c.kafkaLogFile(brokerID - 1))
}

// Kill sends SIGKILL to a server and waits for its exit.
func (c *Cluster) Kill(brokerID int) (err error) {
	if c.Nodes != nil {
		_, err = c.Nodes.Kill(brokerID)
		return err
	}

	p := c.kafkaServers[brokerID-1]
	c.kafkaServers[brokerID-1] = nil
	if p == nil {
		return nil
	}
	if !p.Running() {
		return fmt.Errorf("a server exited unexpectedly; the end of its log:\n%s",
			localcluster.ReadLogTail(c.kafkaLogFile(brokerID-1)))
	}

	_, err = p.Kill()
	return err
}

// Close kills the servers and deletes their data. It returns an error if a server has exited by
// itself. It may be called more than once.
func (c *Cluster) Close() (err error) {
	if c.Nodes != nil {
		err = errors.Join(c.Nodes.UnexpectedExitError(), c.Nodes.Close())
	}
	for i := range c.kafkaServers {
		err = errors.Join(err, c.Kill(i+1))
	}
	for _, cleanup := range c.cleanups {
		err = errors.Join(err, cleanup())
	}

	c.cleanups = nil
	return errors.Join(err, os.RemoveAll(c.dir))
}

// Connect returns a client of the cluster.
func (c *Cluster) Connect(opts ...kgo.Opt) (*kgo.Client, error) {
	base := []kgo.Opt{kgo.SeedBrokers(c.Brokers...)}
	if c.TLSConfig != nil {
		base = append(base, kgo.DialTLSConfig(c.TLSConfig))
	}
	return kgo.NewClient(append(base, opts...)...)
}

// ConnectThrough is like Connect, but passes each TCP connection through wrap.
func (c *Cluster) ConnectThrough(wrap func(net.Conn) net.Conn, opts ...kgo.Opt) (*kgo.Client, error) {
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		if conn = wrap(conn); c.TLSConfig == nil {
			return conn, nil
		}

		config := c.TLSConfig.Clone()
		config.ServerName = "127.0.0.1"
		return tls.Client(conn, config), nil
	}
	return kgo.NewClient(append(opts, kgo.SeedBrokers(c.Brokers...), kgo.Dialer(dial))...)
}

// Logf logs a progress message with the system's name.
func (c *Cluster) Logf(format string, args ...any) {
	log.Printf("%s: %s", c.Name, fmt.Sprintf(format, args...))
}

// Metrics returns multiraftd's metrics, summed over the nodes. It returns nil for Apache Kafka.
func (c *Cluster) Metrics(ctx context.Context) (map[string]float64, error) {
	if c.Nodes == nil {
		return nil, nil
	}

	var ids []int
	for i := range c.Brokers {
		ids = append(ids, i+1)
	}
	return c.Nodes.Metrics(ctx, ids...)
}
