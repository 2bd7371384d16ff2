package tlsfiles_test

import (
	"bytes"
	"crypto/x509"
	"errors"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/multiraftd/multiraftd/transport/tlsfiles"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testCertAuthority is a test CA that writes its certificates to a temporary directory.
type testCertAuthority struct {
	*issue.Authority
	t   *testing.T
	dir string
}

func newTestCertAuthority(t *testing.T) *testCertAuthority {
	t.Helper()
	d := &testCertAuthority{t: t, dir: t.TempDir()}
	var p issue.Pair
	var err error
	d.Authority, p, err = issue.NewAuthority(time.Now().Add(time.Hour))
	d.writeKeyPair("ca", p, err)
	return d
}

func (d *testCertAuthority) filePath(name string) string { return filepath.Join(d.dir, name) }

func (d *testCertAuthority) writeKeyPair(name string, p issue.Pair, err error) {
	d.t.Helper()
	if err == nil {
		err = p.Write(d.filePath(name+".crt"), d.filePath(name+".key"))
	}
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d *testCertAuthority) issueNode(name string, id uint64, until time.Time) {
	d.t.Helper()
	p, err := d.Node(id, []string{"localhost", "127.0.0.1"}, until)
	d.writeKeyPair(name, p, err)
}

func (d *testCertAuthority) paths(name string) tlsfiles.Paths {
	return tlsfiles.Paths{Cert: d.filePath(name + ".crt"), Key: d.filePath(name + ".key"), CA: d.filePath("ca.crt")}
}

func (d *testCertAuthority) writeFile(name, content string) string {
	d.t.Helper()
	if err := os.WriteFile(d.filePath(name), []byte(content), 0o600); err != nil {
		d.t.Fatal(err)
	}
	return d.filePath(name)
}

func TestLoadErrorsMentionFlagAndFile(t *testing.T) {
	d := newTestCertAuthority(t)
	other := newTestCertAuthority(t)
	d.issueNode("good", 1, d.Until())
	d.issueNode("old", 1, time.Now().Add(-time.Hour))
	other.issueNode("foreign", 1, other.Until())

	p, err := d.Client("somebody", d.Until())
	d.writeKeyPair("client", p, err)
	garbage := d.writeFile("garbage.pem", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n")
	large := d.writeFile("large.pem", strings.Repeat("x", 1<<20+1))
	change := func(f func(*tlsfiles.Paths)) tlsfiles.Paths {
		p := d.paths("good")
		f(&p)
		return p
	}

	for name, tc := range map[string]struct {
		paths tlsfiles.Paths
		want  []string
	}{
		"no key":         {change(func(p *tlsfiles.Paths) { p.Key = "" }), []string{"--peer-tls-key is missing: "}},
		"no certificate": {change(func(p *tlsfiles.Paths) { p.Cert = "" }), []string{"--peer-tls-cert is missing: "}},
		"a CA alone":     {tlsfiles.Paths{CA: d.filePath("ca.crt")}, []string{"--peer-tls-cert is missing: "}},
		"no CA":          {change(func(p *tlsfiles.Paths) { p.CA = "" }), []string{"--peer-tls-ca is missing: "}},
		"no such files": {tlsfiles.Paths{Cert: "/no/c", Key: "/no/k", CA: "/no/ca"},
			[]string{
				"--peer-tls-ca /no/ca: no such file",
				"--peer-tls-cert /no/c: no such file",
				"--peer-tls-key /no/k: no such file",
			}},
		"a directory": {change(func(p *tlsfiles.Paths) { p.Key = d.dir }),
			[]string{"--peer-tls-key " + d.dir + ": not a regular file"}},
		"no PEM": {change(func(p *tlsfiles.Paths) { p.Cert = p.Key }),
			[]string{"good.key: the file contains no certificate"}},
		"a broken one": {change(func(p *tlsfiles.Paths) { p.CA = garbage }),
			[]string{"--peer-tls-ca " + garbage + ": x509: "}},
		"a large one": {change(func(p *tlsfiles.Paths) { p.CA = large }),
			[]string{"--peer-tls-ca " + large + ": the file is larger than"}},
		"another's key": {change(func(p *tlsfiles.Paths) { p.Key = d.filePath("old.key") }),
			[]string{
				"--peer-tls-key " + d.filePath("old.key") + ": the private key does not match the certificate in " +
					d.filePath("good.crt"),
			}},
		"expired": {d.paths("old"),
			[]string{"--peer-tls-cert " + d.filePath("old.crt") + ": the certificate expired at "}},
		"of another CA": {change(func(p *tlsfiles.Paths) {
			*p = other.paths("foreign")
			p.CA = d.filePath("ca.crt")
		}),
			[]string{
				"foreign.crt: the certificate does not chain to a CA in --peer-tls-ca (file " + d.filePath("ca.crt"),
			}},
		"a client's": {d.paths("client"),
			[]string{
				"client.crt: the certificate has no subject alternative name",
				"client.crt: the certificate is not valid for server authentication",
			}},
		"all that is good": {d.paths("good"), nil},
		"none":             {tlsfiles.Paths{}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			f, faults := tlsfiles.Load(tlsfiles.Config{Paths: tc.paths, Name: "peer-tls", Mutual: true})
			if len(faults) != len(tc.want) || (f != nil) != (tc.want == nil && tc.paths.Set()) {
				t.Fatalf("Load returned errors %q (files loaded: %t), want %q, and files only for valid paths",
					faults, f != nil, tc.want)
			}

			for i, want := range tc.want {
				if !strings.HasPrefix(faults[i], "--peer-tls-") || !strings.Contains(faults[i], want) {
					t.Errorf("Load error = %q, want it to start with --peer-tls- and contain %q", faults[i], want)
				}
			}
		})
	}
}

func TestLoadRequiresCAOnlyForMutualTLS(t *testing.T) {
	d := newTestCertAuthority(t)
	d.issueNode("n", 1, d.Until())
	p := d.paths("n")
	p.CA = ""
	f, faults := tlsfiles.Load(tlsfiles.Config{Paths: p, Name: "client-tls"})
	if len(faults) > 0 || f.Server().ClientCAs != nil || f.Server().ClientAuth != 0 {
		t.Errorf("Load without a CA returned errors %q, want none and client authentication disabled", faults)
	}
}

func TestReloadAcceptsOnlyValidFiles(t *testing.T) {
	d := newTestCertAuthority(t)
	d.issueNode("n", 1, d.Until())
	d.issueNode("next", 2, d.Until())
	d.issueNode("third", 3, d.Until())

	log := new(bytes.Buffer)
	counters := new(tlsfiles.Counters)
	f, faults := tlsfiles.Load(tlsfiles.Config{
		Paths:    d.paths("n"),
		Name:     "peer-tls",
		Mutual:   true,
		Counters: counters,
		Logger:   slog.New(slog.NewTextHandler(log, nil)),
	})
	if len(faults) > 0 {
		t.Fatalf("Load failed: %q", faults)
	}

	wants := func(id uint64, reloads, failures uint64) {
		t.Helper()
		leaf := f.Server().Certificates[0].Leaf
		if err := tlsfiles.CheckNode(leaf, id); err != nil {
			t.Error(err)
		}
		if r, e := counters.Reloads.Load(), counters.ReloadFailures.Load(); r != reloads || e != failures {
			t.Errorf("%d reloads and %d failures, want %d and %d", r, e, reloads, failures)
		}
	}

	move := func(from, to string) {
		t.Helper()
		if err := os.Rename(d.filePath(from), d.filePath(to)); err != nil {
			t.Fatal(err)
		}
	}

	if got := f.Expires(); got != d.Until().Unix() || (*tlsfiles.Files)(nil).Expires() != 0 {
		t.Errorf("Expires() = %d, want %d (and 0 for nil Files)", got, d.Until().Unix())
	}

	first := f.Server()
	if f.Server() != first {
		t.Error("the TLS config was rebuilt although the files did not change")
	}

	wants(1, 0, 0)
	// Replace only the certificate. The reload must fail until the matching key is moved too.
	move("next.crt", "n.crt")
	wants(1, 0, 1)
	wants(1, 0, 1) // the files have not changed again, so the failure count stays at 1
	move("next.key", "n.key")
	wants(2, 1, 1)
	d.writeFile("n.crt", "")
	wants(2, 1, 2)
	if err := os.Remove(d.filePath("n.crt")); err != nil {
		t.Fatal(err)
	}

	wants(2, 1, 3)
	move("third.crt", "n.crt")
	move("third.key", "n.key")
	wants(3, 2, 3)

	n := strings.Count(log.String(), "level=WARN")
	if n != 3 || !strings.Contains(log.String(), "--peer-tls-cert "+d.filePath("n.crt")) {
		t.Errorf("failed reloads logged %d warnings, want 3 and a mention of --peer-tls-cert and its file:\n%s", n, log)
	}

	moved := map[string]uint64{}
	counters.Each("peer", func(name, label, value, help string, v uint64) {
		if label != "address" || value != "peer" || help == "" {
			t.Errorf("counter %s has label %s=%s and help %q, want address=peer and help text",
				name, label, value, help)
		}
		moved[name] = v
	})

	if len(moved) != 2 || moved["tls_reloads_total"] != 2 || moved["tls_reload_failures_total"] != 3 {
		t.Errorf("counters = %v, want only tls_reloads_total:2 and tls_reload_failures_total:3", moved)
	}
}

func TestReloadRetriesEverySecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // synctest provides a fake clock
		d := newTestCertAuthority(t)
		counters := new(tlsfiles.Counters)
		d.issueNode("n", 1, d.Until())
		d.issueNode("next", 2, d.Until())

		f, faults := tlsfiles.Load(tlsfiles.Config{
			Paths:    d.paths("n"),
			Name:     "peer-tls",
			Mutual:   true,
			Counters: counters,
		})

		next, err := os.ReadFile(d.filePath("next.crt"))
		err = errors.Join(err, os.Rename(d.filePath("next.key"), d.filePath("n.key")))
		if err != nil || len(faults) > 0 {
			t.Fatalf("setup failed: file error %v, Load errors %q", err, faults)
		}

		wants := func(id uint64) {
			t.Helper()
			err := tlsfiles.CheckNode(f.Server().Certificates[0].Leaf, id)
			if err != nil || counters.ReloadFailures.Load() != 1 {
				t.Errorf("CheckNode(served certificate, %d) = %v with %d reload failures, want nil with 1",
					id, err, counters.ReloadFailures.Load())
			}
		}

		info, err := os.Stat(d.writeFile("n.crt", strings.Repeat("x", len(next))))
		if err != nil {
			t.Fatal(err)
		}

		wants(1)
		<-time.After(time.Second)
		wants(1) // The reload was retried and failed again, but the failure count must stay at 1.

		// Check that a failed reload is retried even if the file's size and modification time are
		// unchanged. Real fixes can look like that, for example corrected permissions or a
		// certificate that becomes valid.
		if err := os.Chtimes(d.writeFile("n.crt", string(next)), info.ModTime(), info.ModTime()); err != nil {
			t.Fatal(err)
		}

		wants(1)
		<-time.After(time.Second)
		wants(2)
	})
}

