package tlsbatch

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/hex"
	"io"
	"net"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"
)

const recordHeaderBytes = 5

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// socket counts the writes, each of which would be a system call, and the TLS records in them.
type socket struct {
	net.Conn
	mu     sync.Mutex
	counts counts
}

type counts struct{ writes, records int }

func (s *socket) Write(b []byte) (int, error) {
	s.mu.Lock()
	s.counts.writes++
	for rest := b; len(rest) > 0; rest = rest[recordHeaderBytes+int(binary.BigEndian.Uint16(rest[3:])):] {
		s.counts.records++
	}
	s.mu.Unlock()
	return s.Conn.Write(b)
}

// takeCounts returns the counts since its last call.
func (s *socket) takeCounts() counts {
	s.mu.Lock()
	defer s.mu.Unlock()

	taken := s.counts
	s.counts = counts{}
	return taken
}

// fixture is a TLS connection over a pipe without a buffer, so a write blocks until the client reads.
type fixture struct {
	server, client *tls.Conn
	socket         *socket
	clientKeyLog   bytes.Buffer
}

func newFixture(t *testing.T, version uint16, budget *Budget) *fixture {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	must(t, err)
	template := &x509.Certificate{DNSNames: []string{"node"}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	must(t, err)
	cert, err := x509.ParseCertificate(der)
	must(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(cert)

	serverEnd, clientEnd := net.Pipe()
	t.Cleanup(func() {
		must(t, serverEnd.Close())
		must(t, clientEnd.Close())
	})

	f := &fixture{socket: &socket{Conn: serverEnd}}
	f.server = Server(f.socket, &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}},
		MinVersion:   tls.VersionTLS12,
	}, budget)
	f.client = tls.Client(clientEnd, &tls.Config{
		RootCAs: roots, ServerName: "node", MinVersion: version, MaxVersion: version, KeyLogWriter: &f.clientKeyLog,
	})

	handshake := start(f.server.Handshake)
	must(t, f.client.Handshake())
	must(t, <-handshake)

	// crypto/tls sends the first 128 KiB of a connection in small records.
	f.transfer(t, randomParts(200<<10))
	return f
}

func start(f func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- f() }()
	return result
}

func randomParts(sizes ...int) (parts net.Buffers) {
	for _, size := range sizes {
		part := make([]byte, size)
		rand.Read(part)
		parts = append(parts, part)
	}
	return parts
}

func (f *fixture) startWrite(parts net.Buffers) <-chan error {
	return start(func() error { return WriteBuffers(f.server, slices.Clone(parts)) })
}

func (f *fixture) startRead() <-chan error {
	return start(func() error {
		_, err := f.server.Read(make([]byte, 1))
		return err
	})
}

func (f *fixture) expect(t *testing.T, want []byte) {
	t.Helper()
	got := make([]byte, len(want))
	_, err := io.ReadFull(f.client, got)
	must(t, err)
	if !bytes.Equal(got, want) {
		t.Fatalf("the client read %d bytes that differ from the written ones", len(got))
	}
}

// transfer writes parts, and checks that the client receives them and that they are unchanged.
func (f *fixture) transfer(t *testing.T, parts net.Buffers) counts {
	t.Helper()
	want := slices.Concat(parts...)
	written := f.startWrite(parts)
	f.expect(t, want)
	must(t, <-written)

	if !bytes.Equal(slices.Concat(parts...), want) {
		t.Error("WriteBuffers() modified its input")
	}
	return f.socket.takeCounts()
}

// keyUpdateRequest returns a KeyUpdate that requests a response, encrypted as the client's first
// record after the handshake (RFC 8446, sections 4.6.3 and 7.3). crypto/tls never sends one.
func (f *fixture) keyUpdateRequest(t *testing.T) []byte {
	t.Helper()
	if f.client.ConnectionState().CipherSuite != tls.TLS_AES_128_GCM_SHA256 {
		t.Skip("crypto/tls chooses AES only on a CPU with AES instructions")
	}

	logged := regexp.MustCompile(`CLIENT_TRAFFIC_SECRET_0 \w+ (\w+)`).FindStringSubmatch(f.clientKeyLog.String())
	secret, err := hex.DecodeString(logged[1])
	must(t, err)
	expand := func(label string, size byte) []byte {
		info := string([]byte{0, size, byte(len(label))}) + label + "\x00"
		b, err := hkdf.Expand(sha256.New, secret, info, int(size))
		must(t, err)
		return b
	}

	block, err := aes.NewCipher(expand("tls13 key", 16))
	must(t, err)
	aead, err := cipher.NewGCM(block)
	must(t, err)

	const keyUpdate, updateRequested, handshake, applicationData = 24, 1, 22, 23
	message := []byte{keyUpdate, 0, 0, 1, updateRequested, handshake}
	header := []byte{applicationData, 3, 3, 0, byte(len(message) + aead.Overhead())}
	return aead.Seal(slices.Clone(header), expand("tls13 iv", 12), message, header)
}
