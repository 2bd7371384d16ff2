package kafka_test

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// longFetchWait is the maximum wait of a Fetch that a test expects to be woken early.
// responseTimeout is shorter, so that the test fails if the Fetch waits until longFetchWait
// expires.
const (
	longFetchWait   = 30 * time.Second
	responseTimeout = longFetchWait - time.Second
)

// fetchByTopicName limits a client to the versions of Fetch that identify topics by name.
func fetchByTopicName() kgo.Opt {
	v := kversion.Tip()
	v.SetMaxKeyVersion(kmsg.Fetch.Int16(), 12)
	return kgo.MaxVersions(v)
}

// fetchTestTopic is a topic for tests that send their own Fetch requests.
type fetchTestTopic struct {
	*cluster
	name string
	id   [16]byte
}

// createFetchTestTopic creates a topic, and returns once all its partitions serve fetches.
func (c *cluster) createFetchTestTopic(t *testing.T, name string, partitions int) *fetchTestTopic {
	t.Helper()
	topic := &fetchTestTopic{cluster: &cluster{Cluster: c.Cluster, t: t, ctx: c.ctx, goClient: c.goClient}, name: name}
	topic.createTopic(name, partitions)
	testkit.Eventually(t, "all partitions serve fetches", func() bool {
		described := topic.metadata()
		topic.id = described.TopicID
		for _, p := range described.Partitions {
			if p.Leader < 1 ||
				summarizeFetch(topic.fetchFrom(p.Leader, topic.request(partitionAtOffset(p.Partition, 0)))) !=
					fmt.Sprintf("%d:[0,0)", p.Partition) {
				return false
			}
		}
		return len(described.Partitions) == partitions
	})
	return topic
}

func (f *fetchTestTopic) metadata() kmsg.MetadataResponseTopic {
	f.t.Helper()
	req := &kmsg.MetadataRequest{Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &f.name}}}
	return f.startRequest(1, req)().(*kmsg.MetadataResponse).Topics[0]
}

// appendBatch appends a batch with one record of the given size.
func (f *fetchTestTopic) appendBatch(partition, valueBytes int) {
	f.t.Helper()
	_, err := f.goClient.AppendOnce(f.ctx, f.name, partition, client.Record{Value: make([]byte, valueBytes)})
	must(f.t, err)
}

// awaitRecordsLeaveMemory makes the next fetches read the store.
func (f *fetchTestTopic) awaitRecordsLeaveMemory(t *testing.T) {
	testkit.AdvanceClock(t, 3*cmp.Or(f.Configs[1].ElectionTimeout, time.Second))
}

func partitionAtOffset(partition int32, offset int64) kmsg.FetchRequestTopicPartition {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = partition
	p.FetchOffset = offset
	p.PartitionMaxBytes = 1 << 20
	return p
}

// request returns a Fetch request in the latest version. The request uses no fetch session and does
// not wait for records.
func (f *fetchTestTopic) request(partitions ...kmsg.FetchRequestTopicPartition) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version = 18
	req.MinBytes = 1
	req.Topics = []kmsg.FetchRequestTopic{{Topic: f.name, TopicID: f.id, Partitions: partitions}}
	return req
}

// startRequest sends a request to a node on a new connection. The returned function waits for the
// response and closes the connection.
func (f *fetchTestTopic) startRequest(node int32, req kmsg.Request) func() kmsg.Response {
	f.t.Helper()
	conn := f.dial(f.Nodes[raftcore.NodeID(node)].KafkaAddrs()[0])
	must(f.t, conn.SetDeadline(time.Now().Add(responseTimeout)))
	conn.send(kmsg.NewRequestFormatter(kmsg.FormatterClientID("test")).AppendRequest(nil, req, 1))
	return func() kmsg.Response {
		f.t.Helper()
		resp := req.ResponseKind()
		body := conn.readResponse()[4:]
		if resp.IsFlexible() {
			body = body[1:] // skip the header's tagged fields
		}

		must(f.t, resp.ReadFrom(body))
		must(f.t, conn.Close())
		return resp
	}
}

func (f *fetchTestTopic) fetchFrom(node int32, req *kmsg.FetchRequest) *kmsg.FetchResponse {
	f.t.Helper()
	return f.startRequest(node, req)().(*kmsg.FetchResponse)
}

