package tlsfiles_test

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/multiraftd/multiraftd/transport/tlsfiles"
)

func (d *testCertAuthority) readFile(name string) []byte {
	d.t.Helper()
	b, err := os.ReadFile(d.filePath(name))
	if err != nil {
		d.t.Fatal(err)
	}
	return b
}

// textEncodings holds the ways in which editors and Windows tools re-encode a text file.
var textEncodings = map[string]func(string) string{
	"with a byte-order mark": func(s string) string { return "\xef\xbb\xbf" + s },
	"with CR LF":             func(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") },
	"in UTF-16": func(s string) string {
		out := []byte("\xff\xfe")
		for _, unit := range utf16.Encode([]rune(s)) {
			out = append(out, byte(unit), byte(unit>>8))
		}
		return string(out)
	},
}

func TestLoadAcceptsBOMAndCRLFAndUTF16(t *testing.T) {
	d := newTestCertAuthority(t)
	d.issueNode("n", 1, d.Until())

	// Use a chain of two certificates. A parser that mishandles a byte-order mark (BOM) would
	// silently skip the first certificate, and the test would then find only one.
	chain := string(d.readFile("n.crt")) + string(d.readFile("ca.crt"))
	for how, save := range textEncodings {
		p := tlsfiles.Paths{
			Cert: d.writeFile("saved.crt", save(chain)),
			Key:  d.writeFile("saved.key", save(string(d.readFile("n.key")))),
			CA:   d.writeFile("saved-ca.crt", save(string(d.readFile("ca.crt")))),
		}

		f, faults := tlsfiles.Load(tlsfiles.Config{Paths: p, Name: "peer-tls", Mutual: true})
		if len(faults) > 0 {
			t.Errorf("%s: Load failed: %q", how, faults)
			continue
		}
		if got := f.Server().Certificates[0]; len(got.Certificate) != 2 || tlsfiles.CheckNode(got.Leaf, 1) != nil {
			t.Errorf("%s: Load found %d certificates with leaf URIs %v, want 2 with a leaf for node 1",
				how, len(got.Certificate), got.Leaf.URIs)
		}
	}
}

func TestLoadExplainsUnusableKey(t *testing.T) {
	d := newTestCertAuthority(t)
	d.issueNode("n", 1, d.Until())
	block, _ := pem.Decode(d.readFile("n.key"))

	//lint:ignore SA1019 openssl still writes such keys
	legacy, err := x509.EncryptPEMBlock(rand.Reader, "EC PRIVATE KEY",
		block.Bytes, []byte("secret"), x509.PEMCipherAES256)
	if err != nil {
		t.Fatal(err)
	}

	as := func(kind string) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: block.Bytes}))
	}
	for name, tt := range map[string]struct{ key, want string }{
		"encrypted":         {as("ENCRYPTED PRIVATE KEY"), "encrypted private keys are not supported"},
		"encrypted, of old": {string(pem.EncodeToMemory(legacy)), "encrypted private keys are not supported"},
		"for SSH":           {as("OPENSSH PRIVATE KEY"), "the file contains an SSH key"},
		"a certificate": {string(d.readFile("n.crt")),
			"the file contains no private key; found a PEM block of type CERTIFICATE"},
		"binary": {string(block.Bytes), "the file contains no private key; found binary data"},
		"indented": {"  " + strings.ReplaceAll(string(d.readFile("n.key")), "\n", "\n  "),
			"the file contains no private key; found a malformed PEM block"},
		"empty": {"", "the file contains no private key; expected a PEM block"},
	} {
		p := d.paths("n")
		p.Key = d.writeFile("other.key", tt.key)
		_, faults := tlsfiles.Load(tlsfiles.Config{Paths: p, Name: "client-tls"})
		if len(faults) != 1 || !strings.HasPrefix(faults[0], "--client-tls-key "+p.Key+": "+tt.want) {
			t.Errorf("%s: Load errors = %q, want one --client-tls-key error with %q", name, faults, tt.want)
		}
	}
}

// FuzzPEM checks that ReadPair never panics, and never succeeds on a file without a private key.
func FuzzPEM(f *testing.F) {
	for _, s := range []string{
		"", "\xef\xbb\xbf-----BEGIN CERTIFICATE-----\n",
		"-----BEGIN PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\n\n-----END PRIVATE KEY-----\n",
		"\xff\xfe-\x00", "0\x82",
	} {
		f.Add([]byte(s))
	}

	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, b []byte) {
		name := dir + "/x.pem"
		if err := os.WriteFile(name, b, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := tlsfiles.ReadPair(name, name); err == nil && !bytes.Contains(b, []byte("PRIVATE KEY")) {
			t.Error("ReadPair succeeded on a file without a private key, want an error")
		}
	})
}
