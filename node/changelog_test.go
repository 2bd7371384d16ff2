package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// compactedTestTopic is a test topic with one partition, configured to compact records and expire
// tombstones as soon as possible. It tracks the records that must survive compaction.
type compactedTestTopic struct {
	t           *testing.T
	ctx         context.Context
	cluster     *proxiedCluster
	name        string
	group       raftcore.GroupID
	latestByKey map[string]client.Record
	endOffset   int64
}

// withStableLeaders raises the election timeout, so that a pause on a busy test machine does not
// cause an election. A longer timeout also makes each tick longer. The function therefore lowers
// retentionCheckTicks, so that leaders still check about once a second whether compaction is due.
func withStableLeaders(cfg *Config) {
	cfg.ElectionTimeout = 3 * time.Second
	cfg.retentionCheckTicks = 3
}

func newCompactedTestTopic(t *testing.T, c *proxiedCluster, name string, replicas uint32) *compactedTestTopic {
	t.Helper()
	_, _, err := c.client.CreateTopicOf(c.ctx, [client.RequestIDBytes]byte([]byte(rand.Text())), client.NewTopic{
		Name:       name,
		Partitions: 1,
		Replicas:   replicas,
		Settings: map[string]string{
			"cleanup.policy":        "compact",
			"max.compaction.lag.ms": "1",
			"delete.retention.ms":   "1",
		},
	})
	must(t, err)

	l := &compactedTestTopic{t: t, ctx: c.ctx, cluster: c, name: name, latestByKey: map[string]client.Record{}}
	l.awaitTopicInMetadata()
	return l
}

// awaitTopicInMetadata waits until all running nodes know the topic, and sets l.group.
func (l *compactedTestTopic) awaitTopicInMetadata() {
	l.t.Helper()
	for _, n := range l.cluster.Nodes { // the order does not matter
		testkit.Eventually(l.t, "the node knows the topic", func() bool {
			topic, ok := n.core.Table().Meta.TopicByName(l.name)
			if ok {
				l.group = raftcore.GroupID(topic.GetPartitions()[0].GetGroupId())
			}
			return ok
		})
	}
}

// appendKeyValues appends one batch. Each change is "key=value", or a key alone for a tombstone.
func (l *compactedTestTopic) appendKeyValues(changes ...string) {
	l.t.Helper()
	p, err := l.cluster.client.NewProducer(l.ctx, l.name, client.ProducerConfig{BufferBytes: 4 * appendBytesMax})
	must(l.t, err)
	records := parseKeyValueRecords(changes)
	batch, err := recordbatch.Encode(nil, recordbatch.None, records)
	must(l.t, err)
	_, err = p.AppendBatch(l.ctx, 0, batch)
	must(l.t, errors.Join(err, p.Close(l.ctx)))

	for _, r := range records {
		r.Offset = l.endOffset
		l.latestByKey[string(r.Key)] = r
		l.endOffset = l.endOffset + 1
	}
}

func parseKeyValueRecords(changes []string) (records []client.Record) {
	for _, change := range changes {
		key, value, hasValue := strings.Cut(change, "=")
		r := client.Record{Key: []byte(key), TimestampMillis: 1}
		if hasValue {
			r.Value = []byte(value)
		}
		records = append(records, r)
	}
	return records
}

// expectedCompactedRecords returns the records that remain once compaction is complete.
func (l *compactedTestTopic) expectedCompactedRecords() string {
	all := slices.SortedFunc(maps.Values(l.latestByKey), func(a, b client.Record) int {
		return cmp.Compare(a.Offset, b.Offset)
	})
	return formatKeyValueRecords(slices.DeleteFunc(all, func(r client.Record) bool {
		return r.Value == nil && r.Offset < l.endOffset-1
	}))
}

func formatKeyValueRecords(records []client.Record) string {
	var text []string
	for _, r := range records {
		text = append(text, fmt.Sprintf("%d:%s=%.8s(%x)", r.Offset, r.Key, r.Value, crc32.ChecksumIEEE(r.Value)))
	}
	return strings.Join(text, " ")
}

