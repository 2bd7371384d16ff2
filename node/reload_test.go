package node

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

// reloadFixture is a node with the Kafka listeners "shared", which uses the client certificate, and
// "own", which has another one.
type reloadFixture struct {
	*Node
	t       *testing.T
	initial Config
}

func keyPairOf(p tlsfiles.Paths) tlsfiles.Paths { return tlsfiles.Paths{Cert: p.Cert, Key: p.Key} }

func newReloadFixture(t *testing.T) *reloadFixture {
	c := startCluster(t, 1, func(cfg *Config) {
		cfg.ClientTLS = keyPairOf(newCertFiles(t, 1))
		cfg.PeerTLS = newCertFiles(t, 1)
		cfg.KafkaAddrs = []string{testkit.ReserveAddr(t), testkit.ReserveAddr(t)}
		cfg.KafkaListeners = []KafkaListener{{Name: "shared"}, {Name: "own", Certs: keyPairOf(newCertFiles(t, 1))}}
	})
	return &reloadFixture{c.Nodes[1], t, c.Configs[1]}
}

// changedConfig returns a configuration with other certificates and another compaction rate.
func (f *reloadFixture) changedConfig() Config {
	cfg := f.initial
	cfg.ClientTLS = keyPairOf(newCertFiles(f.t, 1))
	cfg.PeerTLS = newCertFiles(f.t, 1)
	cfg.KafkaListeners = slices.Clone(cfg.KafkaListeners)
	cfg.KafkaListeners[1].Certs = keyPairOf(newCertFiles(f.t, 1))
	cfg.CompactionBytesPerSecond = 5 << 20
	return cfg
}

// wantCerts checks that each address presents the certificate that cfg names.
func (f *reloadFixture) wantCerts(cfg Config) {
	f.t.Helper()
	for addr, paths := range map[string]tlsfiles.Paths{ // order does not matter
		f.initial.ClientAddr:    cfg.ClientTLS,
		f.initial.PeerAddr:      cfg.PeerTLS,
		f.initial.KafkaAddrs[0]: cfg.ClientTLS,
		f.initial.KafkaAddrs[1]: cfg.KafkaListeners[1].Certs,
	} {
		want, err := tlsfiles.ReadPair(paths.Cert, paths.Key)
		must(f.t, err)

		raw, err := testkit.NetworkOf(f.t).Dial(f.t.Context(), addr)
		must(f.t, err)
		roots := x509.NewCertPool()
		roots.AddCert(want.Leaf)

		conn := tls.Client(raw, &tls.Config{RootCAs: roots, ServerName: "127.0.0.1", NextProtos: []string{"h2"}})
		if err := conn.Handshake(); err != nil {
			f.t.Errorf("TLS handshake with %s = %v, want the certificate in %s", addr, err, paths.Cert)
		}
		must(f.t, raw.Close())
	}
}

func (f *reloadFixture) wantReloadedCompactionRate(want int64) {
	f.t.Helper()
	cfg := f.routerConfig()
	if got := cfg.Cleaner.ChangedBytesPerSecond.Load(); got != want {
		f.t.Errorf("the cleaner's changed rate = %d, want %d", got, want)
	}
}

func TestReloadSwitchesCertsAndRate(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		f := newReloadFixture(t)
		cfg := f.changedConfig()
		if tlsApplied, err := f.Reload(cfg); !tlsApplied || err != nil {
			t.Fatalf("Reload() = %t, %v, want true, nil", tlsApplied, err)
		}

		f.wantCerts(cfg)
		f.wantReloadedCompactionRate(5 << 20)

		// From now on, the node watches the new paths.
		renewed := newCertFiles(t, 1)
		own := cfg.KafkaListeners[1].Certs
		must(t, errors.Join(os.Rename(renewed.Cert, own.Cert), os.Rename(renewed.Key, own.Key)))
		f.wantCerts(cfg)

		resp, err := newHTTPClient(t, nil).Get("http://" + f.HTTPAddr() + "/metrics")
		must(t, err)
		metrics, err := io.ReadAll(resp.Body)
		must(t, errors.Join(err, resp.Body.Close()))
		pair, err := tlsfiles.ReadPair(own.Cert, own.Key)
		must(t, err)

		for name, want := range map[string]int64{ // order does not matter
			"reloads_total":                         2,
			"certificate_expires_timestamp_seconds": pair.Leaf.NotAfter.Unix(),
		} {
			_, rest, _ := strings.Cut(string(metrics), fmt.Sprintf(`multiraft_tls_%s{address="kafka:own"} `, name))
			text, _, _ := strings.Cut(rest, "\n")
			if got, err := strconv.ParseFloat(text, 64); err != nil || int64(got) != want {
				t.Errorf("metric %s of the listener = %q, want %d", name, text, want)
			}
		}
	})
}

func TestReloadWithInvalidCertChangesNothing(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		f := newReloadFixture(t)
		for want, spoil := range map[string]func(*Config){ // order does not matter
			"no such file or directory (listener own)": func(cfg *Config) { cfg.KafkaListeners[1].Certs.Key += "x" },
			// Only the running node has the ID of a node that has joined.
			"bound to another node": func(cfg *Config) {
				cfg.ID = 0
				cfg.Bootstrap = nil
				cfg.PeerTLS = newCertFiles(t, 2)
			},
		} {
			cfg := f.changedConfig()
			spoil(&cfg)
			if _, err := f.Reload(cfg); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("Reload() = %v, want an error with %q", err, want)
			}

			f.wantCerts(f.initial)
			f.wantReloadedCompactionRate(0)
		}
	})
}

func TestReloadKeepsCertsIfFileIsAddedOrRemoved(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		f := newReloadFixture(t)
		for name, change := range map[string]func(*Config){ // order does not matter
			"without client TLS":        func(cfg *Config) { cfg.ClientTLS = tlsfiles.Paths{} },
			"with a client CA":          func(cfg *Config) { cfg.ClientTLS = newCertFiles(t, 1) },
			"without the listener's":    func(cfg *Config) { cfg.KafkaListeners[1].Certs = tlsfiles.Paths{} },
			"with the listener renamed": func(cfg *Config) { cfg.KafkaListeners[1].Name = "other" },
		} {
			cfg := f.changedConfig()
			change(&cfg)
			if tlsApplied, err := f.Reload(cfg); tlsApplied || err != nil {
				t.Errorf("Reload(%s) = %t, %v, want false, nil", name, tlsApplied, err)
			}

			f.wantCerts(f.initial)
			f.wantReloadedCompactionRate(5 << 20)
		}
	})
}

func TestReloadSpeedsUpSnapshotInProgress(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		// At this rate, the snapshot would take days.
		a := newProxiedCluster(t, func(a *proxiedCluster) {
			a.configureNode = func(cfg *Config) { cfg.SnapshotBytesPerSecond = 16 }
		})
		a.createTopicNeedingSnapshot("t")
		a.startNodes(3)
		counters := &a.Nodes[3].counters.actors
		testkit.Eventually(t, "the snapshot starts", func() bool { return counters.SnapshotChunks.Load() > 0 })

		for _, id := range a.IDs() {
			cfg := a.Configs[id]
			cfg.SnapshotBytesPerSecond = 0
			_, err := a.Nodes[id].Reload(cfg)
			must(t, err)
		}

		testkit.Eventually(t, "the snapshot ends", func() bool { return counters.SnapshotsInstalled.Load() > 0 })
	})
}
