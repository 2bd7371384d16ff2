package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// testSweepAfter gives an owner token a lifetime of two seconds.
const testSweepAfter = 48 * time.Second

// faultyStore counts the requests to a store, and can make them hang.
type faultyStore struct {
	RemoteStore
	isHanging atomic.Bool
	requests  atomic.Int64
}

func (s *faultyStore) begin(ctx context.Context) error {
	s.requests.Add(1)
	if s.isHanging.Load() {
		<-ctx.Done()
	}
	return ctx.Err()
}

func (s *faultyStore) PutObject(ctx context.Context, name string, data []byte) error {
	if err := s.begin(ctx); err != nil {
		return err
	}
	return s.RemoteStore.PutObject(ctx, name, data)
}

func (s *faultyStore) ReadRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	if err := s.begin(ctx); err != nil {
		return nil, err
	}
	return s.RemoteStore.ReadRange(ctx, name, offset, length)
}

// swappableStore is a mount point or an endpoint whose content can be replaced.
type swappableStore struct {
	location string
	current  atomic.Pointer[RemoteStore]
}

func (s *swappableStore) String() string { return s.location }

func (s *swappableStore) PutObject(ctx context.Context, name string, data []byte) error {
	return (*s.current.Load()).PutObject(ctx, name, data)
}

func (s *swappableStore) ReadRange(ctx context.Context, name string, offset, length int64) ([]byte, error) {
	return (*s.current.Load()).ReadRange(ctx, name, offset, length)
}

func (s *swappableStore) Get(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	return (*s.current.Load()).Get(ctx, name)
}

func (s *swappableStore) ListPrefix(ctx context.Context, prefix string, each func(string) error) error {
	return (*s.current.Load()).ListPrefix(ctx, prefix, each)
}

func (s *swappableStore) Remove(ctx context.Context, name string) error {
	return (*s.current.Load()).Remove(ctx, name)
}

func newTestStore(t *testing.T) *faultyStore {
	dir, err := RemoteDirectory(t.TempDir())
	must(t, err)
	return &faultyStore{RemoteStore: dir}
}

func withRemoteStore(store RemoteStore) func(*Config) {
	return func(cfg *Config) {
		cfg.RemoteStorage, cfg.RemoteVerifyAfter, cfg.remoteSweepAfter = store, 2*time.Second, testSweepAfter
		checkRetentionEverySecond(cfg)
	}
}

// tieredCluster is a cluster whose topic "jobs" has one tiered partition.
type tieredCluster struct {
	*jobQueue
	cluster  *testCluster
	store    *faultyStore
	produced int
}

func startTieredCluster(t *testing.T, size int, options ...func(*Config)) *tieredCluster {
	c := &tieredCluster{store: newTestStore(t)}
	options = append([]func(*Config){withRemoteStore(c.store), func(cfg *Config) {
		cfg.KafkaAddrs = []string{testkit.ReserveAddr(t)}
	}}, options...)
	c.cluster, c.jobQueue = startJobCluster(t, size, options...)
	must(t, createTieredTopic(c.jobQueue, uint32(size)))
	return c
}

func createTieredTopic(q *jobQueue, replicas uint32) error {
	_, _, err := q.CreateTopicOf(q.ctx, [client.RequestIDBytes]byte{2}, client.NewTopic{
		Name: "jobs", Partitions: 1, Replicas: replicas,
		Settings: map[string]string{
			"remote.storage.enable": "true", "local.retention.ms": "1000", "segment.ms": "1000",
			"segment.bytes": "20000",
		},
	})
	return err
}

func (c *tieredCluster) set(settings map[string]string) error {
	_, err := c.AlterTopicWith(c.ctx, "jobs", client.TopicChange{Settings: settings})
	return err
}

func tieredValue(offset int64) string { return fmt.Sprint(offset, strings.Repeat(".", 1000)) }

// produce appends batches of ten records.
func (c *tieredCluster) produce(batches int) {
	c.Helper()
	for range batches {
		var records []client.Record
		for range 10 {
			records = append(records, client.Record{Value: []byte(tieredValue(int64(c.produced)))})
			c.produced++
		}
		_, err := c.AppendOnce(c.ctx, "jobs", 0, records...)
		must(c, err)
	}
}

