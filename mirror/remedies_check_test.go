package mirror

import (
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestCheckFixesWork(t *testing.T) {
	runFixCases(t, startOpenCluster, map[string]func(*scene){
		"excluded by default": func(s *scene) {
			s.old.createTopic("heartbeats", 1)
			s.wantFix(s.runCheck(CheckConfig{}).Notes, "give its exact name with --topic. Add --topic '.*'")

			topics := clusters.Filter{Include: patterns(s.t, "heartbeats", ".*")}
			s.wantSolved(s.runCheck(CheckConfig{Topics: topics}).Findings, "excluded")
			s.run(copier.Config{Topics: topics})
			s.here.AwaitCopyOf(s.old, "heartbeats")
			s.here.AwaitCopyOf(s.old, "orders")
		},
		"no topic": func(s *scene) {
			s.wantFix(s.runCheck(s.selecting("order")).Notes, "check --topic")
			s.wantSolved(s.runCheck(s.selecting("orders")).Findings, "no topic")
		},
		"topic partition limit": func(s *scene) {
			s.old.editKafkaResponses(func(resp kmsg.Response) {
				if resp, ok := resp.(*kmsg.MetadataResponse); ok && len(resp.Topics) > 0 {
					resp.Topics = append(resp.Topics, kmsg.MetadataResponseTopic{
						Topic:      new("wide"),
						Partitions: make([]kmsg.MetadataResponseTopicPartition, metadata.PartitionsMax+1),
					})
				}
			})
			s.wantFix(s.runCheck(CheckConfig{}).Problems, "leave the topic out with --exclude-topic")

			topics := clusters.Filter{Exclude: patterns(s.t, "wide")}
			s.wantSolved(s.runCheck(CheckConfig{Topics: topics}).Findings, "exceed")
			s.run(copier.Config{Topics: topics})
			s.cfg.ExcludeTopics = topics.Exclude
			s.finish()
		},
		"cluster partition limit": func(s *scene) {
			s.old.createTopic("events", 1)
			s.changeResponses(func(resp any) {
				if resp, ok := resp.(*multiraftv1.ListTopicsResponse); ok {
					resp.Topics = append(resp.Topics,
						&multiraftv1.TopicSummary{Name: "others", Partitions: metadata.ClusterPartitionsMax - 2})
				}
			})
			s.wantFix(s.runCheck(CheckConfig{}).Problems, "select fewer topics with --topic")
			s.wantSolved(s.runCheck(s.selecting("orders")).Findings, "exceed")
		},
		"name taken": func(s *scene) {
			s.here.createTopic("orders", 2)
			s.wantFix(s.runCheck(CheckConfig{}).Problems, safety.FollowAgain.For("orders"))
			s.resync()
			s.wantSolved(s.runCheck(CheckConfig{}).Findings, "already has")
		},
		"coordinator down": func(s *scene) {
			startBroker := s.old.editKafkaResponses(withLeaderlessOffsetsTopic)
			wantText(s.t, s.wantFix(s.runCheck(CheckConfig{}).Problems, "run the command again"), "start its broker")
			startBroker()
			s.wantSolved(s.runCheck(CheckConfig{}).Findings, "coordinator")
		},
		"unreadable group": func(s *scene) {
			s.old.commit("billing", 1)
			repair := s.old.editKafkaResponses(func(resp kmsg.Response) {
				if resp, ok := resp.(*kmsg.OffsetFetchResponse); ok {
					resp.Groups[0].ErrorCode = kerr.CoordinatorNotAvailable.Code
				}
			})
			problem := s.wantFix(s.runCheck(CheckConfig{}).Problems, safety.FixOrExcludeGroup.For("billing"))
			wantText(s.t, problem, "make sure that all its brokers are running")

			groups := clusters.Filter{Exclude: patterns(s.t, "billing")}
			s.wantSolved(s.runCheck(CheckConfig{Groups: groups}).Findings, "billing")
			repair()
			s.wantSolved(s.runCheck(CheckConfig{}).Findings, "billing")
		},
		"automatic creation": func(s *scene) {
			disable := func(cfg *node.Config) { cfg.KafkaNoAutoCreate = true }
			s.old.restartWith(disable)
			s.wantFix(s.runCheck(CheckConfig{}).Notes, "start all nodes with --kafka-auto-create=false")
			s.wantAutoCreation("before", true)
			s.here.restartWith(disable)
			s.wantAutoCreation("after", false)
		},
		"large records": func(s *scene) {
			s.limitMemory(smallMemoryBytes)
			s.old.allowLargeRecords()
			s.old.produceSized(0, largeRecordBytes)
			s.wantFix(s.runCheck(CheckConfig{ScanTime: time.Nanosecond}).Notes, "their size as --memory")
			s.wantFix(runCheckStep(s.t, s.here.withSource(s.old), time.Now(), checkAllRecords).Notes,
				"run the command again with a higher --timeout")

			longer := CheckConfig{ScanTime: time.Minute}
			s.wantFix(s.runCheck(longer).Problems, safety.RaiseLimitOrSkip.For("orders"))
			s.limitMemory(4 * smallMemoryBytes)
			s.wantSolved(s.runCheck(longer).Findings, "record")
		},
		"open transaction": func(s *scene) {
			end := s.old.beginTransaction("orders", "open")
			s.wantFix(s.runCheck(CheckConfig{}).Notes, "if the transaction does not end")
			end(kgo.TryAbort)
			s.wantSolved(s.runCheck(CheckConfig{}).Findings, "transaction")
		},
		"disk/add space": func(s *scene) {
			s.exceedDisk()
			s.here.restartWith(withUsableBytes(8 << 20))
			s.wantSolved(s.runCheck(CheckConfig{}).Findings, "too little")
		},
		"disk/add nodes": func(s *scene) {
			s.exceedDisk()
			s.wantFix(s.runCheck(CheckConfig{}).Problems, "Up to 3 nodes, each new node also adds a replica")
			for range 3 {
				s.wantFix(s.runCheck(CheckConfig{}).Problems, "add disk space or nodes")
				s.here.Nodes.AddNode(withUsableBytes(8 << 20))
				s.wait(2 * copier.RoundInterval)
			}
			s.wantSolved(s.runCheck(CheckConfig{}).Findings, "too little")
		},
		"disk/lower retention": func(s *scene) {
			s.exceedDisk()
			s.old.configureOrders(map[string]string{"retention.ms": "1000"})
			s.old.awaitRecordCount(0)
			s.wantSolved(s.runCheck(CheckConfig{}).Findings, "too little")
		},
		"disk/fewer topics": func(s *scene) {
			s.old.createTopic("events", 1)
			s.exceedDisk()
			s.wantSolved(s.runCheck(s.selecting("events")).Findings, "too little")
		},
	})
}

func TestCheckPermissionFixesWork(t *testing.T) {
	runFixCases(t, startRestrictedCluster, map[string]func(*scene){
		"copy ACLs": func(s *scene) {
			_, err := CopyACLs(s.t.Context(), s.asCopierUser(), false)
			wantErrorWith(s.t, err, "at the source, allow the user to Describe the cluster")
			s.grant("describe", "cluster")
			result, err := CopyACLs(s.t.Context(), s.asCopierUser(), false)
			testkit.Must(s.t, err)
			s.wantSolved(result.Findings, "SCRAM")
			if result.Added != len(result.ACLs) || result.Added == 0 {
				s.t.Errorf("CopyACLs() = %+v, want all ACLs to be added", result)
			}
		},
		"check ACLs": func(s *scene) {
			s.grantOrders()
			s.wantFix(s.checkAsCopier().Notes, "allow the user to Describe the cluster, all topics and all groups")
			s.grant("describe", "cluster", "topic:*", "group:*")
			s.wantSolved(s.checkAsCopier().Findings, "ACLs not checked")
		},
		"no topic": func(s *scene) {
			s.wantFix(s.checkAsCopier().Notes, "that the user may Describe the source's topics")
			s.grant("describe", "topic:*")
			s.wantFix(s.checkAsCopier().Problems, safety.GrantAtSource.For("orders"))
			s.grantOrders()
			s.wantSolved(s.checkAsCopier().Findings, "no topic")
		},
		"broker settings": func(s *scene) {
			s.wantFix(s.checkAsCopier().Notes, "allow the user to DescribeConfigs on the cluster")
			s.grant("describe-configs", "cluster")
			s.wantSolved(s.checkAsCopier().Findings, "broker settings")
		},
		"disk space": func(s *scene) {
			s.grantOrders()
			s.wantFix(s.checkAsCopier().Notes, "allow the user to Describe the cluster, or compare the sizes")
			s.grant("describe", "cluster")
			s.wantSolved(s.checkAsCopier().Findings, "disk space")
		},
		"consumer group": func(s *scene) {
			s.old.commit("billing", 1)
			s.grantOrders()
			s.grant("describe", "cluster")
			s.wantFix(s.checkAsCopier().Problems, "Describe the group, or leave it out with --exclude-group")

			without := CheckConfig{Omissions: onlyRecords, Topics: s.visible()}
			without.Groups.Exclude = patterns(s.t, "billing")
			s.wantSolved(s.checkWith(s.asCopierUser(), without).Findings, "billing")
			s.grant("describe", "group:billing")
			s.wantSolved(s.checkAsCopier().Findings, "billing")
		},
		"queue": func(s *scene) {
			s.old.commit("billing", 1) // waits for the coordinators, which list the queues
			s.old.deleteGroup("billing")
			s.old.createQueue("jobs")
			s.grantOrders()
			s.grant("describe", "cluster")
			s.wantFix(s.checkAsCopier().Problems, "--no-queues")

			s.grant("describe", "group:jobs")
			wantFinding(s.t, s.checkAsCopier().Problems, "needs DescribeConfigs on the group")

			s.grant("describe-configs", "group:jobs")
			s.wantSolved(s.checkAsCopier().Findings, "jobs")
		},
	})
}

func (s *scene) selecting(topic string) CheckConfig {
	return CheckConfig{Topics: clusters.Filter{Include: patterns(s.t, topic)}}
}

// visible selects whatever the source lists, also if it hides something.
func (s *scene) visible() clusters.Filter { return clusters.Filter{Include: patterns(s.t, ".*")} }

func (s *scene) checkAsCopier() *CheckResult {
	s.t.Helper()
	return s.checkWith(s.asCopierUser(), CheckConfig{Omissions: onlyRecords, Topics: s.visible(), Groups: s.visible()})
}

// grant gives copierUser a permission at the source.
func (s *scene) grant(operation string, resources ...string) {
	for _, resource := range resources {
		s.old.addACLs(client.Allow(copierUser, operation, resource))
	}
}

func (s *scene) grantOrders() {
	s.grant("read", "topic:orders")
	s.grant("describe-configs", "topic:orders")
}

func (c *testCluster) createQueue(name string) {
	settings := map[string]string{"share.auto.offset.reset": "latest"}
	_, err := c.Queues().Create(c.t.Context(), name, []string{"orders"}, settings)
	testkit.Must(c.t, err)
}

// withUsableBytes gives a node a disk on which records can use that much more space.
func withUsableBytes(bytes uint64) func(*node.Config) {
	const diskBytes = 100 << 30
	free := diskspace.ThresholdsFor(diskBytes).Low + bytes
	return func(cfg *node.Config) {
		cfg.FreeSpace = func(string) (uint64, uint64, error) { return free, diskBytes, nil }
	}
}

func (s *scene) exceedDisk() {
	s.old.produceSized(0, 3<<20)
	s.here.restartWith(withUsableBytes(2 << 20))
	s.wantFix(s.runCheck(CheckConfig{}).Problems,
		"add disk space or nodes, lower the retention at the source, or select fewer topics")
}

// wantAutoCreation checks whether the first use by a Kafka client creates a topic here.
func (s *scene) wantAutoCreation(topic string, want bool) {
	s.t.Helper()
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = true
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	_, err := req.RequestWith(s.t.Context(), s.here.withSource(s.here).Source.Client)
	testkit.Must(s.t, err)

	s.wait(copier.RoundInterval)
	_, err = s.here.Describe(s.t.Context(), topic, false)
	if want && err != nil || !want && !errors.Is(err, client.UnknownTopic) {
		s.t.Fatalf("Describe(%s) = %v, want exists = %t", topic, err, want)
	}
}
