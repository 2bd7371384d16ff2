package kafka_test

import (
	"context"
	"crypto/tls"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

// certified are the files of a node's certificate, and what a client shows that has it too.
func certified(t *testing.T) (tlsfiles.Paths, *tls.Config) {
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
	shown, faults := tlsfiles.ForClient(paths, "")
	if faults != nil {
		t.Fatal(faults)
	}
	return paths, shown
}

func TestWithCertificatesClientsNeedThemHereToo(t *testing.T) {
	t.Parallel()
	paths, shown := certified(t)
	c := start(t, 1, func(cfg *node.Config) { cfg.ClientTLS = paths })
	shown.MinVersion, shown.MaxVersion = tls.VersionTLS12, tls.VersionTLS12 // as Java 8 does
	must(t, c.kafka(kgo.DialTLSConfig(shown)).Ping(c.ctx))
	none := shown.Clone()
	none.GetClientCertificate = nil
	for what, opts := range map[string][]kgo.Opt{"without a certificate": {kgo.DialTLSConfig(none)}, "in plaintext": nil} { // in any order
		ctx, cancel := context.WithTimeout(c.ctx, time.Second)
		if c.kafka(opts...).Ping(ctx) == nil {
			t.Errorf("a client %s is served", what)
		}
		cancel()
	}
}

// TestAnAddressTakesPlaintextBesideTLSWhileAClusterChangesOver has clients of both kinds write and read the same topic.
func TestAnAddressTakesPlaintextBesideTLSWhileAClusterChangesOver(t *testing.T) {
	t.Parallel()
	paths, shown := certified(t)
	c := start(t, 1, func(cfg *node.Config) { cfg.ClientTLS, cfg.TLSOptional = paths, true })
	c.topic("t", 1)
	value := make([]byte, 100_000)                                                                      // of several packets
	for name, opts := range map[string][]kgo.Opt{"TLS": {kgo.DialTLSConfig(shown)}, "plaintext": nil} { // in any order
		cl := c.kafka(append(opts, kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
		if err := cl.ProduceSync(c.ctx, &kgo.Record{Topic: "t", Value: value}).FirstErr(); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := cl.PollRecords(c.ctx, 1).Records(); len(got) != 1 || len(got[0].Value) != len(value) {
			t.Errorf("%s: read are %d records", name, len(got))
		}
	}
	w := c.dial(c.Nodes[1].KafkaAddrs()[0])
	w.send([]byte("GET / HTTP/1.1\r\n\r\n"))
	if !w.ends() {
		t.Error("another protocol is answered")
	}
}
