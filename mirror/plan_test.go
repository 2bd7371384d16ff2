package mirror

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// onlyRecords is for a test that copies from a secured source to an open cluster.
var onlyRecords = clusters.Omissions{NoProtection: true, NoSchemas: true}

// withSecuredSource runs a test before the copier starts. The source enforces ACLs, and lets copierUser
// read everything.
func withSecuredSource(t *testing.T, startTarget func(*testing.T) *testCluster, test func(s *scene)) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, 30*time.Minute, func(t *testing.T) {
		s := newScene(t, startRestrictedCluster(t), startTarget(t))
		s.grant("all", "topic:*", "group:*")
		s.grant("describe", "cluster")
		s.old.createTopic("orders", 1)
		s.old.Produce("orders", "a")
		test(s)
	})
}

// wantRunRefused checks that Check and the copier name a flag, and that the copier creates no topic.
func (s *scene) wantRunRefused(pair *clusters.Pair, cfg copier.Config, flag, text string) {
	s.t.Helper()
	if !cfg.Existing {
		problems := s.checkWith(pair, CheckConfig{Topics: cfg.Topics}).Problems
		wantText(s.t, s.wantFix(problems, flag), text)
	}

	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()

	cfg.Logger = slog.New(slog.DiscardHandler)
	err := copier.Run(ctx, pair, cfg)
	if _, isObstacle := errors.AsType[*copyplan.Obstacle](err); !isObstacle {
		s.t.Fatalf("Run() = %v, want an obstacle", err)
	}
	wantErrorWith(s.t, err, flag)
	wantErrorWith(s.t, err, text)
	if topics := s.status().GetTopics(); len(topics) > 0 {
		s.t.Fatalf("mirrored topics after a refusal = %v, want none", topics)
	}
}

func (s *scene) runAsCopierUser(cfg copier.Config) {
	s.stop()
	cfg.Logger = slog.New(slog.NewTextHandler(s.t.Output(), nil))
	s.stop = s.here.followPair(s.asCopierUser(), cfg)
}

func (c *testCluster) denies() (texts []string) {
	rules, err := c.ListRules(c.t.Context(), "")
	testkit.Must(c.t, err)
	for _, r := range rules {
		if r.GetDeny() {
			texts = append(texts, fmt.Sprint(r.GetPrincipal(), " ", r.GetOperation(), " ", r.GetName()))
		}
	}
	return texts
}

func TestProtectionRefusesOpenTarget(t *testing.T) {
	withSecuredSource(t, startOpenCluster, func(s *scene) {
		s.wantRunRefused(s.asCopierUser(), copier.Config{}, "--no-protection", "authorization is off here")
		s.old.removeACL(client.Allow(copierUser, "describe", "cluster"))
		s.wantRunRefused(s.asCopierUser(), copier.Config{}, "--no-protection", "authorization is off here")

		s.grant("describe", "cluster")
		omissions := clusters.Omissions{NoProtection: true}
		s.runAsCopierUser(copier.Config{Omissions: omissions})
		s.here.AwaitCopyOf(s.old, "orders")
		_, err := Promote(s.t.Context(), s.asCopierUser(), s.cfg)
		wantErrorWith(s.t, err, "--no-protection")

		s.cfg.Omissions = omissions
		_, err = Promote(s.t.Context(), s.asCopierUser(), s.cfg)
		testkit.Must(s.t, err)
	})
}

func TestProtectionRefusesMissingDenies(t *testing.T) {
	withSecuredSource(t, startRestrictedCluster, func(s *scene) {
		deny := client.Deny("OU=guests,TEAM=a", "read", "topic:orders")
		s.old.addACLs(deny)
		s.wantRunRefused(s.asCopierUser(), copier.Config{}, "--no-protection", "cannot be represented")
		s.old.removeACL(deny)

		s.old.addACLs(client.Deny("eve", "read", "topic:orders"))
		s.here.addACLs(client.Allow(copierUser, "describe", "cluster"), client.Allow(copierUser, "all", "topic:*"),
			client.Allow(copierUser, "all", "group:*"))
		restricted := s.asCopierUser()
		restricted.Local = s.here.Nodes.Client(client.Config{User: copierUser, Password: testPassword})
		err := copier.Run(s.t.Context(), restricted, copier.Config{Logger: slog.New(slog.DiscardHandler)})
		wantErrorWith(s.t, err, "--no-protection")

		s.old.removeACL(client.Allow("ANONYMOUS", "all", "topic:*"))
		s.wantRunRefused(s.asCopierUser(), copier.Config{}, "--no-protection", "clients without credentials")

		s.old.removeACL(client.Allow(copierUser, "describe", "cluster"))
		s.wantRunRefused(s.asCopierUser(), copier.Config{}, "--no-protection", "ACLs cannot be read")
	})
}

