package main

import (
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// certCommandJSON is the JSON output of "mrctl cert".
type certCommandJSON struct {
	Cert, Key string
	Until     time.Time
}

func readCert(t *testing.T, name string) *x509.Certificate {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}

	block, _ := pem.Decode(b)
	c, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestCertCreatesAndNeverOverwrites(t *testing.T) {
	c := &cliFixture{t, new(clienttest.Cluster)} // the cert commands contact no node
	dir := filepath.Join(t.TempDir(), "certs")
	roots := x509.NewCertPool()
	for _, tc := range []struct {
		args  []string
		name  string
		years int
		uris  string
		usage []x509.ExtKeyUsage
		hosts int
	}{
		{[]string{"ca", dir}, "ca", 10, "", nil, 0},
		{[]string{"node", dir, "3", "node3", "10.0.0.3", "::1"}, "node-3", 1, "multiraftd://node/3",
			[]x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}, 3},
		{[]string{"node", dir, "any", "node4"}, "node-any", 1, "",
			[]x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}, 1},
		{[]string{"client", dir, "app", "--days", "730"}, "client-app", 2, "",
			[]x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, 0},
	} {
		args := append([]string{"cert", "-o", "json"}, tc.args...)
		var m certCommandJSON
		if err := json.Unmarshal([]byte(c.mustRun("", args...)), &m); err != nil {
			t.Fatal(err)
		}

		cert := readCert(t, m.Cert)
		if tc.name == "ca" {
			roots.AddCert(cert)
		}

		_, err := cert.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
		if err != nil || m.Cert != filepath.Join(dir, tc.name+".crt") || m.Key != filepath.Join(dir, tc.name+".key") ||
			!m.Until.Equal(cert.NotAfter) {
			t.Errorf("certificate %s: Verify() = %v, output %+v, want a valid certificate and its paths and "+
				"expiry in the output", tc.name, err, m)
		}

		if days := int(time.Until(cert.NotAfter).Hours()+12) / 24; days != 365*tc.years {
			t.Errorf("certificate %s is valid for %d days, want %d", tc.name, days, 365*tc.years)
		}

		var uris []string
		for _, u := range cert.URIs {
			uris = append(uris, u.String())
		}

		if strings.Join(uris, " ") != tc.uris || !slices.Equal(cert.ExtKeyUsage, tc.usage) ||
			len(cert.DNSNames)+len(cert.IPAddresses) != tc.hosts {
			t.Errorf("certificate %s has URIs %v, usage %v, hosts %v %v, want %q, %v and %d hosts",
				tc.name, uris, cert.ExtKeyUsage, cert.DNSNames, cert.IPAddresses, tc.uris, tc.usage, tc.hosts)
		}

		if info, err := os.Stat(m.Key); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("Stat(%s.key) = mode %v, %v, want 0600", tc.name, info.Mode(), err)
		}

		r := c.run(nil, args...)
		if r.exitCode != cli.ExitFailed || !strings.Contains(r.stderr, "already exists and will not be overwritten") {
			t.Errorf("creating certificate %s again = %+v, want ExitFailed with 'already exists'", tc.name, r)
		}
	}
}

func TestCertErrorMessages(t *testing.T) {
	c := &cliFixture{t, new(clienttest.Cluster)}
	dir := t.TempDir()
	if r := c.run(nil, "cert", "node", dir, "1", "host"); r.exitCode != cli.ExitFailed ||
		!strings.Contains(r.stderr, "create the CA first with mrctl cert ca "+dir) {
		t.Errorf("cert node without a CA = %+v, want ExitFailed with 'create the CA first'", r)
	}

	c.mustRun("", "cert", "ca", dir, "--days", "400")
	for want, args := range map[string][]string{
		`invalid node ID "0"`:          {"node", dir, "0", "host"},
		`invalid node ID "01"`:         {"node", dir, "01", "host"},
		`invalid node ID "x"`:          {"node", dir, "x", "host"},
		"mrctl cert node needs HOST\n": {"node", dir, "1"},
		"between 1 and 36500, not 0":   {"node", dir, "1", "host", "--days", "0"},
		`invalid client name "../x"`:   {"client", dir, "../x"},
		"-o must be text or json":      {"client", dir, "x", "-o", "xml"},
		"the CA expires at":            {"client", dir, "x", "--days", "500"},
		`"host:1" is not a host name`:  {"node", dir, "1", "host:1"},
	} {
		code := cli.ExitUsage
		if strings.HasPrefix(want, "the CA") || strings.HasPrefix(want, `"host`) {
			code = cli.ExitFailed
		}
		r := c.run(nil, append([]string{"cert"}, args...)...)
		if r.exitCode != code || !strings.Contains(r.stderr, want) {
			t.Errorf("mrctl cert %v = %+v, want exit code %d and %q in stderr", args, r, code, want)
		}
	}
}

func TestTLSMisconfigurationErrors(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		dir := t.TempDir()
		c.mustRun("", "cert", "ca", dir)
		if r := c.run(nil, "cluster", "status", "--tls-cert", "x"); r.exitCode != cli.ExitUsage ||
			!strings.Contains(r.stderr, "--tls-key is missing") {
			t.Errorf("cluster status with only --tls-cert = %+v, want ExitUsage with '--tls-key is missing'", r)
		}

		t.Setenv("MULTIRAFT_TLS_CA", filepath.Join(dir, "ca.crt"))
		r := c.run(nil, "cluster", "status", "--timeout", "2s")
		if r.exitCode != cli.ExitUnreachable || !strings.Contains(r.stderr, "the node does not use TLS") {
			t.Errorf("cluster status over TLS to a plaintext node = %+v, want ExitUnreachable with 'does not use TLS'",
				r)
		}
	})
}
