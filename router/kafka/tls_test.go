package kafka_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"math/rand/v2"
	"net"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

// writeCertificates writes a CA and a node certificate. It returns their paths and a client TLS
// config that presents the same certificate.
func writeCertificates(t *testing.T) (tlsfiles.Paths, *tls.Config) {
	t.Helper()
	ca, root, err := issue.NewAuthority(time.Now().Add(time.Hour))
	must(t, err)
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	must(t, root.Write(file("ca.crt"), file("ca.key")))

	pair, err := ca.Node(1, []string{"127.0.0.1"}, ca.Until())
	must(t, err)
	must(t, pair.Write(file("node.crt"), file("node.key")))
	paths := tlsfiles.Paths{Cert: file("node.crt"), Key: file("node.key"), CA: file("ca.crt")}
	clientTLS, faults := tlsfiles.ForClient(paths, "")
	if faults != nil {
		t.Fatalf("tlsfiles.ForClient() returned faults %v, want none", faults)
	}
	return paths, clientTLS
}

func TestTLSRequiresClientCertificate(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		paths, clientTLS := writeCertificates(t)
		c := startCluster(t, 1, func(cfg *node.Config) { cfg.ClientTLS = paths })

		// like Java 8
		clientTLS.MinVersion = tls.VersionTLS12
		clientTLS.MaxVersion = tls.VersionTLS12
		must(t, c.kafkaClient(tlsDialer(t, clientTLS)).Ping(c.ctx))

		none := clientTLS.Clone()
		none.GetClientCertificate = nil

		// Map order does not matter.
		for what, opts := range map[string][]kgo.Opt{
			"without a certificate": {tlsDialer(t, none)},
			"in plaintext":          nil,
		} {
			ctx, cancel := context.WithTimeout(c.ctx, time.Second)
			if c.kafkaClient(opts...).Ping(ctx) == nil {
				t.Errorf("Ping() %s succeeded, want an error", what)
			}
			cancel()
		}
	})
}

// While a cluster migrates to TLS, plaintext and TLS clients write and read the same topic through
// one address.
func TestTLSOptionalAcceptsPlaintext(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		paths, clientTLS := writeCertificates(t)
		c := startCluster(t, 1, func(cfg *node.Config) {
			cfg.ClientTLS = paths
			cfg.TLSOptional = true
		})
		c.createTopic("t", 1)

		// The value is large enough to span several TCP packets.
		value := make([]byte, 100_000)

		// Map order does not matter.
		for name, opts := range map[string][]kgo.Opt{"TLS": {tlsDialer(t, clientTLS)}, "plaintext": nil} {
			cl := c.kafkaClient(append(opts, kgo.ConsumeTopics("t"),
				kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
			if err := cl.ProduceSync(c.ctx, &kgo.Record{Topic: "t", Value: value}).FirstErr(); err != nil {
				t.Fatalf("Produce over %s = %v, want success", name, err)
			}
			if got := cl.PollRecords(c.ctx, 1).Records(); len(got) != 1 || len(got[0].Value) != len(value) {
				t.Errorf("Fetch over %s = %d records, want 1 of %d bytes", name, len(got), len(value))
			}
		}

		w := c.dial(c.Nodes[1].KafkaAddrs()[0])
		w.send([]byte("GET / HTTP/1.1\r\n\r\n"))
		if !w.isClosedByNode() {
			t.Error("the Kafka connection stayed open after an HTTP request, want it closed")
		}
	})
}

// recordCounter counts the TLS records that a client receives.
type recordCounter struct {
	net.Conn
	count    *atomic.Int64
	unparsed []byte
}

func (r *recordCounter) Read(b []byte) (int, error) {
	const headerBytes = 5
	n, err := r.Conn.Read(b)
	r.unparsed = append(r.unparsed, b[:n]...)
	for len(r.unparsed) >= headerBytes {
		size := headerBytes + int(binary.BigEndian.Uint16(r.unparsed[3:]))
		if size > len(r.unparsed) {
			break
		}
		r.unparsed = r.unparsed[size:]
		r.count.Add(1)
	}
	return n, err
}

// Batches share TLS records, although each is too large to be copied into the encoded response.
func TestTLSFetchFillsRecords(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		paths, clientTLS := writeCertificates(t)
		c := startCluster(t, 1, func(cfg *node.Config) { cfg.ClientTLS = paths })
		producer := c.kafkaClient(tlsDialer(t, clientTLS), kgo.DefaultProduceTopic("t"))
		create := kmsg.NewPtrCreateTopicsRequest()
		create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: 1, ReplicationFactor: 1}}
		_, err := create.RequestWith(c.ctx, producer)
		must(t, err)

		random := rand.NewChaCha8([32]byte{})
		values := make([][]byte, 150)
		for i := range values {
			values[i] = make([]byte, 4500)
			_, err := random.Read(values[i])
			must(t, err)
			must(t, producer.ProduceSync(c.ctx, &kgo.Record{Value: values[i]}).FirstErr())
		}

		var count atomic.Int64
		network := testkit.NetworkOf(t)
		clientTLS.ServerName = "127.0.0.1"
		consumer := c.kafkaClient(kgo.ConsumeTopics("t"),
			kgo.Dialer(func(ctx context.Context, _, addr string) (net.Conn, error) {
				plain, err := network.Dial(ctx, addr)
				if err != nil {
					return nil, err
				}
				return tls.Client(&recordCounter{Conn: plain, count: &count}, clientTLS), nil
			}))
		for read := 0; read < len(values); {
			fetches := consumer.PollFetches(c.ctx)
			must(t, fetches.Err())
			for _, r := range fetches.Records() {
				if !bytes.Equal(r.Value, values[read]) {
					t.Fatalf("record %d differs from the produced one", read)
				}
				read++
			}
		}

		if got := int(count.Load()); got >= len(values) {
			t.Errorf("the consumer received %d TLS records for %d batches, want fewer records", got, len(values))
		}
	})
}