func TestProtectionPrecedesRecords(t *testing.T) {
	withSecuredSource(t, startRestrictedCluster, func(s *scene) {
		s.old.addACLs(client.Deny("eve", "read", "topic:ord*"), client.Deny("eve", "read", "topic:late"),
			client.Deny("*", "write", "topic:*"), client.Deny("eve", "read", "topic:unrelated"))

		s.runAsCopierUser(copier.Config{})
		s.here.AwaitCopyOf(s.old, "orders")
		s.old.createTopic("late", 1)
		s.here.AwaitCopyOf(s.old, "late")

		s.old.addACLs(client.Deny("bob", "all", "topic:*"))
		s.wait(copier.SettingsInterval + 2*copier.RoundInterval)
		want := []string{"User:bob all *", "User:eve read late", "User:eve read ord"}
		if got := s.here.denies(); !slices.Equal(got, want) {
			s.t.Errorf("DENY ACLs = %q, want %q", got, want)
		}

		var order []string
		for _, m := range regexp.MustCompile(`"operation":"(add-acl|create-topic)".*(eve|orders|late)`).
			FindAllStringSubmatch(s.here.auditLog(), -1) {
			order = append(order, m[1])
		}
		if want := []string{"add-acl", "create-topic", "add-acl", "create-topic"}; !slices.Equal(order, want) {
			s.t.Errorf("audited operations = %v, want %v", order, want)
		}
	})
}

func TestProtectionStopsRunningCopier(t *testing.T) {
	withSecuredSource(t, startOpenCluster, func(s *scene) {
		s.enableAuthorization()
		s.deleteHere()
		s.runAsCopierUser(copier.Config{})
		s.here.AwaitCopyOf(s.old, "orders")

		testkit.Must(s.t, s.here.SetAuthorization(s.t.Context(), false))
		s.old.createTopic("late", 1)
		s.here.awaitProblem("--no-protection")
		s.old.Produce("orders", "b")
		s.wait(2 * copier.RoundInterval)
		topics, end := len(s.status().GetTopics()), s.here.firstPartition().GetHighWatermark()
		if topics != 1 || end != 1 {
			s.t.Errorf("%d mirrored topics, and orders ends at %d, want 1 and 1", topics, end)
		}
		lag := time.Duration(s.status().GetTopics()[0].GetReport().GetLagMs()) * time.Millisecond
		if lag < copier.RoundInterval {
			s.t.Errorf("the reported lag is %v, want the time since the copier stopped", lag)
		}

		testkit.Must(s.t, s.here.SetAuthorization(s.t.Context(), true))
		s.here.AwaitCopyOf(s.old, "late")
		s.here.AwaitCopyOf(s.old, "orders")
		s.here.awaitNoProblem()
	})
}

// A source with authorization off lists its ACLs, but does not enforce them.
func TestProtectionIgnoresUnenforcedACLs(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.addACLs(client.Deny("eve", "read", "topic:orders"))
		s.run(copier.Config{})
		s.finish()
	})
}

// withSchemasAtSource runs a test before the copier starts, with a selection that lacks _schemas.
func withSchemasAtSource(t *testing.T, test func(s *scene, cfg copier.Config)) {
	testkit.Integration(t)
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		old.createTopic(source.SchemasTopic, 1)
		old.Produce(source.SchemasTopic, "first")
		test(newScene(t, old, here), copier.Config{Topics: clusters.Filter{Include: patterns(t, "orders")}})
	})
}

func TestSchemasAreInEverySelection(t *testing.T) {
	withSchemasAtSource(t, func(s *scene, cfg copier.Config) {
		excluding := copier.Config{Topics: clusters.Filter{Exclude: patterns(s.t, "_.*")}}
		s.wantRunRefused(s.here.withSource(s.old), excluding, "--no-schemas", "is not mirrored")

		s.run(cfg)
		s.here.AwaitCopyOf(s.old, source.SchemasTopic)
		s.here.AwaitCopyOf(s.old, "orders")
		s.stop()
		s.wait(time.Minute)
		s.cfg.Topics = []string{"orders"}
		s.wantRefusal("records may lack their schemas", "--no-schemas")

		s.run(cfg)
		wantText(s.t, s.mustPromote().Notes, "_schemas still follows")
	})
}

func TestSchemasOfTargetAreAnObstacle(t *testing.T) {
	withSchemasAtSource(t, func(s *scene, cfg copier.Config) {
		s.here.createTopic(source.SchemasTopic, 1)
		s.here.Produce(source.SchemasTopic, "other")
		s.wantRunRefused(s.here.withSource(s.old), cfg, "--no-schemas", "already has a topic")
		s.wantRunRefused(s.here.withSource(s.old), copier.Config{Existing: true}, "--no-schemas", "differ at offset 0")

		cfg.Omissions.NoSchemas = true
		s.run(cfg)
		s.here.AwaitCopyOf(s.old, "orders")
		s.wantRefusal("--no-schemas")
		s.cfg.Omissions = cfg.Omissions
		s.finish()
	})
}