func TestReloadRejectsCertOfOtherNode(t *testing.T) {
	d := newTestCertAuthority(t)
	d.issueNode("n", 1, d.Until())
	d.issueNode("other", 2, d.Until())
	f, faults := tlsfiles.Load(tlsfiles.Config{Paths: d.paths("n"), Name: "peer-tls", Mutual: true})
	if len(faults) > 0 {
		t.Fatalf("Load failed: %q", faults)
	}
	if err := f.Own(1); err != nil {
		t.Fatal(err)
	}

	for _, ext := range []string{".crt", ".key"} {
		if err := os.Rename(d.filePath("other"+ext), d.filePath("n"+ext)); err != nil {
			t.Fatal(err)
		}
	}

	if err := tlsfiles.CheckNode(f.Server().Certificates[0].Leaf, 1); err != nil {
		t.Error(err)
	}
}

func TestCheckNodeReadsIDFromCertURI(t *testing.T) {
	for uri, bound := range map[string]bool{
		"multiraftd://node/7": true, "MULTIRAFTD://node/7": true, "spiffe://x/y": false,
	} {
		u, err := url.Parse(uri)
		if err != nil {
			t.Fatal(err)
		}

		c := &x509.Certificate{URIs: []*url.URL{u}}
		if err := tlsfiles.CheckNode(c, 7); err != nil {
			t.Errorf("CheckNode(URI %s, node 7) = %v, want nil", uri, err)
		}
		if err := tlsfiles.CheckNode(c, 8); errors.Is(err, tlsfiles.ErrOtherNode) != bound {
			t.Errorf("CheckNode(URI %s, node 8) = %v, want ErrOtherNode: %t", uri, err, bound)
		}
	}

	for _, uri := range []string{
		"multiraftd://node/0", "multiraftd://node/07", "multiraftd://node/+7", "multiraftd://node/",
		"multiraftd://node", "multiraftd://nodes/7", "multiraftd:7",
		"multiraftd://node/7/8", "multiraftd://node//7", "multiraftd://node/7?x", "multiraftd://node/7#x",
		"multiraftd://a@node/7", "multiraftd://node:1/7", "multiraftd://node/%37",
		"multiraftd://node/18446744073709551616",
	} {
		u, err := url.Parse(uri)
		if err != nil {
			t.Fatal(err)
		}
		if err := tlsfiles.CheckNode(&x509.Certificate{URIs: []*url.URL{u}},
			7); !errors.Is(err, tlsfiles.ErrOtherNode) {
			t.Errorf("CheckNode(malformed URI %s, node 7) = %v, want ErrOtherNode", uri, err)
		}
	}

	err := tlsfiles.CheckNode(&x509.Certificate{URIs: []*url.URL{tlsfiles.NodeURI(1), tlsfiles.NodeURI(2)}}, 2)
	if err != nil {
		t.Error(err)
	}
}