func (c *tieredCluster) group() raftcore.GroupID { return raftcore.GroupID(c.partition().GetGroupId()) }

func (c *tieredCluster) await(what string, cond func() bool) {
	c.Helper()
	testkit.Eventually(c, what, func() bool {
		testkit.AdvanceClock(c.T, 500*time.Millisecond)
		return cond()
	}, testkit.WaitTimeout(4*time.Minute))
}

// remoteEnds returns, for each running replica, the offset before which it has deleted the records.
func (c *tieredCluster) remoteEnds() (ends []int) {
	group := c.group()
	for _, n := range c.cluster.Nodes {
		if h, ok := n.core.Table().Replica(group); ok && h.Status.Load() != nil {
			ends = append(ends, int(h.Status.Load().Tiering.End))
		}
	}
	return ends
}

func (c *tieredCluster) awaitAllRemote() {
	c.Helper()
	c.await("no replica has a record", func() bool {
		ends := c.remoteEnds()
		for _, end := range ends {
			if end != c.produced {
				return false
			}
		}
		return len(ends) > 0
	})
}

// objects returns the paths of the partition's objects, in offset order.
func (c *tieredCluster) objects() []string {
	paths, err := filepath.Glob(filepath.Join(c.store.String(), "*", "*", "0", "0*"))
	must(c, err)
	return paths
}

func (c *tieredCluster) meta() *metadata.State { return c.cluster.Nodes[1].core.Table().Meta }

// read returns the offset at which a gRPC read from the given offset ended.
func (c *tieredCluster) read(from int64, limit time.Duration) (next int64, err error) {
	ctx, cancel := context.WithTimeout(c.ctx, limit)
	defer cancel()

	r, err := c.NewReader(ctx, "jobs", client.ReadConfig{From: client.Offset(from)})
	if err != nil {
		return from, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()

	for next = from; next < int64(c.produced); next++ {
		record, err := r.Next(ctx)
		if err != nil {
			return next, err
		}
		if record.Offset != next || string(record.Value) != tieredValue(next) {
			c.Fatalf("read offset %d with the value %.20q, want offset %d", record.Offset, record.Value, next)
		}
	}
	return next, nil
}

func (c *tieredCluster) newKafkaConsumer(from kgo.Offset) *kgo.Client {
	return c.newKafkaClient(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"jobs": {0: from}}))
}

func (c *tieredCluster) newKafkaClient(options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(c.cluster.Configs[1].KafkaAddrs...),
		kgo.Dialer(testkit.NetworkOf(c).DialContext))...)
	must(c, err)
	c.Cleanup(cl.Close)
	return cl
}

// wantRecordsFrom checks that a gRPC reader, and a Kafka consumer from the earliest offset, get every
// record from the given offset on.
func (c *tieredCluster) wantRecordsFrom(start int64) {
	c.Helper()
	_, err := c.read(start, time.Minute)
	must(c, err)

	cl := c.newKafkaConsumer(kgo.NewOffset().AtStart())
	defer cl.Close()
	c.wantKafkaRecords(cl, start)
}

func (c *tieredCluster) wantKafkaRecords(cl *kgo.Client, next int64) {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.ctx, time.Minute)
	defer cancel()

	for next < int64(c.produced) {
		fetches := cl.PollFetches(ctx)
		must(c, fetches.Err())
		for _, r := range fetches.Records() {
			if r.Offset != next || string(r.Value) != tieredValue(next) {
				c.Fatalf("fetched offset %d with the value %.20q, want offset %d", r.Offset, r.Value, next)
			}
			next++
		}
	}
}

func (c *tieredCluster) listOffset(timestamp int64) int64 {
	cl := c.newKafkaConsumer(kgo.NewOffset().AtEnd())
	defer cl.Close()

	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{
		Topic:      "jobs",
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: timestamp}},
	}}
	resp, err := req.RequestWith(c.ctx, cl)
	must(c, err)
	must(c, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
	return resp.Topics[0].Partitions[0].Offset
}
