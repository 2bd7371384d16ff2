package kafka_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

const (
	// With more partitions than nodes, one node leads at least two.
	diskPartitions = 4
	diskBatches    = 70 // in each partition, which is more than three fetches
	diskValueBytes = 15_000
)

func diskValue(partition int32, offset int) []byte {
	value := make([]byte, diskValueBytes)
	copy(value, fmt.Sprintf("record %d of partition %d.", offset, partition))
	return value
}

// startDiskBacklog starts three nodes with real stores, and fills a topic.
func startDiskBacklog(t *testing.T, isSealed bool) *fetchTestTopic {
	// Sealing leaves an unused copy of the records in the journal, where a flipped bit has no effect. It
	// starts early on an idle disk, unless SealAfter is set, and always covers the first segment.
	c := startCluster(t, 3, nodes.WithDiskStore(t), withStableLeaders,
		func(cfg *node.Config) { cfg.SealAfter = time.Hour })
	for _, id := range c.IDs() {
		testkit.Eventually(t, "the node has started its second journal segment", func() bool {
			_, err := os.Stat(filepath.Join(c.Configs[id].DataDir, "journal", journal.SegmentFileName(2)))
			return err == nil
		})
	}

	f := c.createFetchTestTopic(t, "backlog", diskPartitions)
	for i := range diskBatches * diskPartitions {
		record := client.Record{Value: diskValue(int32(i%diskPartitions), i/diskPartitions)}
		_, err := f.goClient.AppendOnce(f.ctx, f.name, i%diskPartitions, record)
		must(t, err)
	}
	if !isSealed {
		return f
	}

	// A restart ends the journal's segment, so that it can be sealed.
	c.Stop(c.IDs()...)
	for _, id := range c.IDs() {
		cfg := c.Configs[id]
		cfg.SealAfter = time.Millisecond
		c.Configs[id] = cfg
	}
	c.Start(c.IDs()...)

	testkit.Eventually(t, "all nodes have sealed the records", func() bool {
		for _, id := range c.IDs() {
			m := c.metricSums(id)
			if m["store_sealed_bytes"] < diskBatches*diskPartitions*diskValueBytes*0.9 ||
				m["store_sealing_backlog_bytes"] > 0 {
				return false
			}
		}
		return true
	})
	return f
}

// awaitLeaderOfTwo returns a node, and two partitions whose whole backlog it serves.
func (f *fetchTestTopic) awaitLeaderOfTwo() (leader int32, partitions []int32) {
	testkit.Eventually(f.t, "a node serves two partitions", func() bool {
		led := map[int32][]int32{}
		for _, p := range f.metadata().Partitions {
			if p.Leader < 1 {
				return false
			}

			got := f.fetchFrom(p.Leader, f.backlogRequest(12, 0, p.Partition)).Topics[0].Partitions[0]
			if got.HighWatermark != diskBatches {
				return false
			}
			if led[p.Leader] = append(led[p.Leader], p.Partition); len(led[p.Leader]) == 2 {
				leader, partitions = p.Leader, led[p.Leader]
			}
		}
		return true
	})
	return leader, partitions
}

// flipBitInValue changes a value in place, in the files that match pattern, and returns the result.
func flipBitInValue(t *testing.T, pattern string, value []byte) []byte {
	flipped := bytes.Clone(value)
	flipped[len(value)/2] ^= 1

	paths, err := filepath.Glob(pattern)
	must(t, err)

	for _, path := range paths {
		data, err := os.ReadFile(path)
		must(t, err)
		if at := bytes.Index(data, value); at >= 0 {
			file, err := os.OpenFile(path, os.O_WRONLY, 0)
			must(t, err)
			_, err = file.WriteAt(flipped, int64(at))
			must(t, errors.Join(err, file.Close()))
			return flipped
		}
	}

	t.Fatalf("no file %s contains the value %.30q", pattern, value)
	return nil
}

// fetchWithFlippedBit flips a bit in the second partition of a Fetch, and waits for the repair. It
// reports whether the node has ended the response before that partition.
func (f *fetchTestTopic) fetchWithFlippedBit(t *testing.T, dir string, offset int) (isCut bool) {
	const repairs = "replica_entries_repaired_total"
	leader, led := f.awaitLeaderOfTwo()
	id, req := raftcore.NodeID(leader), f.backlogRequest(12, 0, led...)
	repairsBefore := f.metricSums(id)[repairs]

	conn := f.dial(f.Nodes[id].KafkaAddrs()[0])
	intact := conn.roundTrip(1, req)
	flipped := flipBitInValue(t, filepath.Join(f.Configs[id].DataDir, dir, "*"), diskValue(led[1], offset))

	conn.send(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 1))
	size := conn.readSize()
	sent, err := io.ReadAll(io.LimitReader(conn, int64(size)))
	must(t, err)

	isCut = len(sent) < int(size)
	if bytes.Contains(sent, flipped) || isCut && !bytes.HasPrefix(intact, sent) {
		t.Fatalf("the node sent wrong records in %d of %d bytes", len(sent), size)
	}

	testkit.Eventually(t, "the entry is repaired and served", func() bool {
		now := f.metadata().Partitions[led[1]].Leader
		if now < 1 {
			return false
		}

		got := f.fetchFrom(now, f.backlogRequest(12, 0, led[1])).Topics[0].Partitions[0].RecordBatches
		if bytes.Contains(got, flipped) {
			t.Fatal("the node sent the corrupt record")
		}
		return bytes.Contains(got, diskValue(led[1], offset)) && f.metricSums(id)[repairs] == repairsBefore+1
	})
	return isCut
}

// A flipped bit in the middle of a read is never sent, and its entry is repaired from another replica.
func TestFetchFromDiskRepairsFlippedBit(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for _, dir := range []string{"journal", "sealed"} {
		t.Run(dir, func(t *testing.T) {
			t.Parallel()
			f := startDiskBacklog(t, dir == "sealed")

			// Only a deferred read cuts the response. There is none if the scrub finds the bit first, or
			// if a leader changes.
			const firstOffset, attemptsMax = 8, 4
			for offset := firstOffset; !f.fetchWithFlippedBit(t, dir, offset); offset++ {
				if offset+1 == firstOffset+attemptsMax {
					t.Fatalf("none of %d responses was cut, so no read was deferred", attemptsMax)
				}
			}

			if replaced := f.sumMetricOverNodes("router_replicas_damaged_total"); replaced != 0 {
				t.Errorf("%v replicas were replaced, want 0", replaced)
			}
		})
	}
}
