package kafka_test

import (
	"context"
	"encoding/base64"
	"testing"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	keys "github.com/multiraftd/multiraftd/proto/scram"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const rootPassword = "root's"

// guarded is a cluster of one node that asks who may do what, and its admin.
type guarded struct {
	*cluster
	access multiraftv1.AccessServiceClient
	admin  multiraftv1.AdminServiceClient
}

func startGuarded(t testing.TB, change ...func(*node.Config)) *guarded {
	t.Helper()
	c := start(t, 1, append(change, func(cfg *node.Config) {
		cfg.Authorization, cfg.Admins, cfg.User, cfg.Password = true, []string{"User:root"}, "root", rootPassword
	})...)
	c.ctx = metadata.AppendToOutgoingContext(c.ctx, "authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte("root:"+rootPassword)))
	g := administrate(c, insecure.NewCredentials())
	testkit.Eventually(g.t, "the first user is there", func() bool {
		all, err := g.access.ListUsers(c.ctx, &multiraftv1.ListUsersRequest{})
		return err == nil && len(all.GetUsers()) == 1
	})
	return g
}

func administrate(c *cluster, creds credentials.TransportCredentials) *guarded {
	c.t.Helper()
	conn, err := grpc.NewClient(c.Nodes[1].ClientAddr(), grpc.WithTransportCredentials(creds))
	must(c.t, err)
	c.t.Cleanup(func() { must(c.t, conn.Close()) })
	return &guarded{c, multiraftv1.NewAccessServiceClient(conn), multiraftv1.NewAdminServiceClient(conn)}
}

func keysFor(t testing.TB, password string) (all []*multiraftv1.PasswordKeys) {
	t.Helper()
	for _, m := range []keys.Mechanism{keys.SHA256, keys.SHA512} {
		k, err := m.New(password)
		must(t, err)
		all = append(all, &multiraftv1.PasswordKeys{Mechanism: string(m), Salt: k.Salt, Iterations: uint32(k.Iterations), StoredKey: k.Stored, ServerKey: k.Server})
	}
	return all
}

// user makes a user, whose password is its name, with rules.
func (g *guarded) user(name string, rules ...*multiraftv1.AccessRule) {
	g.t.Helper()
	_, err := g.access.CreateUser(g.ctx, &multiraftv1.CreateUserRequest{Name: name, Keys: keysFor(g.t, name), Rules: rules})
	must(g.t, err)
}

func (g *guarded) change(add, remove []*multiraftv1.AccessRule) {
	g.t.Helper()
	_, err := g.access.ChangeRules(g.ctx, &multiraftv1.ChangeRulesRequest{Add: add, Remove: remove})
	must(g.t, err)
}

func (g *guarded) newTopic(name string) {
	g.t.Helper()
	id := uuid.New()
	_, err := g.admin.CreateTopic(g.ctx, &multiraftv1.CreateTopicRequest{Name: name, Partitions: 1, Replicas: 1, RequestId: id[:]})
	must(g.t, err)
}

func rule(user string, op acl.Operation, kind acl.Kind, name string) *multiraftv1.AccessRule {
	return &multiraftv1.AccessRule{Principal: "User:" + user, Operation: op.String(), Kind: kind.String(), Name: name}
}

// as is a client that logs in by a name, which is its password too.
func as(name string) kgo.Opt { return byPassword(name, name) }

func byPassword(name, password string) kgo.Opt {
	return kgo.SASL(scram.Sha256(func(context.Context) (scram.Auth, error) { return scram.Auth{User: name, Pass: password}, nil }))
}
