package network

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/firewall"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

const (
	topic = "t"
	// Each user's password is the user's name. Only root is a super user.
	rootUser, appUser = "root", "app"
)

// cluster has a topic with two partitions per node, of which each node leads two at first.
type cluster struct {
	*nodes.Cluster
	t          *testing.T
	firewall   *firewall.Firewall
	tls        *tls.Config
	admin      *client.Client
	partitions int
	// acknowledged holds the values of all acknowledged records.
	acknowledged []string
}

// withCluster always uses the fake clock, because the tests wait for minutes and check deadlines.
func withCluster(t *testing.T, size int, test func(*cluster)) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		c := &cluster{t: t, firewall: firewall.New(t), partitions: 2 * size}
		c.Cluster = nodes.Start(t, size, c.newTLSOption(), func(cfg *node.Config) {
			cfg.Dial = c.firewall.AddNode(uint64(cfg.ID), cfg.PeerAddr, cfg.ClientAddr)
			cfg.Authorization, cfg.Admins = true, []string{"User:" + rootUser}
			cfg.User, cfg.Password = rootUser, rootUser
		})

		c.admin = c.Client(client.Config{TLS: c.tls, User: rootUser, Password: rootUser})
		c.createUserAndTopic()
		test(c)
	})
}

func (c *cluster) must(err error) {
	c.t.Helper()
	testkit.Must(c.t, err)
}

func (c *cluster) newTLSOption() nodes.Option {
	dir, until := c.t.TempDir(), time.Now().AddDate(1, 0, 0)
	authority, pair, err := issue.NewAuthority(until)
	c.must(err)

	caPath := filepath.Join(dir, "ca.crt")
	c.must(pair.Write(caPath, filepath.Join(dir, "ca.key")))
	pem, err := os.ReadFile(caPath)
	c.must(err)
	c.tls = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	c.tls.RootCAs.AppendCertsFromPEM(pem)

	return func(cfg *node.Config) {
		pair, err := authority.Node(uint64(cfg.ID), []string{"127.0.0.1"}, until)
		c.must(err)

		name := filepath.Join(dir, fmt.Sprint(cfg.ID))
		cfg.PeerTLS = tlsfiles.Paths{Cert: name + ".crt", Key: name + ".key", CA: caPath}
		cfg.ClientTLS = cfg.PeerTLS
		c.must(pair.Write(cfg.PeerTLS.Cert, cfg.PeerTLS.Key))
	}
}

func (c *cluster) createUserAndTopic() {
	ctx := testkit.Context(c.t)
	c.awaitHealthy()
	c.must(c.admin.CreateUser(ctx, appUser, appUser, client.Allow(appUser, "all", "topic:*"),
		client.Allow(appUser, "all", "group:*"), client.Allow(appUser, "all", "transactional-id:*")))

	_, _, err := c.admin.CreateTopicOf(ctx, [client.RequestIDBytes]byte{1},
		client.NewTopic{Name: topic, Partitions: uint32(c.partitions), Replicas: 3})
	c.must(err)
	c.awaitHealthy()
}

// openAt returns a Go client that starts at one node.
func (c *cluster) openAt(id raftcore.NodeID, user string) *client.Client {
	cl, err := client.Open(client.Config{
		Addrs: []string{c.Configs[id].ClientAddr}, DialOptions: []grpc.DialOption{nodes.DialOption(c.t)},
		TLS: c.tls, User: user, Password: user,
	})
	c.must(err)
	return cl
}

// rootURL returns the URL of a node's HTTP address, with the super user's login.
func (c *cluster) rootURL(id raftcore.NodeID) string {
	return fmt.Sprintf("https://%s:%s@%s", rootUser, rootUser, c.Configs[id].HTTPAddr)
}

// kafkaOptionsAt configures a Kafka client of the ordinary user that starts at one node.
func (c *cluster) kafkaOptionsAt(id raftcore.NodeID) []kgo.Opt {
	return []kgo.Opt{
		kgo.SeedBrokers(c.Configs[id].KafkaAddrs...), kgo.MetadataMinAge(250 * time.Millisecond),
		kgo.SASL(plain.Auth{User: appUser, Pass: appUser}.AsMechanism()),
		kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.Dialer(func(ctx context.Context, _, addr string) (net.Conn, error) {
			conn, err := testkit.NetworkOf(c.t).Dial(ctx, addr)
			if err != nil {
				return nil, err
			}
			return tls.Client(conn, c.tls), nil
		}),
	}
}

func (c *cluster) metadataAt(id raftcore.NodeID) *kmsg.MetadataResponse {
	cl, err := kgo.NewClient(c.kafkaOptionsAt(id)...)
	c.must(err)
	defer cl.Close()

	resp, err := (&kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{{Topic: new(topic)}}}).
		RequestWith(testkit.Context(c.t), cl.SeedBrokers()[0])
	c.must(err)
	return resp
}

// nodesByRole returns the metadata leader, followed by the other nodes.
func (c *cluster) nodesByRole() []uint64 {
	roles := []uint64{c.status().GetMetadataLeader()}
	for _, id := range c.IDs() {
		if uint64(id) != roles[0] {
			roles = append(roles, uint64(id))
		}
	}
	return roles
}

func (c *cluster) status() *multiraftv1.ClusterStatusResponse {
	status, err := c.admin.ClusterStatus(testkit.Context(c.t))
	c.must(err)
	return status
}

// setFault applies a fault to the connections that node from opens to node to.
func (c *cluster) setFault(from, to uint64, fault firewall.Fault) {
	c.t.Helper()
	if c.firewall.Set(from, to, fault) == 0 && fault != firewall.None {
		c.t.Fatalf("the fault from node %d to node %d has hit no connection", from, to)
	}
}

func (c *cluster) setLinkFault(a, b uint64, fault firewall.Fault) {
	c.t.Helper()
	c.setFault(a, b, fault)
	c.setFault(b, a, fault)
}

func titles(findings []*multiraftv1.HealthReason) (all []string) {
	for _, f := range findings {
		all = append(all, f.GetWhat())
	}
	return all
}

func (c *cluster) awaitHealthy() { c.awaitProblems() }

// awaitProblems waits until the health report has exactly the given problems.
func (c *cluster) awaitProblems(want ...string) {
	c.t.Helper()
	testkit.Eventually(c.t, fmt.Sprintf("health reports %q", want), func() error {
		health, err := c.admin.ClusterHealth(testkit.Context(c.t))
		if got := titles(health.GetReasons()); err == nil && !slices.Equal(got, want) {
			return fmt.Errorf("the problems are: %s", strings.Join(got, "; "))
		}
		return err
	})
}

func linkProblem(a, b uint64, state string) string {
	return fmt.Sprintf("the network link between nodes %d and %d is %s", min(a, b), max(a, b), state)
}