// storedReplica is the state of a partition as read from one node's key-value store.
type storedReplica struct {
	partition.CompactionState
	records                  string
	endOffset                int64
	storageKeyVersion        uint64 // changes when the replica installs a snapshot
	firstCompactedEntryIndex raftcore.Index
}

func (l *compactedTestTopic) loadReplica(id raftcore.NodeID) (s storedReplica, err error) {
	v, err := l.cluster.Configs[id].KV.View()
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, v.Close()) }()

	s.storageKeyVersion, err = store.CurrentKeyGeneration(v, l.group)
	if err != nil {
		return s, err
	}

	prefix := store.StateMachineKeyPrefix(l.group, s.storageKeyVersion)
	pack, _, packErr := partition.FindPack(v, prefix, 0, nil)
	chunk, err := partition.Read(v, prefix, partition.NewEntrySource(v, l.group, s.storageKeyVersion), 0,
		partition.ReadOptions{MaxBytes: math.MaxInt})
	var all []client.Record

	for _, b := range chunk.Batches {
		records, decodeErr := recordbatch.Decode(b)
		all = append(all, records...)
		err = errors.Join(err, decodeErr)
	}

	s.CompactionState = chunk.Compaction
	s.records = formatKeyValueRecords(all)
	s.firstCompactedEntryIndex = pack.RaftIndex
	s.endOffset = int64(chunk.HighWatermark)
	return s, errors.Join(err, packErr)
}

func (l *compactedTestTopic) mustLoadReplica(id raftcore.NodeID) storedReplica {
	l.t.Helper()
	s, err := l.loadReplica(id)
	must(l.t, err)
	return s
}

// awaitCompacted waits until at least the given number of running nodes have compacted the
// partition. Each of those nodes must store exactly the records that should survive compaction.
func (l *compactedTestTopic) awaitCompacted(replicas int) {
	l.t.Helper()
	want := l.expectedCompactedRecords()
	testkit.Eventually(l.t, "the replicas hold only "+want, func() error {
		var problems []error
		for id := range l.cluster.Nodes { // the order does not matter
			if l.cluster.replicaStatus(id, l.group).CleanEnd != raftcore.Offset(l.endOffset) {
				problems = append(problems, fmt.Errorf("node %d has not compacted its whole log: %+v",
					id, *l.cluster.replicaStatus(id, l.group)))
			} else if s, err := l.loadReplica(id); err != nil || s.records != want || int64(s.CleanEnd) != l.endOffset {
				problems = append(problems,
					fmt.Errorf("node %d does not store the expected compacted records: %+v, %v", id, s, err))
			}
		}

		if len(l.cluster.Nodes)-len(problems) >= replicas {
			return nil
		}
		return errors.Join(problems...)
	})
}

func (l *compactedTestTopic) leader() raftcore.NodeID {
	l.t.Helper()
	desc, err := l.cluster.client.Describe(l.ctx, l.name, true)
	must(l.t, err)
	return raftcore.NodeID(desc.GetPartitions()[0].GetLeader())
}

func (l *compactedTestTopic) read(c *client.Client, cfg client.ReadConfig) string {
	l.t.Helper()
	r, err := c.NewReader(l.ctx, l.name, cfg)
	must(l.t, err)
	var all []client.Record
	for record, err := range r.All(l.ctx) {
		must(l.t, err)
		all = append(all, record)
	}

	must(l.t, r.Close())
	return formatKeyValueRecords(all)
}

func (l *compactedTestTopic) wantCompactedRecordsReadable() {
	l.t.Helper()
	if got := l.read(l.cluster.client, client.ReadConfig{}); got != l.expectedCompactedRecords() {
		l.t.Errorf("topic %s has %s, want %s", l.name, got, l.expectedCompactedRecords())
	}
}

// moveLeaderTo transfers the partition's leadership to a node. It checks that the new leader serves
// the records that survived compaction, and that compaction continues.
func (l *compactedTestTopic) moveLeaderTo(id raftcore.NodeID) {
	l.t.Helper()
	_, err := l.cluster.client.TransferLeader(l.ctx, l.name, 0, uint64(id))
	must(l.t, err)
	l.wantCompactedRecordsReadable()
	l.appendKeyValues("kept=later")
	l.awaitCompacted(3)
}
