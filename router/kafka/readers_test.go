package kafka_test

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	readerTestPartitions = 4
	readerTestRecords    = 24
)

// expectedValue returns the value of the record at a partition and offset. The value is the text
// "PARTITION-OFFSET ", repeated more often for higher offsets.
func expectedValue(partition, offset int) string {
	return strings.Repeat(fmt.Sprintf("%d-%d ", partition, offset), 100+400*offset)
}

// Read buffers are reused across readers, and between the gRPC and Kafka protocols. No reader may
// see another reader's data.
func TestConcurrentReadersSeeOwnPartition(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const readers, rounds = 4, 15
		c := startCluster(t, 1)
		c.createTopic("t", readerTestPartitions)
		for p := range readerTestPartitions {
			for o := range readerTestRecords {
				_, err := c.goClient.AppendOnce(c.ctx, "t", p, client.Record{Value: []byte(expectedValue(p, o))})
				must(t, err)
			}
		}

		var all sync.WaitGroup
		for reader := range readers {
			p := reader % readerTestPartitions
			rnd := rand.New(rand.NewPCG(uint64(reader), 1))
			sizes := rand.New(rand.NewPCG(uint64(reader), 2))
			all.Go(func() {
				for range rounds {
					readWithGoClient(c, p, 1+rnd.IntN(readerTestRecords), uint32(1+rnd.IntN(200_000)))
				}
			})

			all.Go(func() {
				for range rounds {
					readWithKafkaClient(c, p, 1+sizes.IntN(readerTestRecords), int32(1+sizes.IntN(200_000)))
				}
			})
		}

		all.Wait()
	})
}

// readWithGoClient reads and verifies some records, and then closes the reader, usually in the
// middle of a response.
func readWithGoClient(c *cluster, partition, records int, bytes uint32) {
	r, err := c.goClient.NewReader(c.ctx, "t", client.ReadConfig{Partition: uint32(partition), ResponseBytes: bytes})
	if err != nil {
		c.t.Error(err)
		return
	}

	for o := range records {
		got, err := r.Next(c.ctx)
		if err != nil || got.Offset != int64(o) || string(got.Value) != expectedValue(partition, o) {
			c.t.Errorf("Next() on partition %d = %d bytes at offset %d, %v, want the value produced at offset %d",
				partition, len(got.Value), got.Offset, err, o)
			break
		}
	}

	if err := r.Close(); err != nil {
		c.t.Error(err)
	}
}

// readWithKafkaClient reads and verifies some records with a Kafka client, and then closes it.
func readWithKafkaClient(c *cluster, partition, records int, bytes int32) {
	cl, err := newKafkaClient(c.t, kgo.SeedBrokers(c.Nodes[1].KafkaAddrs()...), kgo.FetchMaxPartitionBytes(bytes),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"t": {int32(partition): kgo.NewOffset().AtStart()}}))
	if err != nil {
		c.t.Error(err)
		return
	}
	defer cl.Close()

	for o := 0; o < records; {
		fetches := cl.PollRecords(c.ctx, records)
		if err := fetches.Err(); err != nil {
			c.t.Errorf("Fetch(partition %d, offset %d) = %v, want success", partition, o, err)
			return
		}

		for _, got := range fetches.Records() {
			if got.Offset != int64(o) || string(got.Value) != expectedValue(partition, o) {
				c.t.Errorf("Fetch(partition %d) = %d bytes at offset %d, want the value produced at offset %d",
					partition, len(got.Value), got.Offset, o)
				return
			}
			o++
		}
	}
}

func TestSlowFetchBuffersAreNotReused(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const batches, batchBytes = 30, 250_000 // more than the kernel will buffer for a socket
		c := startCluster(t, 1)
		c.createTopic("t", 2)
		for p := range 2 {
			for range batches {
				_, err := c.goClient.AppendOnce(c.ctx, "t", p, client.Record{
					Value: bytes.Repeat([]byte{byte('a' + p)}, batchBytes),
				})
				must(t, err)
			}
		}

		fetch := func(partition int32) []byte {
			return kmsg.NewRequestFormatter().AppendRequest(nil,
				&kmsg.FetchRequest{
					Version:       11,
					ReplicaID:     -1,
					MaxWaitMillis: 100,
					MinBytes:      1,
					MaxBytes:      50 << 20,
					SessionEpoch:  -1,
					Topics: []kmsg.FetchRequestTopic{{
						Topic: "t",
						Partitions: []kmsg.FetchRequestTopicPartition{{
							Partition:          partition,
							PartitionMaxBytes:  50 << 20,
							CurrentLeaderEpoch: -1,
						}},
					}},
				}, 1)
		}

		slow := c.dial(c.Nodes[1].KafkaAddrs()[0])
		slow.send(fetch(0))

		// readSize returns once the node has started to send the response.
		answer := make([]byte, slow.readSize())
		for range 4 {
			other := c.dial(c.Nodes[1].KafkaAddrs()[0])
			other.send(fetch(1))
			other.readResponse()
		}

		_, err := io.ReadFull(slow, answer)
		must(t, err)
		a := bytes.Count(answer, []byte("aaaa"))
		b := bytes.Count(answer, []byte("bbbb"))
		if a < batches*batchBytes/4 || b > 0 {
			t.Errorf("the slowly read Fetch response has %d 4-byte runs from its partition and %d from the other, "+
				"want at least %d and 0", a, b, batches*batchBytes/4)
		}
	})
}
