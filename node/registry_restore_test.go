package node

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/internal/remoteformat"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/test/testkit"
)

var firstOrder = client.Record{Value: framed(1, "")}

// createOrders creates the validating topic orders, with one record of schema 1. Schema 2 is unrelated.
func (f *registryFixture) createOrders() {
	f.t.Helper()
	f.through(1).register("orders-value", namedSchema("Order"))
	f.through(1).register("other-value", namedSchema("Other"))
	f.createValidated("orders")
	f.wantAppend("orders", firstOrder, "")
}

func (f *registryFixture) backUp(o backup.Options) (dir string) {
	f.t.Helper()
	o.Dir = filepath.Join(f.t.TempDir(), "backup")
	_, err := backup.Backup(f.t.Context(), f.admin, o)
	must(f.t, err)
	return o.Dir
}

func (f *registryFixture) restore(o backup.RestoreOptions) {
	f.t.Helper()
	_, err := backup.Restore(f.t.Context(), f.admin, o)
	must(f.t, err)
}

// wantRefusal also checks that the restore creates no topic.
func (f *registryFixture) wantRefusal(o backup.RestoreOptions, problem string) {
	f.t.Helper()
	before := f.Nodes[1].core.Table().Meta.TopicCount()
	_, err := backup.Restore(f.t.Context(), f.admin, o)
	text := fmt.Sprint(err)
	isExplained := strings.Contains(text, problem) && strings.Contains(text, "--no-schemas")
	if !errors.Is(err, backup.ErrRefused) || !isExplained {
		f.t.Errorf("Restore(%+v) = %v, want a refusal with %q that names --no-schemas", o, err, problem)
	}
	if after := f.Nodes[1].core.Table().Meta.TopicCount(); after != before {
		f.t.Errorf("the refused restore has created %d topics", after-before)
	}
}

func TestRestoreOfTopicBringsSchemas(t *testing.T) {
	withRegistry(t, 1, func(t *testing.T, f *registryFixture) {
		f.createOrders()
		f.through(1).run(`PUT /config/orders-value {"compatibility":"FULL"} => 200`)
		dir := f.backUp(backup.Options{Topics: []string{"orders"}})

		for _, target := range []*registryFixture{startRegistry(t, 1), f} {
			for range 2 {
				target.restore(backup.RestoreOptions{Dir: dir, As: "copy"})
			}

			target.through(1).run(`GET /schemas/ids/1 => 200 Order`, `GET /config/copy-value => 200 FULL`)
			target.wantAppend("copy", firstOrder, "")
			target.wantGuarded()
			if target != f {
				target.through(1).run(`GET /schemas/ids/2 => 404`)
			}
			target.through(1).registerAbove("new", 2)
		}
	})
}

func TestRestoreMergesSchemasTopic(t *testing.T) {
	withRegistry(t, 1, func(t *testing.T, f *registryFixture) {
		f.createOrders()
		o := backup.RestoreOptions{Dir: f.backUp(backup.Options{})}

		empty, used := startRegistry(t, 1), startRegistry(t, 1)
		used.through(1).register("same-value", namedSchema("Order"))
		for _, target := range []*registryFixture{empty, used} {
			target.restore(o)
			target.restore(o)
			target.through(1).registerAbove("new", 2)
			target.restore(o)
			target.through(1).run(`GET /subjects/other-value/versions/1 => 200 "id":2`)
			target.wantAppend("orders", firstOrder, "")
		}
	})
}

func TestRestoreRefusesConflictingSchemas(t *testing.T) {
	withRegistry(t, 1, func(t *testing.T, f *registryFixture) {
		f.createOrders()
		with, without := f.backUp(backup.Options{}), f.backUp(backup.Options{NoSchemas: true})

		target := startRegistry(t, 1)
		target.through(1).register("logins-value", namedSchema("Login"))
		target.wantRefusal(backup.RestoreOptions{Dir: with}, "schema ID 1 belongs to")
		target.wantRefusal(backup.RestoreOptions{Dir: with, Topics: []string{"orders"}}, "schema ID 1 belongs to")
		target.wantRefusal(backup.RestoreOptions{Dir: without}, "records start with schema ID 1")

		target.restore(backup.RestoreOptions{Dir: with, NoSchemas: true})
		target.through(1).registerAbove("new", 1000)

		// The original cluster's ID 1 is the right schema.
		f.restore(backup.RestoreOptions{Dir: without, As: "copy"})

		f.through(1).run(`PUT /mode {"mode":"READONLY"} => 200`)
		f.wantRefusal(backup.RestoreOptions{Dir: with, Topics: []string{"orders"}, As: "second"}, "READONLY")
	})
}

func TestRestoreSkipsUnknownSchemaIDs(t *testing.T) {
	withRegistry(t, 1, func(t *testing.T, f *registryFixture) {
		_, _, err := f.admin.CreateTopic(t.Context(), "events", 1, 1)
		must(t, err)
		f.wantAppend("events", client.Record{Value: framed(100_001, "")}, "")
		o := backup.RestoreOptions{Dir: f.backUp(backup.Options{})}

		empty, used := startRegistry(t, 1), startRegistry(t, 1)
		used.through(1).registerAbove("own", 0)
		for _, target := range []*registryFixture{empty, used} {
			target.restore(o)
			target.restore(o)
			target.through(1).registerAbove("new", 100_001)
		}
	})
}

