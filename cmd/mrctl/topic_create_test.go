package main

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/topic"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// parsePartitionsAndReplicas parses the JSON output of "topic list". It maps each topic name to its
// partition count and replication factor, such as "4x3".
func parsePartitionsAndReplicas(t *testing.T, listJSON string) map[string]string {
	t.Helper()
	var topics []topic.Summary
	if err := json.Unmarshal([]byte(listJSON), &topics); err != nil {
		t.Fatal(err)
	}

	byName := map[string]string{}
	for _, topic := range topics {
		byName[topic.Name] = fmt.Sprintf("%dx%d", topic.PartitionCount, topic.ReplicationFactor)
	}
	return byName
}

func TestTopicCreateDefaults(t *testing.T) {
	for _, tt := range []struct {
		nodes                int
		flags                string
		partitions, replicas int
	}{
		{1, "", 4, 1}, {2, "", 4, 2}, {3, "", 4, 3}, {5, "", 4, 3},
		{1, "--partitions 2", 2, 1}, {3, "--replicas 2", 4, 2},
	} {
		c := startCluster(t, tt.nodes)
		r := c.run(nil, strings.Fields("topic create t "+tt.flags)...)
		notice := fmt.Sprintf("partition count %d and replication factor %d\n", tt.partitions, tt.replicas)
		if r.exitCode != cli.ExitOK || collapseSpaces(r.stdout) != "TOPIC STATUS t OK" ||
			!strings.HasSuffix(r.stderr, notice) {
			t.Errorf("topic create %s on %d nodes = %+v, want ExitOK, status OK and the notice %q",
				tt.flags, tt.nodes, r, notice)
		}

		got := c.mustRun("", "topic", "describe", "t", "-o", "json")
		if strings.Count(got, `"partition":`) != tt.partitions {
			t.Errorf("case %+v: topic describe printed %s, want %d partitions", tt, got, tt.partitions)
		}
	}
}

// TestTopicCreateMatchesAutoCreation compares a topic created without flags with a topic that a
// Kafka producer auto-creates in the same cluster.
func TestTopicCreateMatchesAutoCreation(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for _, size := range []int{1, 4} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			testkit.WithFakeClock(t, func(t *testing.T) {
				var kafkaAddrs []string
				cluster := nodes.Start(t, size, func(cfg *node.Config) {
					if cfg.ID == 1 {
						kafkaAddrs = cfg.KafkaAddrs
					}
				})

				producer, err := kgo.NewClient(kgo.SeedBrokers(kafkaAddrs...),
					kgo.Dialer(testkit.NetworkOf(t).DialContext),
					kgo.AllowAutoTopicCreation())
				if err != nil {
					t.Fatal(err)
				}
				defer producer.Close()

				if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: "auto"}).FirstErr(); err != nil {
					t.Fatal(err)
				}

				g := &authFixture{T: t, addr: cluster.Nodes[1].ClientAddr()}
				if r := g.runAs("", "", "", "topic", "create", "manual"); r.exitCode != cli.ExitOK {
					t.Fatalf("topic create without flags = %+v, want ExitOK", r)
				}

				got := parsePartitionsAndReplicas(t, g.runAs("", "", "", "topic", "list", "-o", "json").stdout)
				if got["auto"] == "" || got["manual"] != got["auto"] {
					t.Errorf("topic list shows partitions x replicas %v, want the same for topics auto and manual", got)
				}
			})
		})
	}
}

// TestTopicCreateWithoutStatusPermission checks that "topic create" suggests --replicas if it
// cannot choose a replication factor itself. The cluster is too small for the default replication
// factor. mrctl cannot count the nodes, because the user may not read the cluster status.
func TestTopicCreateWithoutStatusPermission(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthFixture(t)
		password := g.writeFile("app", g.runAsRoot("user", "create", "app", "--generate"))
		g.runAsRoot("acl", "allow", "User:app", "create", "topic:t")
		if r := g.runAs("app", password, "", "topic", "create", "t"); r.exitCode != cli.ExitAccessDenied ||
			!strings.Contains(r.stderr, "set a lower one with --replicas") {
			t.Errorf(
				"topic create without permission to count nodes = %+v, want ExitAccessDenied with a --replicas hint", r)
		}

		if r := g.runAs("app", password, "", "topic", "create", "t", "--replicas", "1"); r.exitCode != cli.ExitOK {
			t.Errorf("topic create --replicas 1 = %+v, want ExitOK", r)
		}
	})
}

func TestCreateIfNotExists(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthFixture(t)
		first := g.writeFile("first", "first password")
		second := g.writeFile("second", "second password")
		g.runAsRoot("topic", "create", "t", "--partitions=1", "--if-not-exists")
		g.runAsRoot("user", "create", "app", "--new-password-file", first, "--read=t", "--if-not-exists")
		if got := collapseSpaces(g.runAsRoot("topic", "create", "t", "--partitions=2",
			"--if-not-exists")); got != "TOPIC STATUS t EXISTS" {
			t.Errorf("second topic create --if-not-exists printed %q, want 'TOPIC STATUS t EXISTS'", got)
		}
		if got := collapseSpaces(g.runAsRoot("user", "create", "app", "--new-password-file", second,
			"--if-not-exists")); got != "USER STATUS app exists" {
			t.Errorf("second user create --if-not-exists printed %q, want 'USER STATUS app exists'", got)
		}

		got := parsePartitionsAndReplicas(t, g.runAs("app", first, "", "topic", "list", "-o", "json").stdout)
		if !strings.HasPrefix(got["t"], "1") {
			t.Errorf("topic list shows partitions x replicas %v, want t to keep 1 partition", got)
		}

		r := g.runAs("app", first, "", "topic", "create", "other", "--if-not-exists")
		if r.exitCode != cli.ExitAccessDenied {
			t.Errorf("topic create --if-not-exists without an ACL = %+v, want ExitAccessDenied", r)
		}
	})
}