func TestSchemasOfFormerPrimaryFollow(t *testing.T) {
	withSchemasAtSource(t, func(s *scene, cfg copier.Config) {
		s.here.createTopic(source.SchemasTopic, 1)
		cfg.Existing = true
		s.run(cfg)
		s.here.AwaitCopyOf(s.old, source.SchemasTopic)
		s.finish()
	})
}

func TestSchemasMustBeVisible(t *testing.T) {
	withSecuredSource(t, startRestrictedCluster, func(s *scene) {
		s.old.addACLs(client.Deny(copierUser, "all", "topic:"+source.SchemasTopic))
		s.wantRunRefused(s.asCopierUser(), copier.Config{}, "--no-schemas", "may not describe")
	})
}

func TestProtectionKeepsRequiredLogin(t *testing.T) {
	withSecuredSource(t, startRestrictedCluster, func(s *scene) {
		testkit.Must(s.t, s.old.SetAuthenticationRequired(s.t.Context(), true))
		s.wantRunRefused(s.asCopierUser(), copier.Config{}, "--no-protection", "clients without credentials")
	})
}

// An ALLOW for User:* admits no anonymous client in either cluster.
func TestProtectionWithAllowForAllUsers(t *testing.T) {
	withSecuredSource(t, startRestrictedCluster, func(s *scene) {
		anonymous, allUsers := client.Allow("ANONYMOUS", "all", "topic:*"), client.Allow("*", "read", "topic:*")
		s.old.removeACL(anonymous)
		s.old.addACLs(allUsers)
		s.wantRunRefused(s.asCopierUser(), copier.Config{}, "--no-protection", "clients without credentials")

		s.here.removeACL(anonymous)
		s.here.addACLs(allUsers)
		s.wantSolved(s.checkWith(s.asCopierUser(), CheckConfig{}).Findings, "clients without credentials")
	})
}

func TestProtectionDeniesGroupMembers(t *testing.T) {
	withSecuredSource(t, startRestrictedCluster, func(s *scene) {
		deny := client.Deny("", "read", "topic:orders")
		deny.Principal = "Group:/guests"
		s.old.addACLs(deny)
		testkit.Must(s.t, s.old.CreateUserOf(s.t.Context(),
			&multiraftv1.CreateUserRequest{Name: "eve", Groups: []string{"/guests/night"}}))

		s.runAsCopierUser(copier.Config{})
		s.here.AwaitCopyOf(s.old, "orders")
		want := []string{"Group:/guests read orders", "User:eve read orders"}
		if got := slices.Sorted(slices.Values(s.here.denies())); !slices.Equal(got, want) {
			s.t.Errorf("denies = %q, want %q", got, want)
		}
	})
}

func TestRunRefusesTakenQueueName(t *testing.T) {
	withSecuredSource(t, startRestrictedCluster, func(s *scene) {
		s.old.createQueueAtStart("jobs", "orders")
		s.here.createTopic("logins", 1)
		offset := &multiraftv1.OffsetToCommit{TopicId: s.here.describe("logins").GetTopicId()}
		testkit.Must(s.t, s.here.CommitOffsets(s.t.Context(), "jobs", offset))
		s.wantRunRefused(s.asCopierUser(), copier.Config{}, "--no-queues", "jobs")
	})
}

func TestProtectionCoversSubjects(t *testing.T) {
	withSecuredSource(t, startRestrictedCluster, func(s *scene) {
		s.old.createTopic(source.SchemasTopic, 1)
		s.old.addACLs(client.Deny("eve", "describe", "subject:orders-value"),
			client.Deny("*", "write", "subject:acme/*"), client.Allow("app", "read", "subject:acme/*"),
			client.Deny("eve", "describe", "topic:not-mirrored"))

		s.runAsCopierUser(copier.Config{Omissions: clusters.Omissions{NoSchemas: true}})
		s.here.AwaitCopyOf(s.old, "orders")
		if got := s.here.denies(); len(got) > 0 {
			s.t.Errorf("DENY ACLs without the schemas = %q, want none", got)
		}

		s.runAsCopierUser(copier.Config{})
		s.here.AwaitCopyOf(s.old, source.SchemasTopic)
		want := []string{"User:* write acme/", "User:eve describe not-mirrored", "User:eve describe orders-value"}
		if got := slices.Sorted(slices.Values(s.here.denies())); !slices.Equal(got, want) {
			s.t.Errorf("DENY ACLs = %q, want %q", got, want)
		}

		_, err := CopyACLs(s.t.Context(), s.asCopierUser(), false)
		testkit.Must(s.t, err)
		rules, err := s.here.ListRules(s.t.Context(), "")
		testkit.Must(s.t, err)
		rules = slices.DeleteFunc(rules, func(r *multiraftv1.AccessRule) bool { return r.GetKind() != "subject" })
		if len(rules) != 3 {
			s.t.Errorf("ACLs on subjects after CopyACLs() = %v, want all 3", rules)
		}
	})
}
