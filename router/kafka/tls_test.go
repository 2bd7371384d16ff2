package kafka_test

import (
	"context"
	"crypto/tls"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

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