func TestRestoreUntilSkipsLaterSchemaIDs(t *testing.T) {
	withRegistry(t, 1, func(t *testing.T, f *registryFixture) {
		f.createOrders()
		testkit.AdvanceClock(t, 2*time.Second)
		until := time.Now()
		testkit.AdvanceClock(t, 2*time.Second)
		f.through(1).run(
			`PUT /mode/late {"mode":"IMPORT"} => 200`,
			`POST /subjects/late/versions {$int,"id":2000000000} => 200`)

		target := startRegistry(t, 1)
		o := backup.RestoreOptions{Dir: f.backUp(backup.Options{}), Until: until}
		target.restore(o)
		target.restore(o)
		target.through(1).run(`GET /subjects => 200 ["orders-value","other-value"]`)
		target.through(1).registerAbove("new", 2_000_000_000)
	})
}

func TestRestoreRefusesForeignSchemasTopic(t *testing.T) {
	withRegistry(t, 1, func(t *testing.T, f *registryFixture) {
		f.createOrders()
		o := backup.RestoreOptions{Dir: f.backUp(backup.Options{})}
		topic := client.NewTopic{Name: registry.Topic, Partitions: 1, Replicas: 1}

		withRetention := startRegistry(t, 1)
		_, _, err := withRetention.admin.CreateTopicOf(t.Context(), client.NewRequestID(), topic)
		must(t, err)
		withRetention.wantRefusal(o, "cleanup.policy")

		topic.Settings = map[string]string{"cleanup.policy": "compact"}
		mirrored := startRegistry(t, 1)
		source := &multiraftv1.MirrorSource{ClusterId: "source", TopicId: make([]byte, 16)}
		must(t, mirrored.admin.Mirrors().CreateTopic(t.Context(), topic, source))
		mirrored.wantRefusal(o, "read-only mirror")

		addr := testkit.ReserveAddr(t)
		shared := startRegistry(t, 1, func(cfg *Config) { cfg.KafkaAddrs = []string{addr} })
		_, _, err = shared.admin.CreateTopicOf(t.Context(), client.NewRequestID(), topic)
		must(t, err)

		external, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.Dialer(testkit.NetworkOf(t).DialContext),
			kgo.DefaultProduceTopic(registry.Topic), kgo.ConsumeTopics(registry.Topic),
			kgo.ConsumerGroup(registry.ExternalGroup))
		must(t, err)
		defer external.Close()

		must(t, external.ProduceSync(t.Context(), kgo.KeyStringRecord(foreignSchemaKey, foreignSchemaValue)).FirstErr())
		must(t, external.PollFetches(t.Context()).Err())
		shared.wantRefusal(o, "external registry")
	})
}

func TestSchemasOfCopiesNeedPermission(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		ca := newTestCA(t)
		n := startNodeWithAuthorization(t, ca, func(*Config) {})
		logins := map[string]*tls.Config{"root": ca.clientTLS("root"), "ada": ca.clientTLS("ada")}
		as := func(user string) *client.Client {
			return openClient(t, client.Config{Addrs: []string{n.ClientAddr()}, TLS: logins[user]})
		}

		_, err := n.grpcServices.ChangeRules(access.ContextWithoutCaller(t.Context()), &multiraftv1.ChangeRulesRequest{
			Add: []*multiraftv1.AccessRule{
				{Principal: "User:ada", Operation: "all", Kind: "topic", Name: "orders"},
				{Principal: "User:ada", Operation: "all", Kind: "topic", Name: "copy"},
				{Principal: "User:ada", Operation: "describe", Kind: "topic", Name: "*"},
				{Principal: "User:ada", Operation: "describe", Kind: "cluster"},
				{Principal: "User:ada", Operation: "describe", Kind: "group", Name: "*"},
			},
		})
		must(t, err)

		root := &registryFixture{t: t, admin: as("root")}
		url := "https://" + n.HTTPAddr() + "/registry"
		rest := registryClient{t, newHTTPClient(t, logins["root"]), []string{url}}
		_, _, err = root.admin.CreateTopic(t.Context(), "orders", 1, 1)
		must(t, err)

		ada := &registryFixture{t: t, admin: as("ada")}
		o := backup.Options{Topics: []string{"orders"}, NoConsumers: true, NoUsers: true}
		ada.backUp(o)

		root.wantAppend("orders", client.Record{Value: framed(rest.register("orders-value", namedSchema("O")), "")}, "")
		o.Dir = filepath.Join(t.TempDir(), "refused")
		if _, err := backup.Backup(t.Context(), ada.admin, o); !strings.Contains(fmt.Sprint(err), "--no-schemas") {
			t.Errorf("Backup() without read on %s = %v, want a refusal", registry.Topic, err)
		}

		restore := backup.RestoreOptions{Dir: root.backUp(o), Topics: o.Topics, As: "copy", NoProtection: true}
		_, err = backup.Restore(t.Context(), ada.admin, restore)
		if !strings.Contains(fmt.Sprint(err), "--no-schemas") {
			t.Errorf("Restore() without read on %s = %v, want a refusal", registry.Topic, err)
		}

		// The user cannot write to the registry, so the mark on the topic must make it skip ahead.
		restore.NoSchemas = true
		ada.restore(restore)
		rest.registerAbove("new", 1000)
	})
}