func TestForClientValidatesPaths(t *testing.T) {
	d := newTestCertAuthority(t)
	p, err := d.Client("somebody", d.Until())
	d.writeKeyPair("c", p, err)
	all := d.paths("c")

	for name, tc := range map[string]struct {
		paths      tlsfiles.Paths
		serverName string
		want       string
		none       bool
	}{
		"nothing":        {none: true},
		"a CA":           {paths: tlsfiles.Paths{CA: all.CA}},
		"a name":         {serverName: "x"},
		"all":            {paths: all, serverName: "x"},
		"half a pair":    {paths: tlsfiles.Paths{Cert: all.Cert}, want: "--tls-key is missing: "},
		"the other half": {paths: tlsfiles.Paths{Key: all.Key}, want: "--tls-cert is missing: "},
		"no such CA":     {paths: tlsfiles.Paths{CA: "/no/ca"}, want: "--tls-ca /no/ca: no such file"},
		"the CA's own key": {
			paths: tlsfiles.Paths{Cert: all.Cert, Key: d.filePath("ca.key")},
			want:  "--tls-key " + d.filePath("ca.key") + ": the private key does not match",
		},
	} {
		cfg, faults := tlsfiles.ForClient(tc.paths, tc.serverName)
		got := strings.Join(faults, "; ")
		if !strings.HasPrefix(got, tc.want) || (tc.want == "") != (got == "") ||
			(cfg == nil) != (tc.none || tc.want != "") {
			t.Errorf("%s: ForClient = %v, %q, want error prefix %q and nil config: %t",
				name, cfg, got, tc.want, tc.none || tc.want != "")
		}
	}
}

func TestHandshakeWarningsAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newTestCertAuthority(t)
		d.issueNode("n", 1, d.Until())
		log := new(bytes.Buffer)
		f, faults := tlsfiles.Load(tlsfiles.Config{
			Paths:  d.paths("n"),
			Name:   "client-tls",
			Logger: slog.New(slog.NewTextHandler(log, nil)),
		})
		if len(faults) > 0 {
			t.Fatalf("Load failed: %q", faults)
		}

		for _, who := range []string{"a", "a", "b", "c"} {
			f.Complain(who, errors.New("no"))
		}

		if n := strings.Count(log.String(), "TLS handshake failed"); n != 1 {
			t.Errorf("4 failed handshakes logged %d warnings, want 1:\n%s", n, log)
		}
	})
}
