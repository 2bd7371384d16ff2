package transport

import (
	"net"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// envelopeCounter is a Receiver that sends the number of envelopes in each frame to its channel.
type envelopeCounter chan int

func (c envelopeCounter) Frame(_ uint64, f *raftv1.Frame) { c <- len(f.GetEnvelopes()) }

func (c envelopeCounter) Lost(uint64, []uint64) {}

func (c envelopeCounter) Gone(uint64) {}

// newConnectedTransports returns two transports that are connected over loopback, one for each
// receiver.
func newConnectedTransports(b *testing.B, receivers [2]Receiver) (pair [2]*Transport) {
	b.Helper()
	for i := range pair {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			b.Fatal(err)
		}

		t, err := Listen(Config{Listener: l, Probe: emptyDataDirProbeResponse})
		if err != nil {
			b.Fatal(err)
		}

		b.Cleanup(func() {
			if err := t.Close(); err != nil {
				b.Error(err)
			}
		})

		if err := t.Start(testIdentity(uint64(i+1), 1, "x"), receivers[i], &fakeRPC{}); err != nil {
			b.Fatal(err)
		}
		pair[i] = t
	}

	pair[0].SetPeers(map[uint64]string{2: pair[1].Addr().String()})
	pair[1].SetPeers(map[uint64]string{1: pair[0].Addr().String()})
	testkit.Eventually(b, "both nodes are connected", func() bool {
		return pair[0].Connected(2) && pair[1].Connected(1)
	})
	return pair
}

func BenchmarkOutboxAddAndTake(b *testing.B) {
	o := connectedOutbox(OutboxLimits{})
	e := newEnvelope(typeAppend, 1, 1, 128)
	b.ReportAllocs()
	for i := range b.N {
		o.Add(e)
		if i%64 == 63 {
			o.TakeFrame(frameTargetBytes)
		}
	}
}

// BenchmarkStreamOf1KiB streams Raft messages of 1 KiB between two transports, with at most 4,096
// in flight.
func BenchmarkStreamOf1KiB(b *testing.B) { benchmarkStream(b, 4096, 1<<10) }

// BenchmarkStreamOf64KiB sends 64 KiB Raft entries, the size that results when producers fill their
// batches.
func BenchmarkStreamOf64KiB(b *testing.B) { benchmarkStream(b, 64, 64<<10) }

func benchmarkStream(b *testing.B, window, size int) {
	sink := make(envelopeCounter, window)
	nodes := newConnectedTransports(b, [2]Receiver{sink, sink})
	data := make([]byte, size)
	b.SetBytes(int64(len(data)))
	b.ReportAllocs()
	b.ResetTimer()

	inFlight := 0
	for i := range b.N {
		for inFlight >= window {
			inFlight -= <-sink
		}

		inFlight++
		nodes[0].Send(2, &raftv1.Envelope{
			GroupId:     uint64(i % 48),
			FromReplica: 1,
			ToReplica:   2,
			Type:        typeAppend,
			Term:        3,
			Index:       uint64(i),
			Entries:     []*raftv1.LogEntry{{Term: 3, Index: uint64(i), Data: data}},
		})
	}

	for inFlight > 0 {
		inFlight -= <-sink
	}
	b.ReportMetric(float64(b.N)/float64(nodes[0].Counters().FramesSent.Load()), "envelopes/frame")
}

// echoReceiver responds to each frame with one envelope.
type echoReceiver struct {
	transport *Transport
	reply     *raftv1.Envelope
}

func (r *echoReceiver) Frame(uint64, *raftv1.Frame) { r.transport.Send(1, r.reply) }

func (r *echoReceiver) Lost(uint64, []uint64) {}

func (r *echoReceiver) Gone(uint64) {}

// BenchmarkRoundTrip measures the time to send one envelope and receive one in response.
func BenchmarkRoundTrip(b *testing.B) {
	sink := make(envelopeCounter, 1)
	mirror := &echoReceiver{reply: newEnvelope(typeAppendResponse, 1, 1, 0)}
	nodes := newConnectedTransports(b, [2]Receiver{sink, mirror})
	mirror.transport = nodes[1]

	e := newEnvelope(typeAppend, 1, 1, 128)
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		nodes[0].Send(2, e)
		<-sink
	}
}
