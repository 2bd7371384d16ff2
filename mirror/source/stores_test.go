package source

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"github.com/twmb/franz-go/pkg/kmsg"
	"software.sslmate.com/src/go-pkcs12"
)

// identity is a certificate with its key.
type identity struct {
	certificate *x509.Certificate
	key         *ecdsa.PrivateKey
}

// newIdentity returns a self-signed identity if issuer is nil.
func newIdentity(t *testing.T, name string, issuer *identity) *identity {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)

	template := &x509.Certificate{
		Subject:               pkix.Name{CommonName: name},
		DNSNames:              []string{name},
		NotAfter:              time.Now().Add(time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	if issuer == nil {
		issuer = &identity{template, key}
	}

	der, err := x509.CreateCertificate(rand.Reader, template, issuer.certificate, key.Public(), issuer.key)
	must(t, err)
	certificate, err := x509.ParseCertificate(der)
	must(t, err)
	return &identity{certificate, key}
}

// storeFixture holds the paths of stores for a client whose certificate has an intermediate CA.
type storeFixture struct {
	server                                   *tls.Config
	jks, jksWithKeyPassword, truncatedJKS    string
	keysP12, trustP12, unprotectedP12, other string
}

func newStoreFixture(t *testing.T) *storeFixture {
	root := newIdentity(t, "root", nil)
	intermediate := newIdentity(t, "intermediate", root)
	client, broker := newIdentity(t, "client", intermediate), newIdentity(t, "mock", root)

	encodeJKS := func(keyPassword string) string {
		entry := func(i *identity) keystore.Certificate {
			return keystore.Certificate{Type: "X.509", Content: i.certificate.Raw}
		}
		key, err := x509.MarshalPKCS8PrivateKey(client.key)
		must(t, err)

		store := keystore.New()
		must(t, store.SetTrustedCertificateEntry("ca", keystore.TrustedCertificateEntry{Certificate: entry(root)}))
		must(t, store.SetPrivateKeyEntry("client", keystore.PrivateKeyEntry{
			PrivateKey:       key,
			CertificateChain: []keystore.Certificate{entry(client), entry(intermediate)},
		}, []byte(keyPassword)))

		var file bytes.Buffer
		must(t, store.Store(&file, []byte("s\xe9cret")))
		return file.String()
	}
	write := func(data []byte, err error) string {
		must(t, err)
		return writeFile(t, string(data))
	}

	roots := []*x509.Certificate{root.certificate}
	f := &storeFixture{
		server: &tls.Config{
			Certificates: []tls.Certificate{{Certificate: [][]byte{broker.certificate.Raw}, PrivateKey: broker.key}},
			ClientAuth:   tls.RequireAndVerifyClientCert,
			ClientCAs:    x509.NewCertPool(),
		},
		jks:                writeFile(t, encodeJKS("s\xe9cret")),
		jksWithKeyPassword: writeFile(t, encodeJKS("s\xe9cret2")),
		truncatedJKS:       writeFile(t, encodeJKS("s\xe9cret")[:200]),
		// The CA comes first, as in a store into which keytool imported it before the key.
		keysP12: write(pkcs12.Modern2023.Encode(client.key, root.certificate,
			[]*x509.Certificate{intermediate.certificate, client.certificate}, "sécret")),
		trustP12:       write(pkcs12.LegacyDES.EncodeTrustStore(roots, "sécret")),
		unprotectedP12: write(pkcs12.Passwordless.EncodeTrustStore(roots, "")),
		other: write(pkcs12.Passwordless.EncodeTrustStore(
			[]*x509.Certificate{newIdentity(t, "other", nil).certificate}, "")),
	}
	f.server.ClientCAs.AddCert(root.certificate)
	return f
}

func storeLines(kind, path, password string) string {
	return fmt.Sprintf("ssl.%sstore.location=%s\nssl.%[1]sstore.password=%[3]s\n", kind, path, password)
}

func TestOpenWithStores(t *testing.T) {
	f := newStoreFixture(t)
	trust, keys := storeLines("trust", f.jks, "sécret"), storeLines("key", f.jks, "sécret")

	for _, test := range []struct{ lines, want string }{
		{trust + keys, "<nil>"},
		{trust + keys + "ssl.truststore.type=PKCS12\nssl.keystore.type=pkcs12", "<nil>"},
		{keys + storeLines("trust", f.jks, ""), "<nil>"},
		{keys + storeLines("trust", f.trustP12, "sécret") + "ssl.truststore.type=JKS", "<nil>"},
		{keys + storeLines("trust", f.unprotectedP12, ""), "<nil>"},
		{keys + storeLines("trust", f.unprotectedP12, "changeit"), "<nil>"},
		{keys + storeLines("trust", f.keysP12, "sécret"), "<nil>"},
		{keys + storeLines("trust", f.other, ""), "unknown authority"},
		{trust + storeLines("key", f.jksWithKeyPassword, "sécret") + "ssl.key.password=sécret2", "<nil>"},
		{trust + storeLines("key", f.keysP12, "sécret") + "ssl.key.password=sécret", "<nil>"},
	} {
		config, err := parseConfig([]byte(validFile + test.lines))
		must(t, err)

		client := mockBroker{
			responses: map[kmsg.Key]kmsg.Response{kmsg.Metadata: metadata(1, 1)},
			tls:       f.server,
			token:     "\x00u\x00sécret",
		}.open(t, config)

		_, err = client.SeedBrokers()[0].Request(t.Context(), kmsg.NewPtrMetadataRequest())
		if !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("Request() with %q = %v, want %s", test.lines, err, test.want)
		}
	}
}

