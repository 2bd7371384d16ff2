package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/transport/dial"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

// testCA is a certificate authority whose certificate is stored in a file.
type testCA struct {
	*issue.Authority
	t           *testing.T
	dir         string
	issuedCount int
}

func newTestCA(t *testing.T) *testCA {
	t.Helper()
	a := &testCA{t: t, dir: t.TempDir()}
	var p issue.Pair
	var err error
	a.Authority, p, err = issue.NewAuthority(time.Now().Add(time.Hour))
	if err == nil {
		err = p.Write(filepath.Join(a.dir, "ca.crt"), filepath.Join(a.dir, "ca.key"))
	}
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// issueNodeCert issues and loads a certificate for the node with the given ID. If id is 0, the
// certificate is valid for any node.
func (a *testCA) issueNodeCert(id uint64) *tlsfiles.Files {
	a.t.Helper()
	name := filepath.Join(a.dir, string(rune('a'+a.issuedCount)))
	a.issuedCount++
	p, err := a.Node(id, []string{"127.0.0.1"}, a.Until())
	if err == nil {
		err = p.Write(name+".crt", name+".key")
	}
	if err != nil {
		a.t.Fatal(err)
	}
	return a.loadTLSFiles(name)
}

func (a *testCA) loadTLSFiles(name string) *tlsfiles.Files {
	f, faults := tlsfiles.Load(tlsfiles.Config{Name: "peer-tls", Mutual: true,
		Paths: tlsfiles.Paths{Cert: name + ".crt", Key: name + ".key", CA: filepath.Join(a.dir, "ca.crt")}})
	if len(faults) > 0 {
		a.t.Fatalf("tlsfiles.Load failed: %q", faults)
	}
	return f
}

// rawClientConfig returns a TLS client config that presents the certificate p. Unlike tlsfiles, it
// does not check that the certificate is suitable for a node.
func (a *testCA) rawClientConfig(p issue.Pair, err error) *tls.Config {
	a.t.Helper()
	roots := x509.NewCertPool()
	ca, rerr := os.ReadFile(filepath.Join(a.dir, "ca.crt"))
	pair, perr := tls.X509KeyPair(p.Cert, p.Key)
	if err := errors.Join(err, rerr, perr); err != nil || !roots.AppendCertsFromPEM(ca) {
		a.t.Fatalf("loading the client key pair and CA certificate failed: error %v", err)
	}

	return &tls.Config{
		RootCAs:              roots,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil },
	}
}

func TestTLSNodesExchangeEnvelopes(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		ca := newTestCA(t)
		a := newStartedNode(t, testIdentity(1, 1, "a"), Config{TLS: ca.issueNodeCert(1)})
		b := newStartedNode(t, testIdentity(2, 1, "b"), Config{TLS: ca.issueNodeCert(0)})
		a.setOnlyPeer(2, b.Addr().String())
		b.setOnlyPeer(1, a.Addr().String())
		for i := range uint64(100) {
			a.Send(2, newEnvelope(typeAppend, 1, i, 32))
			b.Send(1, newEnvelope(typeAppend, 1, i, 32))
		}

		testkit.Eventually(t, "all envelopes arrive", func() bool {
			return len(a.envelopes()) == 100 && len(b.envelopes()) == 100
		})

		answer, err := Probe(t.Context(), a.Addr().String(), ca.issueNodeCert(3), withTestDialer(t))
		if err != nil || answer.GetState() != raftv1.StoreState_STORE_STATE_EMPTY {
			t.Errorf("Probe over TLS = %v, %v, want STORE_STATE_EMPTY", answer, err)
		}
	})
}

func TestTLSServerChecksClientNodeID(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		ca := newTestCA(t)
		n := newStartedNode(t, testIdentity(1, 1, "a"), Config{TLS: ca.issueNodeCert(1)})
		id := testIdentity(2, 1, "b")
		h := id.header()

		for name, tc := range map[string]struct {
			bound uint64
			want  codes.Code
		}{"its own": {2, codes.OK}, "any": {0, codes.OK}, "another": {3, codes.PermissionDenied}} {
			testkit.Step(t, name, func(t *testing.T) {
				conn, err := dial.NewNodeConn(n.Addr().String(), withTestDialer(t),
					grpc.WithTransportCredentials(ca.issueNodeCert(tc.bound).Dial(nil, nil)))
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()

				c := raftv1.NewRaftServiceClient(conn)
				before := n.Counters().RejectionCount(ErrWrongCert)
				_, err = c.AppendEntries(t.Context(), &raftv1.AppendEntriesRequest{Header: h})
				wantCode(t, err, tc.want)
				_, err = c.RequestVote(t.Context(), &raftv1.RequestVoteRequest{Header: h})
				wantCode(t, err, tc.want)

				snapshot, err := c.InstallSnapshot(t.Context())
				if err == nil {
					// If Send fails, CloseAndRecv returns the cause.
					_ = snapshot.Send(&raftv1.InstallSnapshotRequest{Header: h, Done: true})
					_, err = snapshot.CloseAndRecv()
				}

				wantCode(t, err, tc.want)
				stream, answer, err := openExchange(t, c, handshakeMessage(handshakeFrom(id, nil)))
				wantCode(t, err, tc.want)
				refused := n.Counters().RejectionCount(ErrWrongCert) - before

				if tc.want == codes.OK {
					if refused != 0 || answer.GetHandshake() == nil {
						t.Errorf("with a valid certificate: %d ErrWrongCert rejections and Exchange response %v, "+
							"want 0 and a handshake", refused, answer)
					}
					_ = stream.CloseSend() // cleanup only, so an error does not matter
					return
				}

				if refused != 4 || n.Connected(2) {
					t.Errorf(
						"with another node's certificate: %d ErrWrongCert rejections, "+
							"want 4 and node 2 not connected", refused)
				}
			})
		}
	})
}

