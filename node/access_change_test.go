package node

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/scram"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// authCluster is a three-node cluster with authorization, and one long-lived client connection to
// each node.
type authCluster struct {
	*inProcessCluster
	accessClient multiraftv1.AccessServiceClient
	conns        map[raftcore.NodeID]*grpc.ClientConn
}

func startAuthCluster(t *testing.T) *authCluster {
	l := startInProcessCluster(t)
	o := newTestCA(t)
	for id := range raftcore.NodeID(3) {
		l.Stop(id + 1)
		cfg := l.Configs[id+1]
		host, _, err := net.SplitHostPort(cfg.PeerAddr)
		must(t, err)
		cfg.ClientTLS = o.nodeCert(id+1, host)
		cfg.PeerTLS = cfg.ClientTLS
		cfg.Admins = []string{"User:root"}
		l.Configs[id+1] = cfg
	}

	l.Start(1, 2, 3)
	admin := o.clientTLS("root")
	l.enableAuthorization(admin, l.clientAddr(1))
	g := &authCluster{inProcessCluster: l, conns: map[raftcore.NodeID]*grpc.ClientConn{}}
	g.accessClient = multiraftv1.NewAccessServiceClient(g.connect(l.clientAddr(1), admin))

	nobody := admin.Clone()
	nobody.Certificates = nil
	for id := range raftcore.NodeID(3) {
		testkit.Eventually(g.t, "every node enforces ACLs", l.Nodes[id+1].authorizer.On)
		g.conns[id+1] = g.connect(l.clientAddr(id+1), nobody)
	}
	return g
}

func (g *authCluster) connect(addr string, tlsConfig *tls.Config) *grpc.ClientConn {
	g.t.Helper()
	conn, err := dialGRPC(g.t, addr, credentials.NewTLS(tlsConfig))
	g.must(err)
	g.topLevelTest.Cleanup(func() { g.must(conn.Close()) })
	return conn
}

func scramKeys(t *testing.T, password string) (all []*multiraftv1.PasswordKeys) {
	t.Helper()
	k, err := scram.SHA256.New(password)
	must(t, err)
	return append(all, &multiraftv1.PasswordKeys{
		Mechanism:  string(scram.SHA256),
		Salt:       k.Salt,
		Iterations: uint32(k.Iterations),
		StoredKey:  k.Stored,
		ServerKey:  k.Server,
	})
}

var testUserReadACL = []*multiraftv1.AccessRule{{Principal: "User:ada", Operation: "read", Kind: "topic", Name: "t"}}

// describeTopicAsTestUser describes the topic on one node as user ada, with her initial password.
func (g *authCluster) describeTopicAsTestUser(id raftcore.NodeID) codes.Code {
	ctx := metadata.AppendToOutgoingContext(g.ctx, "authorization",
		"Basic "+base64.StdEncoding.EncodeToString([]byte("ada:secret")))
	_, err := multiraftv1.NewLogServiceClient(g.conns[id]).Describe(ctx, &multiraftv1.DescribeRequest{
		Topic: &multiraftv1.DescribeRequest_Name{Name: "t"},
	})
	return status.Code(err)
}

// awaitStatusCodeOnAllNodes waits until every running node returns the given status code for a
// Describe request by the test user "ada".
func (g *authCluster) awaitStatusCodeOnAllNodes(what string, want codes.Code) {
	g.t.Helper()
	began := time.Now()
	for id := range g.Nodes { // map order does not matter
		testkit.Eventually(g.t, fmt.Sprintf("node %d returns %v after %s", id, want, what), func() bool {
			return g.describeTopicAsTestUser(id) == want
		})
	}
	g.t.Logf("%s: in effect on all nodes after %v", what, time.Since(began).Round(time.Millisecond))
}

func TestRevokedAccessAppliesToOpenConnections(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthCluster(t)
		create := func() error {
			_, err := g.accessClient.CreateUser(g.ctx, &multiraftv1.CreateUserRequest{
				Name:  "ada",
				Keys:  scramKeys(t, "secret"),
				Rules: testUserReadACL,
			})
			return err
		}

		rules := func(add, remove []*multiraftv1.AccessRule) error {
			_, err := g.accessClient.ChangeRules(g.ctx, &multiraftv1.ChangeRulesRequest{Add: add, Remove: remove})
			return err
		}
		password := func(p string) error {
			_, err := g.accessClient.AlterUser(g.ctx, &multiraftv1.AlterUserRequest{Name: "ada", Keys: scramKeys(t, p)})
			return err
		}
		var leader raftcore.NodeID

		for _, step := range []struct {
			what string
			do   func() error
			then codes.Code
		}{
			{"a user is made", create, codes.OK},
			{"a rule is removed", func() error { return rules(nil, testUserReadACL) }, codes.PermissionDenied},
			{"a rule is added", func() error { return rules(testUserReadACL, nil) }, codes.OK},
			{"the password is changed", func() error { return password("other") }, codes.Unauthenticated},
			{"the password is as before", func() error { return password("secret") }, codes.OK},
			{"a rule is removed, and the leader stops", func() error {
				leader = g.replicaStatus(1, raftcore.MetadataGroup).Leader
				defer g.Stop(leader)
				return rules(nil, testUserReadACL)
			}, codes.PermissionDenied},
			{"the leader of before starts", func() error {
				g.Start(leader)
				return nil
			}, codes.PermissionDenied},
			{"a rule is added after that", func() error { return rules(testUserReadACL, nil) }, codes.OK},
			{"the user is deleted", func() error {
				_, err := g.accessClient.DeleteUser(g.ctx, &multiraftv1.DeleteUserRequest{Name: "ada"})
				return err
			}, codes.Unauthenticated},
		} {
			must(t, step.do())
			g.awaitStatusCodeOnAllNodes(step.what, step.then)
		}
	})
}

