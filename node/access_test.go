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

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

// office makes certificates of one CA.
type office struct {
	t   *testing.T
	dir string
	ca  *issue.Authority
}

func newOffice(t *testing.T) *office {
	t.Helper()
	o := &office{t: t, dir: t.TempDir()}
	var root issue.Pair
	var err error
	o.ca, root, err = issue.NewAuthority(time.Now().Add(time.Hour))
	must(t, errors.Join(err, root.Write(filepath.Join(o.dir, "ca.crt"), filepath.Join(o.dir, "ca.key"))))
	return o
}

func (o *office) write(name string, p issue.Pair, err error) tlsfiles.Paths {
	o.t.Helper()
	paths := tlsfiles.Paths{Cert: filepath.Join(o.dir, name+".crt"), Key: filepath.Join(o.dir, name+".key"), CA: filepath.Join(o.dir, "ca.crt")}
	must(o.t, errors.Join(err, p.Write(paths.Cert, paths.Key)))
	return paths
}

func (o *office) node(id raftcore.NodeID, hosts ...string) tlsfiles.Paths {
	p, err := o.ca.Node(uint64(id), hosts, o.ca.Until())
	return o.write(fmt.Sprint("node-", id), p, err)
}

// client returns what somebody needs to connect who has a certificate of that name.
func (o *office) client(name string) *tls.Config {
	o.t.Helper()
	p, err := o.ca.Client(name, o.ca.Until())
	paths := o.write("client-"+name, p, err)
	pair, err := tls.LoadX509KeyPair(paths.Cert, paths.Key)
	must(o.t, err)
	root, err := os.ReadFile(paths.CA)
	must(o.t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(root)
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, MinVersion: tls.VersionTLS13}
}

// changed starts a node again with other settings.
func (l *live) changed(id raftcore.NodeID, change func(*Config)) {
	l.t.Helper()
	l.Stop(id)
	cfg := l.Configs[id]
	change(&cfg)
	l.Configs[id] = cfg
	l.Start(id)
}

func TestAClusterThatRunsGetsTLSAndThenAuthorizationWithoutAStop(t *testing.T) {
	t.Parallel()
	l, o := startLive(t), newOffice(t)
	for id := raftcore.NodeID(1); id <= 3; id++ {
		host, _, err := net.SplitHostPort(l.Configs[id].PeerAddr)
		must(t, err)
		own := o.node(id, host)
		l.changed(id, func(c *Config) {
			c.ClientTLS, c.PeerTLS, c.TLSOptional, c.Admins = own, own, true, []string{"User:root"}
		})
		l.append() // in plaintext, with one node or more that has nothing else
	}
	addrs := clientAddrs(l.cluster)
	admin := o.client("root")
	must(t, l.client.Close())
	l.client = openClient(t, client.Config{Addrs: addrs, TLS: admin})
	for id := raftcore.NodeID(1); id <= 3; id++ {
		l.changed(id, func(c *Config) { c.TLSOptional = false })
		l.append()
	}
	l.authorize(admin, l.Configs[1].ClientAddr)
	for _, n := range l.Nodes {
		testkit.Eventually(l.t, "rules are asked everywhere", n.gate.On)
	}
	l.append()
	stranger, err := client.Open(client.Config{Addrs: addrs, TLS: o.client("stranger")})
	must(t, err)
	defer stranger.Close()
	if _, err := stranger.Describe(l.ctx, "t", false); !errors.Is(err, client.NotAllowed) {
		t.Errorf("a stranger is told %v", err)
	}
	l.wantAll()
}

// authorize turns authorization on, as whoever a certificate names.
func (l *live) authorize(as *tls.Config, addr string) {
	l.t.Helper()
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(credentials.NewTLS(as)))
	l.must(err)
	defer conn.Close()
	_, err = multiraftv1.NewAccessServiceClient(conn).SetAuthorization(l.ctx, &multiraftv1.SetAuthorizationRequest{On: true})
	l.must(err)
}

func TestANewClusterWithAuthorizationAsksFromItsFirstMomentOn(t *testing.T) {
	t.Parallel()
	ctx := testkit.Context(t)
	n := startNode(t, authorized)
	c := openClient(t, client.Config{Addrs: []string{n.ClientAddr()}})
	if _, _, err := c.CreateTopic(ctx, "t", 1, 1); !errors.Is(err, client.NotAllowed) || !strings.Contains(err.Error(), "User:ANONYMOUS is not authorized to create topic:t") {
		t.Errorf("nobody is told %v", err)
	}
	awaitFirstUser(t, n)
	if _, err := n.passwords.Check("root", "secret"); err != nil {
		t.Errorf("the first user: %v", err)
	}
}

// TestANodeThatJoinsLogsInUntilItHasACertificateOfItsOwn: which node it is the cluster says when it has joined.
func TestANodeThatJoinsLogsInUntilItHasACertificateOfItsOwn(t *testing.T) {
	t.Parallel()
	o := newOffice(t)
	first := startGuarded(t, o, func(c *Config) { c.PeerTLS = c.ClientTLS })
	own := o.node(0, "127.0.0.1")
	cfg := Config{KV: store.NewMem(), ClientAddr: testkit.Addr(t), PeerAddr: testkit.Addr(t),
		ClientTLS: own, PeerTLS: own, Admins: []string{"User:root"}, User: "root", Password: "secret", Join: []string{first.ClientAddr()}}
	second, err := Start(t.Context(), cfg)
	must(t, err)
	defer second.Close()
	must(t, second.Ready(t.Context()))
	c, err := client.Open(client.Config{Addrs: []string{second.ClientAddr()}, TLS: o.client("root")})
	must(t, err)
	defer c.Close()
	if _, _, err := c.CreateTopic(t.Context(), "t", 1, 1); !errors.Is(err, client.NotAllowed) {
		t.Errorf("what it passes on, without a proof that it is a node, ends with %v", err)
	}
	bound, err := o.ca.Node(2, []string{"127.0.0.1"}, o.ca.Until())
	must(t, errors.Join(err, os.Remove(own.Cert), os.Remove(own.Key), bound.Write(own.Cert, own.Key)))
	_, _, err = c.CreateTopic(t.Context(), "t", 1, 1)
	must(t, err)
}