func TestTLSClientChecksServerNodeID(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		ca := newTestCA(t)
		a := newStartedNode(t, testIdentity(1, 1, "a"), Config{TLS: ca.issueNodeCert(0)})
		b := newStartedNode(t, testIdentity(2, 1, "b"), Config{TLS: ca.issueNodeCert(3)})
		a.setOnlyPeer(2, b.Addr().String())
		testkit.Eventually(t, "the certificate is refused twice", func() bool {
			return a.Counters().RejectionCount(ErrWrongCert) > 1
		})
		if a.Connected(2) {
			t.Error("Connected(2) = true although the server has node 3's certificate, want false")
		}

		named := newUnstartedNode(t, Config{
			TLS:   ca.issueNodeCert(3),
			Probe: func() *raftv1.ProbeResponse { return &raftv1.ProbeResponse{NodeId: 2} },
		})

		_, err := Probe(t.Context(), named.Addr().String(), ca.issueNodeCert(1), withTestDialer(t))
		if !errors.Is(err, ErrWrongCert) {
			t.Errorf("Probe(node 2 with node 3's certificate) = %v, want ErrWrongCert", err)
		}
	})
}

func TestTLSRejectsInvalidCredentials(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		ca := newTestCA(t)
		foreign := newTestCA(t)
		n := newStartedNode(t, testIdentity(1, 1, "a"), Config{TLS: ca.issueNodeCert(1)})
		clientOnly, err := ca.Client("somebody", ca.Until())
		asClient := ca.rawClientConfig(clientOnly, err)
		old, err := ca.Node(2, []string{"127.0.0.1"}, time.Now().Add(-time.Minute))
		expired := ca.rawClientConfig(old, err)
		right, err := ca.Node(2, []string{"127.0.0.1"}, ca.Until())
		older := ca.rawClientConfig(right, err)
		older.MaxVersion = tls.VersionTLS12

		for name, tc := range map[string]struct {
			creds grpc.DialOption
			want  string
		}{
			"of another CA": {grpc.WithTransportCredentials(foreign.issueNodeCert(1).Dial(nil, nil)),
				"certificate signed by unknown authority"},
			"a client": {grpc.WithTransportCredentials(credentials.NewTLS(asClient)), "bad certificate"},
			"expired":  {grpc.WithTransportCredentials(credentials.NewTLS(expired)), "expired certificate"},
			"TLS 1.2": {grpc.WithTransportCredentials(credentials.NewTLS(older)),
				"protocol version not supported"},
			"plaintext": {grpc.WithTransportCredentials((*tlsfiles.Files)(nil).Dial(nil, nil)), "requires TLS"},
		} {
			testkit.Step(t, name, func(t *testing.T) {
				// The timeout only guards against a hang.
				ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
				defer cancel()

				before := n.Counters().ListenerRejections.Handshakes.Load()
				conn, err := dial.NewNodeConn(n.Addr().String(), tc.creds, withTestDialer(t))
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()

				_, err = raftv1.NewRaftServiceClient(conn).Probe(ctx, &raftv1.ProbeRequest{})
				if err == nil || !strings.Contains(err.Error(), tc.want) {
					t.Errorf("Probe = %v, want an error containing %q", err, tc.want)
				}

				testkit.Eventually(t, "the failed handshake is counted", func() bool {
					return n.Counters().ListenerRejections.Handshakes.Load() > before
				})
			})
		}

		plain := newStartedNode(t, testIdentity(2, 1, "b"), Config{})

		_, err = Probe(t.Context(), plain.Addr().String(), ca.issueNodeCert(1), withTestDialer(t))
		if err == nil || !strings.Contains(err.Error(), "does not use TLS") {
			t.Errorf("TLS probe of a plaintext node: got %v, want an error that it does not use TLS", err)
		}
	})
}
