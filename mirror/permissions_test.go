package mirror

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/mirror/source"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

const copierUser, testPassword = "mirror", "a test password"

// startWithAuthorization starts a node on which copierUser has only the given ACLs. The fixture's
// own Kafka clients are anonymous.
func startWithAuthorization(t *testing.T, acls ...*multiraftv1.AccessRule) *testCluster {
	cluster := nodes.Start(t, 1, func(cfg *node.Config) {
		cfg.Authorization = true
		cfg.Admins = []string{"User:root"}
		cfg.User, cfg.Password = "root", testPassword
		cfg.AuditLog = filepath.Join(t.TempDir(), "audit.log")
	})

	c := newTestCluster(t, cluster, client.Config{User: "root", Password: testPassword})
	c.addACLs(client.Allow("ANONYMOUS", "all", "topic:*"), client.Allow("ANONYMOUS", "all", "transactional-id:*"))
	testkit.Must(t, c.CreateUser(t.Context(), copierUser, testPassword, acls...))
	return c
}

func (c *testCluster) auditLog() string {
	c.t.Helper()
	log, err := os.ReadFile(c.Nodes.Configs[1].AuditLog)
	testkit.Must(c.t, err)
	return string(log)
}

// copierAuditLines returns the audit log's lines for requests of copierUser.
func (c *testCluster) copierAuditLines() (lines string) {
	for line := range strings.Lines(c.auditLog()) {
		if strings.Contains(line, fmt.Sprintf(`"who":"User:%s"`, copierUser)) {
			lines += line
		}
	}
	return lines
}

// followAsCopierUser runs a copier until the test ends, and returns its clients.
func (c *testCluster) followAsCopierUser(old *testCluster, topics clusters.Filter) *clusters.Pair {
	cfg := source.Config{Dial: testkit.NetworkOf(c.t).Dial, Brokers: old.Nodes.Configs[1].KafkaAddrs}
	kafka, err := cfg.Open(kgo.SASL(scram.Auth{User: copierUser, Pass: testPassword}.AsSha256Mechanism()))
	testkit.Must(c.t, err)
	c.t.Cleanup(kafka.Close)
	pair := clusters.NewPair(kafka, c.Nodes.Client(client.Config{User: copierUser, Password: testPassword}))

	result := make(chan error)
	go func() {
		logger := slog.New(slog.NewTextHandler(c.t.Output(), nil))
		result <- copier.Run(c.t.Context(), pair, copier.Config{Topics: topics, Logger: logger})
	}()
	c.t.Cleanup(func() { testkit.Must(c.t, <-result) })
	return pair
}

// The ACLs are those of the table "Permissions" in docs/mirror.md.
func TestRunWithDocumentedPermissions(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, 30*time.Minute, func(t *testing.T) {
		old := startWithAuthorization(t,
			client.Allow(copierUser, "read", "topic:orders"),
			client.Allow(copierUser, "describe-configs", "topic:orders"),
			client.Allow(copierUser, "describe", "topic:"+source.OffsetsTopic),
			client.Allow(copierUser, "describe", "topic:"+source.SchemasTopic),
			client.Allow(copierUser, "describe", "cluster"),
			client.Allow(copierUser, "describe", "group:jobs"),
			client.Allow(copierUser, "describe-configs", "group:jobs"),
			client.Allow(copierUser, "describe", "group:billing"))
		here := startWithAuthorization(t,
			client.Allow(copierUser, "alter", "cluster"),
			client.Allow(copierUser, "all", "topic:orders"),
			client.Allow(copierUser, "read", "group:billing"),
			client.Allow(copierUser, "all", "group:jobs"),
			client.Allow(copierUser, "describe", "topic:*"),
			client.Allow(copierUser, "describe", "group:*"))
		auditLines := func() string { return old.copierAuditLines() + here.copierAuditLines() }

		old.createTopic("orders", 1)
		pair := here.followAsCopierUser(old, clusters.Filter{Include: patterns(t, "orders")})
		here.AwaitCopyOf(old, "orders")

		_, _, err := old.AddPartitions(t.Context(), "orders", 2)
		testkit.Must(t, err)
		old.produceWithGaps()
		here.AwaitCopyOf(old, "orders")
		old.deleteRecords(2)
		old.createQueueAtStart("jobs", "orders")
		old.configureOrders(map[string]string{"retention.ms": "7200000"})
		testkit.AdvanceClock(t, copier.SettingsInterval+copier.RoundInterval)

		before := auditLines()
		for i := range int64(12) {
			old.produceWithGaps()
			old.commit("billing", 6*i)
			old.finishJobs("jobs", 1)
			testkit.AdvanceClock(t, copier.RoundInterval)
		}

		here.AwaitCopyOf(old, "orders")
		testkit.AdvanceClock(t, copier.RoundInterval)
		here.awaitNoProblem()
		here.wantCommitted("billing", 66)
		if after := auditLines(); after != before {
			t.Errorf("a minute of copying has extended the audit logs from\n%sto\n%s", before, after)
		}

		_, err = Promote(t.Context(), pair, testPromoteConfig())
		testkit.Must(t, err)
		testkit.AdvanceClock(t, copier.RoundInterval)

		lines := auditLines()
		for text, want := range map[string]int{
			`"operation":"create-topic"`:   1,
			`"operation":"add-partitions"`: 1,
			`"operation":"alter-topic"`:    1,
			`"operation":"delete-records"`: 1,
			`"operation":"promote-mirror"`: 1,
			`"operation":"reset-queue"`:    1,
			`"decision":"refused"`:         0,
		} {
			if got := strings.Count(lines, text); got != want {
				t.Errorf("the audit logs have %d lines with %s, want %d:\n%s", got, text, want, lines)
			}
		}
	})
}