// If the last two administrators delete their own users at the same time, exactly one deletion must
// succeed. The requests go to different nodes, so at least one is forwarded to the leader of the
// metadata Raft group.
func TestLastAdminSurvivesConcurrentDeletes(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthCluster(t)
		names := []string{"ada", "bob"}
		for _, name := range names {
			mayAlter := []*multiraftv1.AccessRule{{Principal: "User:" + name, Operation: "alter", Kind: "cluster"}}
			_, err := g.accessClient.CreateUser(g.ctx, &multiraftv1.CreateUserRequest{
				Name:  name,
				Keys:  scramKeys(t, "secret"),
				Rules: mayAlter,
			})
			must(t, err)
		}

		loginAs := func(name string) context.Context {
			return metadata.AppendToOutgoingContext(g.ctx, "authorization",
				"Basic "+base64.StdEncoding.EncodeToString([]byte(name+":secret")))
		}

		for id := range raftcore.NodeID(3) {
			testkit.Eventually(t, "the node knows both users", func() bool {
				_, err := multiraftv1.NewAccessServiceClient(g.conns[id+1]).ListUsers(loginAs("bob"),
					&multiraftv1.ListUsersRequest{})
				return err == nil
			})
		}

		deleteSelf := func(name string, id raftcore.NodeID) error {
			_, err := multiraftv1.NewAccessServiceClient(g.conns[id]).DeleteUser(loginAs(name),
				&multiraftv1.DeleteUserRequest{Name: name})
			return err
		}

		errs := make([]error, len(names))
		var wg sync.WaitGroup
		for i, name := range names {
			wg.Go(func() { errs[i] = deleteSelf(name, raftcore.NodeID(i+1)) })
		}

		wg.Wait()
		if (errs[0] == nil) == (errs[1] == nil) {
			t.Fatalf("concurrent DeleteUser() of the last 2 administrators = %v, want exactly 1 success", errs)
		}

		last := names[1-slices.Index(errs, nil)]
		for id := range raftcore.NodeID(3) {
			err := deleteSelf(last, id+1)
			if status.Code(err) != codes.PermissionDenied || !strings.Contains(err.Error(), "last administrator") {
				t.Errorf(`node %d: DeleteUser(%s) = %v, want PermissionDenied with "last administrator"`,
					id+1, last, err)
			}
		}

		// The last administrator cannot delete itself, but a super user (Config.Admins) may delete it.
		_, err := g.accessClient.DeleteUser(g.ctx, &multiraftv1.DeleteUserRequest{Name: last})
		must(t, err)
	})
}

// A node that was down restarts with outdated ACLs. It must not honor an ACL that was revoked while
// it was down.
func TestRestartedNodeIgnoresRevokedACL(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthCluster(t)
		_, err := g.accessClient.CreateUser(g.ctx, &multiraftv1.CreateUserRequest{
			Name:  "ada",
			Keys:  scramKeys(t, "secret"),
			Rules: testUserReadACL,
		})
		must(t, err)
		g.awaitStatusCodeOnAllNodes("a user is made", codes.OK)

		down := raftcore.NodeID(3)
		if g.replicaStatus(1, raftcore.MetadataGroup).Leader == down {
			down = 2
		}

		g.Stop(down)
		_, err = g.accessClient.ChangeRules(g.ctx, &multiraftv1.ChangeRulesRequest{Remove: testUserReadACL})
		must(t, err)
		ctx, cancel := context.WithCancel(g.ctx)
		asked := make(chan error, 1)
		go func() {
			for ctx.Err() == nil {
				if code := g.describeTopicAsTestUser(down); code == codes.OK {
					asked <- fmt.Errorf("the request succeeded on a node that has just started, want it denied")
					return
				}
				testkit.AdvanceClock(t, time.Millisecond)
			}
			asked <- nil
		}()

		g.Start(down)
		g.awaitStatusCodeOnAllNodes("a node was down", codes.PermissionDenied)
		cancel()
		must(t, <-asked)
	})
}
