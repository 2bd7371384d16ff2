package upgrade

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// createCompactTopic creates a topic with cleanup.policy=compact, and appends records that all have
// the same key.
func (r *upgradeCluster) createCompactTopic(name string) {
	r.t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.kafkaAddrs[1]))
	r.must(err)
	defer cl.Close()

	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: 3,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{
			{Name: "cleanup.policy", Value: new("compact")},
			{Name: "segment.ms", Value: new("1")},
		}}}

	resp, err := req.RequestWith(r.ctx, cl)
	r.must(err)
	r.must(kerr.ErrorForCode(resp.Topics[0].ErrorCode))
	r.runMrctl(numberedLines(), "append", name, "--key", "k")
}

func (r *upgradeCluster) alterTopic(
	name string, req *multiraftv1.AlterTopicRequest,
) (*multiraftv1.AlterTopicResponse, error) {
	r.t.Helper()
	conn, err := grpc.NewClient(r.ClientAddr(1), grpc.WithTransportCredentials(insecure.NewCredentials()))
	r.must(err)
	defer func() { r.must(conn.Close()) }()
	req.Topic = &multiraftv1.AlterTopicRequest_Name{Name: name}
	return multiraftv1.NewAdminServiceClient(conn).AlterTopic(r.ctx, req)
}

func (r *upgradeCluster) awaitTopicCompacted(topic string) {
	r.t.Helper()
	testkit.Eventually(r.t, "topic "+topic+" is compacted", func() bool {
		values := strings.Fields(r.runMrctl("", "read", topic))
		return len(values) == 1 && strings.HasSuffix(numberedLines(), values[0]+"\n")
	})
}

// TestCompactionRequiresOptIn checks that an upgrade does not start compacting existing topics. The
// earlier release accepted cleanup.policy=compact but never removed a record, so its topics are
// compacted only after an operator opts in. Once a topic is compacted, the earlier release's mrctl
// must fail to read it, rather than silently skip records.
func TestCompactionRequiresOptIn(t *testing.T) {
	r := newUpgradeCluster(t, release{clusterVersion: 7})
	r.createCompactTopic("old")
	r.rollingRestart("", 1, 2, 3, 4, 5)
	if _, err := r.alterTopic("old", &multiraftv1.AlterTopicRequest{Compacting: new(true)}); err == nil ||
		!strings.Contains(err.Error(), "finalize") {
		t.Errorf("AlterTopic(Compacting) before finalizing = %v, want an error that mentions finalize", err)
	}

	r.runMrctl("", "cluster", "finalize")
	resp, err := r.alterTopic("old", &multiraftv1.AlterTopicRequest{
		Settings: []*multiraftv1.TopicSetting{{Name: "cleanup.policy", Value: new("compact")}},
	})
	if err != nil || resp.GetCompacting() {
		t.Errorf("AlterTopic(unchanged cleanup.policy=compact) = %v, %v, want success with Compacting false", resp, err)
	}

	r.createCompactTopic("new")
	r.awaitTopicCompacted("new")
	r.verifyOldAndNewMrctlRead("old", numberedLines())

	_, err = r.alterTopic("old", &multiraftv1.AlterTopicRequest{Compacting: new(true)})
	r.must(err)
	r.awaitTopicCompacted("old")
	for _, args := range [][]string{
		{"read", "old"},
		{"read", "old", "--group", "g"},
		{"backup", filepath.Join(t.TempDir(), "backup"), "--topic", "old"},
	} {
		out, err := r.Command(r.ctx, filepath.Join(r.oldRelease.binDirName(), "mrctl"),
			append([]string{"--addr", r.ClientAddrsFlagValue()}, args...)...).CombinedOutput()
		t.Logf("the earlier mrctl %v: %v, %s", args, err, out)
		if err == nil || !strings.Contains(string(out), "Upgrade the client") {
			t.Errorf("old mrctl %v on a compacted topic = %v, want a failure with \"Upgrade the client\"", args, err)
		}
	}
}