func TestLoadStoreErrors(t *testing.T) {
	f := newStoreFixture(t)
	for _, test := range []struct{ lines, want string }{
		{storeLines("trust", f.jks, "sécret3"), "ssl.truststore.password is wrong"},
		{storeLines("trust", f.jks, "sécret€"), "ssl.truststore.password has a character"},
		{storeLines("trust", f.truncatedJKS, ""), "corrupt"},
		{storeLines("trust", f.trustP12, "sécret3"), "ssl.truststore.password is wrong"},
		{storeLines("trust", f.trustP12, ""), "ssl.truststore.password is wrong or missing"},
		{storeLines("key", f.jks, "sécret3"), "ssl.keystore.password is wrong"},
		{storeLines("key", f.jksWithKeyPassword, "sécret"), "set ssl.key.password"},
		{storeLines("key", f.keysP12, "sécret3"), "ssl.keystore.password is wrong"},
		{storeLines("key", f.trustP12, "sécret"), "exactly one key"},
		{"ssl.ca.location=" + f.trustP12, "ssl.truststore.location"},
	} {
		_, err := parseConfig([]byte(validFile + test.lines))
		if text := fmt.Sprint(err); !strings.Contains(text, test.want) || strings.Contains(text, "cret") {
			t.Errorf("parseConfig(%q) = %v, want an error with %q and no password", test.lines, err, test.want)
		}
	}
}

func TestLoadIgnoresLeftovers(t *testing.T) {
	for _, line := range []string{
		"sasl.kerberos.service.name=kafka", "sasl.login.refresh.window.factor=0.8", "ssl.client.auth=required",
		"ssl.keymanager.algorithm=SunX509", "ssl.truststore.type=JKS", "ssl.key.password=sécret",
	} {
		if _, err := parseConfig([]byte(validFile + line)); err != nil {
			t.Errorf("parseConfig(%q) = %v, want no error", line, err)
		}
	}

	// Kerberos is the Java client's default mechanism.
	_, err := parseConfig([]byte(validFile + "sasl.mechanism=\nsasl.kerberos.service.name=kafka"))
	if !strings.Contains(fmt.Sprint(err), "Kerberos") {
		t.Errorf("parseConfig() = %v, want an error that names Kerberos", err)
	}
}
