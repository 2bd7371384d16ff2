package issue_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

func TestWriteNeverOverwrites(t *testing.T) {
	dir := t.TempDir()
	cert := filepath.Join(dir, "a.crt")
	key := filepath.Join(dir, "a.key")
	_, p, err := issue.NewAuthority(time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Write(cert, key); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(key); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("Stat(key file) = mode %v, %v, want mode 0600", info.Mode(), err)
	}

	before, err := os.ReadFile(key)
	if err != nil {
		t.Fatal(err)
	}

	_, next, err := issue.NewAuthority(time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}

	// Write must fail both when the two files exist and when only the certificate file exists.
	for _, gone := range []string{"", key} {
		if gone != "" {
			if err := os.Remove(gone); err != nil {
				t.Fatal(err)
			}
		}

		if err := next.Write(cert, key); err == nil || !strings.Contains(err.Error(), "already exists") {
			t.Errorf("Write over an existing file = %v, want an \"already exists\" error", err)
		}

		after, err := os.ReadFile(key)
		if gone == "" && string(after) != string(before) || gone != "" && !os.IsNotExist(err) {
			t.Errorf("rejected Write changed or created the key file (read error: %v)", err)
		}
	}
}

func TestAuthorityRejectsInvalidRequests(t *testing.T) {
	dir := t.TempDir()
	ca, p, err := issue.NewAuthority(time.Now().Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Write(filepath.Join(dir, "ca.crt"), filepath.Join(dir, "ca.key")); err != nil {
		t.Fatal(err)
	}

	again, err := issue.OpenAuthority(filepath.Join(dir, "ca.crt"), filepath.Join(dir, "ca.key"))
	if err != nil || !again.Until().Equal(ca.Until()) {
		t.Fatalf("OpenAuthority = %v, %v, want a CA that expires at %v", again, err, ca.Until())
	}

	for want, hosts := range map[string][]string{
		"requires at least one host name": nil,
		`"a:7081" is not a host name`:     {"b", "a:7081"},
		`"" is not a host name`:           {""},
	} {
		if _, err := ca.Node(1, hosts, ca.Until()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Node(hosts %q) = %v, want an error containing %q", hosts, err, want)
		}
	}

	if _, err := ca.Client("x", ca.Until().Add(time.Minute)); err == nil ||
		!strings.Contains(err.Error(), "the CA expires at") {
		t.Errorf("Client(expiry later than the CA's) = %v, want an error containing \"the CA expires at\"", err)
	}

	leaf, err := ca.Client("x", ca.Until())
	if err != nil {
		t.Fatal(err)
	}
	if err := leaf.Write(filepath.Join(dir, "x.crt"), filepath.Join(dir, "x.key")); err != nil {
		t.Fatal(err)
	}
	if _, err := issue.OpenAuthority(filepath.Join(dir, "x.crt"), filepath.Join(dir, "x.key")); err == nil ||
		!strings.Contains(err.Error(), "not a CA certificate") {
		t.Errorf("OpenAuthority(client certificate) = %v, want a \"not a CA certificate\" error", err)
	}
}
