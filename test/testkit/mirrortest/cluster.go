package mirrortest

import (
	"encoding/binary"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// ReportDeadline is the time within which every failure must appear in the health report.
const ReportDeadline = testkit.WaitTimeout(90 * time.Second)

// Cluster is a multiraftd cluster that can be a source or a mirror.
type Cluster struct {
	*client.Client
	Nodes *nodes.Cluster
	t     *testing.T
}

// NewCluster returns the Cluster for running nodes and a client of them.
func NewCluster(t *testing.T, running *nodes.Cluster, c *client.Client) *Cluster {
	return &Cluster{Client: c, Nodes: running, t: t}
}

// Start starts a cluster with the given number of nodes.
func Start(t *testing.T, size int) *Cluster {
	c := nodes.Start(t, size)
	return NewCluster(t, c, c.Client(client.Config{Logger: slog.New(slog.DiscardHandler)}))
}

// WithTwoClusters runs a test on the fake clock with two clusters of the given size. The cluster
// "old" has the topic "orders" with two partitions.
func WithTwoClusters(t *testing.T, size int, test func(t *testing.T, old, here *Cluster)) {
	t.Helper()
	t.Parallel()
	testkit.WithFakeClockUpTo(t, 30*time.Minute, func(t *testing.T) {
		old, here := Start(t, size), Start(t, size)
		_, _, err := old.CreateTopic(t.Context(), "orders", 2, uint32(size))
		testkit.Must(t, err)
		test(t, old, here)
	})
}

// Produce appends one batch to partition 0.
func (c *Cluster) Produce(topic string, values ...string) {
	c.t.Helper()
	var records []client.Record
	for _, v := range values {
		records = append(records, client.Record{
			Key:     []byte(v),
			Value:   []byte(v),
			Headers: []recordbatch.Header{{Key: v}},
		})
	}

	_, err := c.AppendOnce(testkit.Context(c.t), topic, 0, records...)
	testkit.Must(c.t, err)
}

// Dump returns the bounds and the committed records of all partitions of a topic.
func (c *Cluster) Dump(topic string) (string, error) {
	desc, err := c.Describe(c.t.Context(), topic, true)
	if err != nil {
		return "", err
	}

	var text strings.Builder
	for _, p := range desc.GetPartitions() {
		fmt.Fprintf(&text, "[%d,%d)", p.GetLogStart(), p.GetHighWatermark())
		r, err := c.NewReader(c.t.Context(), topic, client.ReadConfig{Partition: p.GetPartition()})
		if err != nil {
			return "", err
		}

		for rec, err := range r.All(c.t.Context()) {
			if err != nil {
				return "", err
			}
			fmt.Fprintf(&text, " %d@%d:%s=%s%v", rec.Offset, rec.TimestampMillis, rec.Key, rec.Value, rec.Headers)
		}
	}
	return text.String(), nil
}

// dumper is a Cluster, or a fixture that embeds one.
type dumper interface {
	Dump(topic string) (string, error)
}

var _ dumper = (*Cluster)(nil)

// AwaitCopyOf waits until a topic is the same as in the other cluster.
func (c *Cluster) AwaitCopyOf(other dumper, topic string) {
	c.t.Helper()
	want, err := other.Dump(topic)
	testkit.Must(c.t, err)

	c.Await("the copy equals the source", func() error {
		got, err := c.Dump(topic)
		if err == nil && got != want {
			err = fmt.Errorf("got %.500s, want %.500s", got, want)
		}
		return err
	})
}

// Await polls once per second, which saves CPU time in waits of a minute.
func (c *Cluster) Await(what string, check func() error) {
	c.t.Helper()
	testkit.Eventually(c.t, what, func() error {
		err := check()
		if err != nil {
			testkit.AdvanceClock(c.t, time.Second)
		}
		return err
	}, ReportDeadline)
}

// AddLostRecord stores a record in the following topic "orders", as if the source had lost it since.
func (c *Cluster) AddLostRecord(offset int64) {
	c.t.Helper()
	desc, err := c.Describe(c.t.Context(), "orders", true)
	testkit.Must(c.t, err)

	batch, err := recordbatch.EncodeWithOffsets(nil, recordbatch.None, []client.Record{{Offset: offset}})
	testkit.Must(c.t, err)
	testkit.Must(c.t, c.Mirrors().Append(c.t.Context(), 0, []*multiraftv1.AppendItem{{
		TopicId:        desc.GetTopicId(),
		Content:        &multiraftv1.AppendItem_Batch{Batch: batch},
		ExpectedOffset: &offset,
		KeepOffsets:    true,
	}}))
}

// ReadKafkaFrame returns nil if the connection has ended.
func ReadKafkaFrame(conn net.Conn) []byte {
	var size uint32
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return nil
	}

	frame := make([]byte, size)
	if _, err := io.ReadFull(conn, frame); err != nil {
		return nil
	}
	return frame
}
