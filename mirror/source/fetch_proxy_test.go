package source_test

import (
	"context"
	"encoding/binary"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/mirror/source"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/memnet"
	"github.com/multiraftd/multiraftd/test/testkit/mirrortest"
)

// proxiedFetch is a Fetch request that a fetchProxy has received.
type proxiedFetch struct {
	*kmsg.FetchRequest
	// forward sends the request to the node. If the connection has failed, the response is empty.
	forward func() *kmsg.FetchResponse
	// muteFor is how long the proxy reads no request from the connection after the response.
	muteFor time.Duration
	// isOversized makes the response declare a size above the client's limit.
	isOversized bool
}

// fetchProxy makes a node behave like other brokers, by changing its Fetch responses.
type fetchProxy struct {
	ctx           context.Context
	hidesTopicIDs bool

	mu      sync.Mutex
	handler func(*proxiedFetch) *kmsg.FetchResponse // a nil response closes the connection
}

func (p *fetchProxy) handle(handler func(*proxiedFetch) *kmsg.FetchResponse) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.handler = handler
}

// open returns a client of a source of one node, which it reaches through p.
func (p *fetchProxy) open(t *testing.T, other *mirrortest.Cluster) *kgo.Client {
	p.ctx = t.Context()
	var connections sync.WaitGroup
	t.Cleanup(connections.Wait)

	network := testkit.NetworkOf(t)
	cfg := source.Config{Brokers: other.Nodes.Configs[1].KafkaAddrs}
	cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		node, err := network.Dial(ctx, addr)
		if err != nil {
			return nil, err
		}

		client, server := memnet.Pipe()
		connections.Go(func() { p.serve(server, node) })
		return client, nil
	}

	kafka, err := cfg.Open()
	testkit.Must(t, err)
	t.Cleanup(kafka.Close)
	return kafka
}

func (p *fetchProxy) serve(client, node net.Conn) {
	defer client.Close()
	defer node.Close()

	for frame := mirrortest.ReadKafkaFrame(client); frame != nil; frame = mirrortest.ReadKafkaFrame(client) {
		response, muteFor := p.respond(node, frame)
		if response == nil {
			return
		}
		if _, err := client.Write(response); err != nil || !async.Sleep(p.ctx, muteFor) {
			return
		}
	}
}

// respond returns the response to a request, with its size. It returns nil to close the connection.
func (p *fetchProxy) respond(node net.Conn, frame []byte) (response []byte, muteFor time.Duration) {
	reader := kbin.Reader{Src: frame}
	key, version, correlationID := kmsg.Key(reader.Int16()), reader.Int16(), reader.Int32()
	roundTrip := func(request []byte) []byte {
		if _, err := node.Write(request); err != nil {
			return nil
		}
		return mirrortest.ReadKafkaFrame(node)
	}

	if key != kmsg.Fetch && (key != kmsg.Metadata || !p.hidesTopicIDs) {
		if body := roundTrip(kbin.AppendBytes(nil, frame)); body != nil {
			return kbin.AppendBytes(nil, body), 0
		}
		return nil, 0
	}

	// All versions in use are flexible, so both headers end with an empty list of tags.
	const responseHeaderBytes = 5
	reader.NullableString()
	kmsg.SkipTags(&reader)
	req := key.Request()
	req.SetVersion(version)
	if err := req.ReadFrom(reader.Src); err != nil {
		panic(err)
	}

	forward := func() kmsg.Response {
		resp := req.ResponseKind()
		if body := roundTrip(new(kmsg.RequestFormatter).AppendRequest(nil, req, correlationID)); body != nil {
			if err := resp.ReadFrom(body[responseHeaderBytes:]); err != nil {
				panic(err)
			}
		}
		return resp
	}
	encode := func(resp kmsg.Response) []byte {
		resp.SetVersion(version)
		return kbin.AppendBytes(nil, resp.AppendTo(append(kbin.AppendInt32(nil, correlationID), 0)))
	}

	if key == kmsg.Metadata {
		resp := forward().(*kmsg.MetadataResponse)
		for i := range resp.Topics {
			resp.Topics[i].TopicID = [16]byte{}
		}
		return encode(resp), 0
	}

	f := &proxiedFetch{FetchRequest: req.(*kmsg.FetchRequest)}
	f.forward = func() *kmsg.FetchResponse { return forward().(*kmsg.FetchResponse) }
	resp := p.callHandler(f)
	if resp == nil {
		return nil, 0
	}

	response = encode(resp)
	if f.isOversized {
		binary.BigEndian.PutUint32(response, source.FetchResponseBytesMax+1)
	}
	return response, f.muteFor
}

func (p *fetchProxy) callHandler(f *proxiedFetch) *kmsg.FetchResponse {
	p.mu.Lock()
	handler := p.handler
	p.mu.Unlock()

	if handler == nil {
		return f.forward()
	}
	return handler(f)
}

// partitionsWithRecords returns the entries of a response that have records.
func partitionsWithRecords(resp *kmsg.FetchResponse) (found []*kmsg.FetchResponseTopicPartition) {
	for _, t := range resp.Topics {
		for i := range t.Partitions {
			if len(t.Partitions[i].RecordBatches) > 0 {
				found = append(found, &t.Partitions[i])
			}
		}
	}
	return found
}
