package node

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

// testCA issues node and client certificates.
type testCA struct {
	t   *testing.T
	dir string
	ca  *issue.Authority
}

func newTestCA(t *testing.T) *testCA {
	t.Helper()
	o := &testCA{t: t, dir: t.TempDir()}
	var root issue.Pair
	var err error
	o.ca, root, err = issue.NewAuthority(time.Now().Add(time.Hour))
	must(t, errors.Join(err, root.Write(filepath.Join(o.dir, "ca.crt"), filepath.Join(o.dir, "ca.key"))))
	return o
}

func (o *testCA) writeCertFiles(name string, p issue.Pair, err error) tlsfiles.Paths {
	o.t.Helper()
	paths := tlsfiles.Paths{
		Cert: filepath.Join(o.dir, name+".crt"),
		Key:  filepath.Join(o.dir, name+".key"),
		CA:   filepath.Join(o.dir, "ca.crt"),
	}
	must(o.t, errors.Join(err, p.Write(paths.Cert, paths.Key)))
	return paths
}

func (o *testCA) nodeCert(id raftcore.NodeID, hosts ...string) tlsfiles.Paths {
	p, err := o.ca.Node(uint64(id), hosts, o.ca.Until())
	return o.writeCertFiles(fmt.Sprint("node-", id), p, err)
}

// clientTLS returns a client TLS configuration with a new certificate for the given user.
func (o *testCA) clientTLS(name string) *tls.Config {
	o.t.Helper()
	p, err := o.ca.Client(name, o.ca.Until())
	paths := o.writeCertFiles("client-"+name, p, err)
	pair, err := tls.LoadX509KeyPair(paths.Cert, paths.Key)
	must(o.t, err)

	root, err := os.ReadFile(paths.CA)
	must(o.t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(root)
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, MinVersion: tls.VersionTLS13}
}

// restartWithConfig restarts a node with a modified configuration.
func (l *inProcessCluster) restartWithConfig(id raftcore.NodeID, change func(*Config)) {
	l.t.Helper()
	l.Stop(id)
	cfg := l.Configs[id]
	change(&cfg)
	l.Configs[id] = cfg
	l.Start(id)
}

func TestEnableTLSAndAuthByRollingRestart(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		l := startInProcessCluster(t)
		o := newTestCA(t)
		for id := raftcore.NodeID(1); id <= 3; id++ {
			host, _, err := net.SplitHostPort(l.Configs[id].PeerAddr)
			must(t, err)
			own := o.nodeCert(id, host)
			l.restartWithConfig(id, func(c *Config) {
				c.ClientTLS = own
				c.PeerTLS = own
				c.TLSOptional = true
				c.Admins = []string{"User:root"}
			})
			l.appendRecord() // the client still uses plaintext, which all nodes accept
		}

		addrs := clientAddrs(l.testCluster)
		admin := o.clientTLS("root")
		must(t, l.client.Close())
		l.client = openClient(t, client.Config{Addrs: addrs, TLS: admin})
		for id := raftcore.NodeID(1); id <= 3; id++ {
			l.restartWithConfig(id, func(c *Config) { c.TLSOptional = false })
			l.appendRecord()
		}

		l.enableAuthorization(admin, l.Configs[1].ClientAddr)
		for _, n := range l.Nodes {
			testkit.Eventually(l.t, "every node enforces ACLs", n.authorizer.On)
		}

		l.appendRecord()
		stranger, err := dialClient(t, client.Config{Addrs: addrs, TLS: o.clientTLS("stranger")})
		must(t, err)
		defer stranger.Close()

		if _, err := stranger.Describe(l.ctx, "t", false); !errors.Is(err, client.NotAllowed) {
			t.Errorf("unauthorized Describe() = %v, want NotAllowed", err)
		}
		l.assertAppendedRecordsStored()
	})
}

// enableAuthorization turns authorization on through the node at addr, using an admin's client
// certificate.
func (l *inProcessCluster) enableAuthorization(adminTLS *tls.Config, addr string) {
	l.t.Helper()
	l.awaitNodesConnected(adminTLS)
	conn, err := dialGRPC(l.t, addr, credentials.NewTLS(adminTLS))
	l.must(err)
	defer conn.Close()
	_, err = multiraftv1.NewAccessServiceClient(conn).SetAuthorization(l.ctx,
		&multiraftv1.SetAuthorizationRequest{On: true})
	l.must(err)
}

