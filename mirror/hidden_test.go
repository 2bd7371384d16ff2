package mirror

import (
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func (s *scene) promoteAsCopierUser() error {
	_, err := Promote(s.t.Context(), s.asCopierUser(), s.cfg)
	return err
}

func TestHiddenTopicsNeedSelection(t *testing.T) {
	withSecuredSource(t, startRestrictedCluster, func(s *scene) {
		s.old.removeACL(client.Allow(copierUser, "all", "topic:*"))
		s.wantRunRefused(s.asCopierUser(), copier.Config{}, "--topic", `["*"]`) // no topic is listed

		s.grantOrders()
		s.grant("describe", "topic:_schemas", "topic:__consumer_offsets")
		s.wantRunRefused(s.asCopierUser(), copier.Config{}, "--topic", "Describe all topics")

		s.runAsCopierUser(copier.Config{Topics: clusters.Filter{Include: patterns(s.t, "orders")}})
		s.here.AwaitCopyOf(s.old, "orders")
		testkit.Must(s.t, s.promoteAsCopierUser())
	})
}

func TestHiddenTopicsCanBeExcluded(t *testing.T) {
	withSecuredSource(t, startRestrictedCluster, func(s *scene) {
		s.old.createTopic("salaries", 1)
		s.old.addACLs(client.Deny(copierUser, "all", "topic:salaries"), client.Deny(copierUser, "all", "topic:staff.*"))
		s.wantRunRefused(s.asCopierUser(), copier.Config{}, "--topic", `["salaries" "staff.*"]`)

		s.runAsCopierUser(copier.Config{Topics: clusters.Filter{Exclude: patterns(s.t, "salaries", `staff\..*`)}})
		s.here.AwaitCopyOf(s.old, "orders")
		testkit.Must(s.t, s.promoteAsCopierUser())

		if topics, err := s.old.ListTopics(s.t.Context()); err != nil || len(topics) != 2 {
			s.t.Errorf("the source's topics = %v, %v, want no new one", topics, err)
		}
	})
}

func TestHiddenTopicBlocksPromotionOfAll(t *testing.T) {
	withSecuredSource(t, startRestrictedCluster, func(s *scene) {
		s.runAsCopierUser(copier.Config{})
		s.here.AwaitCopyOf(s.old, "orders")
		s.old.addACLs(client.Deny(copierUser, "all", "topic:salaries"))
		s.old.createTopic("salaries", 1)
		wantErrorWith(s.t, s.promoteAsCopierUser(), "salaries")
		s.here.awaitProblem("salaries", "--topic")

		forced, err := ForcePromoteWithSource(s.t.Context(), s.asCopierUser(), s.cfg)
		testkit.Must(s.t, err)
		wantText(s.t, forced.Obstacles, "salaries")
		s.here.Produce("orders", "writable")
	})
}

func TestHiddenPromotedTopicIsIgnored(t *testing.T) {
	withSecuredSource(t, startRestrictedCluster, func(s *scene) {
		s.runAsCopierUser(copier.Config{})
		s.here.AwaitCopyOf(s.old, "orders")
		testkit.Must(s.t, s.promoteAsCopierUser())

		s.old.addACLs(client.Deny(copierUser, "all", "topic:orders"))
		s.old.createTopic("late", 1)
		s.here.AwaitCopyOf(s.old, "late")
	})
}

// The source lists all consumer groups only to a user who may describe the cluster.
func TestHiddenGroupsNeedSelection(t *testing.T) {
	withSecuredSource(t, startOpenCluster, func(s *scene) {
		s.old.commit("billing", 1)
		s.old.commit("audit", 1)
		s.old.addACLs(client.Deny(copierUser, "all", "group:audit"))
		s.cfg.Omissions = onlyRecords
		cfg := copier.Config{Omissions: onlyRecords, Topics: clusters.Filter{Include: patterns(s.t, "orders")}}
		s.runAsCopierUser(cfg)
		s.here.AwaitCopyOf(s.old, "orders")
		s.stop()
		wantErrorWith(s.t, s.promoteAsCopierUser(), "consumer group audit")

		s.old.removeACL(client.Allow(copierUser, "describe", "cluster"))
		wantErrorWith(s.t, s.promoteAsCopierUser(), "selection with --group")

		cfg.Groups.Include = patterns(s.t, "billing")
		s.runAsCopierUser(cfg)
		s.wait(2 * copier.RoundInterval)
		testkit.Must(s.t, s.promoteAsCopierUser())
		s.here.wantCommitted("billing", 1)
	})
}

func TestHiddenGroupsRefuseRun(t *testing.T) {
	withSecuredSource(t, startOpenCluster, func(s *scene) {
		s.old.removeACL(client.Allow(copierUser, "describe", "cluster"))
		cfg := copier.Config{Omissions: onlyRecords, Topics: clusters.Filter{Include: patterns(s.t, "orders")}}
		s.wantRunRefused(s.asCopierUser(), cfg, "selection with --group", "may hide topics and consumer groups")
	})
}
