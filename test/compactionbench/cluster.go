package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"path/filepath"

	"github.com/multiraftd/multiraftd/test/apachekafka"
	"github.com/multiraftd/multiraftd/test/localcluster"
	"github.com/multiraftd/multiraftd/test/trial"
)

const serverCount = 3

// kafkaSettings make Kafka start a pass promptly and delete the replaced segments promptly. The
// defaults are 15 s and 60 s.
var kafkaSettings = []string{"min.insync.replicas=2", "log.cleaner.backoff.ms=250", "log.segment.delete.delay.ms=1000"}

// cluster is the three running servers of one system.
type cluster struct {
	system   string
	brokers  []string // Kafka listener addresses
	pids     []int
	dataDirs []string
	nodes    *localcluster.Cluster // nil for Apache Kafka
	disk     diskSampler
}

// withCluster starts the servers of a system, calls measure, kills the servers and deletes their
// data. serverFlags apply only to multiraftd.
func withCluster(ctx context.Context, o *options, system string, serverFlags []string, measure func(context.Context, *options, *cluster) error) (err error) {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	dir, err := os.MkdirTemp("", "multiraftd-compaction-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	port, err := localcluster.FreePorts(2 * serverCount)
	if err != nil {
		return err
	}
	c := &cluster{system: system, brokers: loopbackAddrs(port)}
	c.logf("starting in %s", dir)
	onStarted := func() error {
		return c.disk.sampleDuring(ctx, c.dataDirs, o.diskGBMax*1e9, func(ctx context.Context) error { return measure(ctx, o, c) })
	}
	if system == apacheKafka {
		servers := apachekafka.Servers{Lib: filepath.Join(o.binDir, "kafka", "server"), Dir: dir, Data: dir,
			Brokers: c.brokers, Controllers: loopbackAddrs(port + serverCount), Settings: kafkaSettings}
		err = c.runKafka(ctx, &servers, onStarted)
	} else {
		err = c.runMultiraftd(ctx, localcluster.Config{Bin: o.binDir, Dir: dir, Flags: serverFlags}, onStarted)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", system, err)
	}
	return nil
}

func loopbackAddrs(firstPort int) (addrs []string) {
	for i := range serverCount {
		addrs = append(addrs, fmt.Sprintf("127.0.0.1:%d", firstPort+i))
	}
	return addrs
}

func (c *cluster) runMultiraftd(ctx context.Context, config localcluster.Config, onStarted func() error) error {
	config.NodeFlags = make(map[int][]string)
	for i, addr := range c.brokers {
		config.NodeFlags[i+1] = []string{"--kafka-addr", addr}
	}
	return trial.WithCluster(ctx, config, func(nodes *localcluster.Cluster) error {
		c.nodes = nodes
		for id := 1; id <= serverCount; id++ {
			c.pids, c.dataDirs = append(c.pids, nodes.PID(id)), append(c.dataDirs, nodes.DataDir(id))
		}
		return onStarted()
	})
}

func (c *cluster) runKafka(ctx context.Context, servers *apachekafka.Servers, onStarted func() error) (err error) {
	if err := servers.Format(ctx); err != nil {
		return err
	}
	for i := range serverCount {
		logFile := filepath.Join(servers.Dir, fmt.Sprintf("server%d.log", i+1))
		p, startErr := servers.Start(i, logFile)
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, killServer(p, logFile)) }()
		c.pids, c.dataDirs = append(c.pids, p.PID()), append(c.dataDirs, filepath.Join(servers.Data, fmt.Sprintf("kafka%d", i+1)))
	}
	return onStarted()
}

// killServer returns an error with the end of the log if the server has already exited.
func killServer(p *localcluster.Process, logFile string) error {
	if !p.Running() {
		return fmt.Errorf("a server exited unexpectedly; the end of its log:\n%s", localcluster.ReadLogTail(logFile))
	}
	_, err := p.Kill()
	return err
}

func (c *cluster) logf(format string, args ...any) {
	log.Printf("%s: %s", c.system, fmt.Sprintf(format, args...))
}

// metrics returns multiraftd's metrics, summed over the nodes. It returns nil for Apache Kafka.
func (c *cluster) metrics(ctx context.Context) (map[string]float64, error) {
	if c.nodes == nil {
		return nil, nil
	}
	return c.nodes.Metrics(ctx, 1, 2, 3)
}

// saveCPUProfile profiles a multiraftd node for the given time, and writes the profile to file.
func (c *cluster) saveCPUProfile(ctx context.Context, node, seconds int, file string) error {
	url := fmt.Sprintf("http://%s/debug/pprof/profile?seconds=%d", c.nodes.HTTPAddr(node), seconds)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close() // A Close error does not matter after a read.
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("profiling node %d: HTTP status %s", node, resp.Status)
	}
	profile, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	return os.WriteFile(file, profile, 0o644)
}