// awaitNodesConnected waits until every node can reach the client address of every other node. The
// cluster refuses to enable authorization before that, and Node.Ready does not wait for these
// connections.
func (l *inProcessCluster) awaitNodesConnected(adminTLS *tls.Config) {
	l.t.Helper()
	for _, from := range l.IDs() {
		conn, err := dialGRPC(l.t, l.clientAddr(from), credentials.NewTLS(adminTLS))
		l.must(err)
		for _, to := range l.IDs() {
			testkit.Eventually(l.t, fmt.Sprintf("node %d reaches node %d", from, to), func() error {
				req := &multiraftv1.NodeStatusRequest{
					NodeId:   uint64(to),
					GroupIds: []uint64{uint64(raftcore.MetadataGroup)},
				}
				_, err := multiraftv1.NewAdminServiceClient(conn).NodeStatus(l.ctx, req)
				return err
			})
		}
		l.must(conn.Close())
	}
}

func TestAuthorizationEnforcedFromBootstrap(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		ctx := testkit.Context(t)
		n := startNode(t, withAuthorization)
		c := openClient(t, client.Config{Addrs: []string{n.ClientAddr()}})
		if _, _, err := c.CreateTopic(ctx, "t", 1, 1); !errors.Is(err, client.NotAllowed) ||
			!strings.Contains(err.Error(), "User:ANONYMOUS is not authorized to create topic:t") {
			t.Errorf("anonymous CreateTopic() = %v, want NotAllowed for User:ANONYMOUS on topic:t", err)
		}

		awaitFirstUser(t, n)
		if _, err := n.passwordVerifier.Check("root", "secret"); err != nil {
			t.Errorf("checking the first user's password failed: %v", err)
		}
	})
}

// A joining node must authenticate with a password until it has a certificate for its node ID. It
// cannot have that certificate earlier, because the cluster assigns the ID during the join.
func TestJoinUsesPasswordUntilNodeHasCert(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		o := newTestCA(t)
		first := startNodeWithAuthorization(t, o, func(c *Config) { c.PeerTLS = c.ClientTLS })
		own := o.nodeCert(0, "127.0.0.1")
		cfg := Config{
			KV:         store.NewMem(),
			ClientAddr: testkit.ReserveAddr(t),
			PeerAddr:   testkit.ReserveAddr(t),
			ClientTLS:  own,
			PeerTLS:    own,
			Admins:     []string{"User:root"},
			User:       "root",
			Password:   "secret",
			Join:       []string{first.ClientAddr()},
		}

		second, err := Start(t.Context(), onTestNetwork(t, cfg))
		must(t, err)
		defer second.Close()
		must(t, second.Ready(t.Context()))

		c, err := dialClient(t, client.Config{Addrs: []string{second.ClientAddr()}, TLS: o.clientTLS("root")})
		must(t, err)
		defer c.Close()

		if _, _, err := c.CreateTopic(t.Context(), "t", 1, 1); !errors.Is(err, client.NotAllowed) {
			t.Errorf("CreateTopic() forwarded by a node without a node certificate = %v, want NotAllowed", err)
		}

		bound, err := o.ca.Node(2, []string{"127.0.0.1"}, o.ca.Until())
		must(t, errors.Join(err, os.Remove(own.Cert), os.Remove(own.Key), bound.Write(own.Cert, own.Key)))
		_, _, err = c.CreateTopic(t.Context(), "t", 1, 1)
		must(t, err)
	})
}

func TestAnonymousCannotBeSuperUser(t *testing.T) {
	var problems []string
	c := Config{Admins: []string{"User:root", "User:ANONYMOUS"}}
	c.validateAuthSettings(func(format string, args ...any) {
		problems = append(problems, fmt.Sprintf(format,
			args...))
	})
	if len(problems) != 1 || !strings.Contains(problems[0], "User:ANONYMOUS has no effect") {
		t.Errorf("problems = %q, want one about User:ANONYMOUS", problems)
	}
}