// fetchAndCheck sends a Fetch to node 1 and compares a summary of the response with want. For
// example, "0:[0,2)++" means that partition 0 has the offsets [0,2) and returned two batches (see
// summarizeFetch).
func (f *fetchTestTopic) fetchAndCheck(req *kmsg.FetchRequest, want string) *kmsg.FetchResponse {
	f.t.Helper()
	return f.checkFetchResponse(f.fetchFrom(1, req), want)
}

func (f *fetchTestTopic) checkFetchResponse(resp kmsg.Response, want string) *kmsg.FetchResponse {
	f.t.Helper()
	if got := summarizeFetch(resp.(*kmsg.FetchResponse)); got != want {
		f.t.Errorf("Fetch response = %q, want %q", got, want)
	}
	return resp.(*kmsg.FetchResponse)
}

// awaitWaitingReaders waits until the given number of fetches watch a partition on a node.
func (f *fetchTestTopic) awaitWaitingReaders(node int32, partition int, readers uint32) {
	f.t.Helper()
	topic, err := f.goClient.Describe(f.ctx, f.name, false)
	must(f.t, err)
	testkit.Eventually(f.t, fmt.Sprintf("%d readers are waiting", readers), func() bool {
		group, err := f.goClient.DescribeGroup(f.ctx, topic.GetPartitions()[partition].GetGroupId())
		must(f.t, err)
		for _, r := range group.GetReplicas() {
			if r.GetNodeId() == uint64(node) {
				return r.GetDetail().GetReadersWaiting() == readers
			}
		}
		return false
	})
}

// summarizeFetch summarizes a response as a string. Each partition appears as "NUMBER:ERROR", or as
// "NUMBER:[LOG_START,HIGH_WATERMARK)" followed by one "+" for each batch, as in "0:[0,2)++".
func summarizeFetch(resp *kmsg.FetchResponse) string {
	if resp.ErrorCode != 0 {
		return kerr.TypedErrorForCode(resp.ErrorCode).Message
	}

	var all []string
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				all = append(all, fmt.Sprintf("%d:%s", p.Partition, kerr.TypedErrorForCode(p.ErrorCode).Message))
				continue
			}

			text := fmt.Sprintf("%d:[%d,%d)", p.Partition, p.LogStartOffset, p.HighWatermark)
			for b := p.RecordBatches; len(b) >= recordbatch.HeaderBytes; b = b[12+binary.BigEndian.Uint32(b[8:]):] {
				text += "+"
			}

			if d := p.DivergingEpoch; d.Epoch != -1 {
				text += fmt.Sprintf(" epoch %d ends at %d", d.Epoch, d.EndOffset)
			}
			all = append(all, text)
		}
	}

	return strings.Join(all, " ")
}

// fetchSession is the client side of a fetch session. It supplies the session ID and epoch of each
// request.
type fetchSession struct {
	*fetchTestTopic
	sessionID, epoch int32
}

// openSession creates a fetch session on node 1, and checks its first response.
func (f *fetchTestTopic) openSession(want string, partitions ...kmsg.FetchRequestTopicPartition) *fetchSession {
	f.t.Helper()
	req := f.request(partitions...)
	req.SessionEpoch = 0
	resp := f.fetchAndCheck(req, want)
	if resp.SessionID == 0 {
		f.t.Fatal("Fetch with session epoch 0 returned session ID 0, want a new session")
	}
	return &fetchSession{fetchTestTopic: f, sessionID: resp.SessionID}
}

// nextRequest builds the next incremental Fetch request of the fetch session.
func (s *fetchSession) nextRequest(partitions ...kmsg.FetchRequestTopicPartition) *kmsg.FetchRequest {
	s.epoch++
	req := s.request(partitions...)
	req.SessionID = s.sessionID
	req.SessionEpoch = s.epoch
	return req
}

// withLongWait sets the request's maximum wait to longFetchWait, so that the Fetch waits for
// records.
func withLongWait(req *kmsg.FetchRequest) *kmsg.FetchRequest {
	req.MaxWaitMillis = int32(longFetchWait.Milliseconds())
	return req
}