func TestRestoreFromRemoteBringsSchemas(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := startTieredCluster(t, 1)
		source := &registryFixture{c.cluster, t, c.Client}
		source.through(1).register("other-value", namedSchema("Other"))
		testkit.AdvanceClock(t, indexDelay)
		id := source.through(1).register("shop.Job", namedSchema("Job"))
		source.wantAppend("jobs", client.Record{Value: framed(id, "")}, "")
		c.awaitIndexed()
		c.cluster.Stop(1)

		restore := func() *registryFixture {
			target := startRegistry(t, 1, withRemoteStore(newTestStore(t)))
			_, err := backup.RestoreFromRemote(t.Context(), target.admin, backup.RemoteOptions{
				RestoreOptions: backup.RestoreOptions{Dir: c.store.String()},
			})
			must(t, err)
			target.through(1).registerAbove("new", 1000)
			return target
		}
		restore().through(1).run(`GET /schemas/ids/2 => 200 Job`, `GET /schemas/ids/1 => 404`)

		// A bucket of release 0.6.0 has no schemas.
		files, err := filepath.Glob(filepath.Join(c.store.String(), "*", remoteformat.SchemasName))
		must(t, err)
		must(t, os.Remove(files[0]))
		restore().through(1).run(`GET /schemas/ids/2 => 404`)
	})
}

// backUpWithHook calls hook before the backup starts to read the records of topic orders.
func (f *registryFixture) backUpWithHook(hook func()) (dir string, err error) {
	orders, _ := f.Nodes[1].core.Table().Meta.TopicByName("orders")
	intercept := func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string,
		streamer grpc.Streamer, options ...grpc.CallOption,
	) (grpc.ClientStream, error) {
		stream, err := streamer(ctx, desc, conn, method, options...)
		return hookedReadStream{stream, orders.GetTopicId(), hook}, err
	}

	c := openClient(f.t, client.Config{
		Addrs: clientAddrs(f.testCluster), DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(intercept)},
	})
	dir = filepath.Join(f.t.TempDir(), "backup")
	_, err = backup.Backup(f.t.Context(), c, backup.Options{Dir: dir})
	return dir, err
}

type hookedReadStream struct {
	grpc.ClientStream
	topicID uint64
	hook    func()
}

func (s hookedReadStream) SendMsg(m any) error {
	if req, ok := m.(*multiraftv1.ReadRequest); ok && req.GetTopicId() == s.topicID {
		s.hook()
	}
	return s.ClientStream.SendMsg(m)
}

func TestBackupHasSchemaRegisteredDuringRun(t *testing.T) {
	withRegistry(t, 1, func(t *testing.T, f *registryFixture) {
		f.createValidated("orders")
		produceWith := func(name string) func() {
			return func() {
				testkit.AdvanceClock(t, 100*time.Millisecond) // a concurrent copy of the schemas would finish
				id := f.through(1).register(name, namedSchema(name))
				f.through(1).run(`PUT /config/orders-value {"compatibility":"NONE"} => 200`)
				f.through(1).register("orders-value", namedSchema(name))
				f.wantAppend("orders", client.Record{Value: framed(id, "")}, "")
			}
		}

		if _, err := f.backUpWithHook(produceWith("First")); !strings.Contains(fmt.Sprint(err), "backup again") {
			t.Errorf("Backup() while topic %s is created = %v, want an error", registry.Topic, err)
		}

		dir, err := f.backUpWithHook(produceWith("Second"))
		must(t, err)

		target := startRegistry(t, 1)
		target.restore(backup.RestoreOptions{Dir: dir})
		target.through(1).run(`GET /schemas/ids/2 => 200 Second`)
	})
}

func TestUndeleteCopiesSubjectsToNewName(t *testing.T) {
	withRegistry(t, 1, func(t *testing.T, f *registryFixture) {
		f.createOrders()
		_, err := f.admin.DeleteTopic(t.Context(), "orders")
		must(t, err)

		undelete := client.Undelete{Name: "orders", As: "renamed"}
		f.through(1).run(`PUT /mode {"mode":"READONLY"} => 200`)
		if _, err := f.admin.UndeleteTopic(t.Context(), undelete); !strings.Contains(fmt.Sprint(err), "READONLY") {
			t.Errorf("UndeleteTopic() with a read-only registry = %v, want a refusal", err)
		}

		f.through(1).run(`PUT /mode {"mode":"READWRITE"} => 200`)
		_, err = f.admin.UndeleteTopic(t.Context(), undelete)
		must(t, err)
		f.wantAppend("renamed", firstOrder, "")
		f.wantAppend("renamed", client.Record{Value: framed(2, "")}, "requires a value of subject renamed-value")
	})
}
