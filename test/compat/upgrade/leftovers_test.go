package upgrade

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/churn"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// leftovers is a cluster with more groups, transactional IDs and partitions than 256 MiB allow.
type leftovers struct {
	*upgradeCluster
	client churn.Client
	topic  churn.Topic
}

const leftoverGroups, leftoverPartitions, leftoverIDs = 400, 20, 3500

var leftoverMetadata = strings.Repeat("x", 3000)

func leftoverID(i int) *string { return new(churn.Name("flink", i) + strings.Repeat("x", 900)) }

func newLeftovers(t *testing.T) *leftovers {
	cfg := localcluster.Config{Dir: t.TempDir(), Nodes: 3, Flags: []string{"--memory", "256MiB"}}
	from := lastReleaseWithout(raftcore.FeatureMemoryLimits)
	l := &leftovers{upgradeCluster: startOldRelease(t, from, cfg)}
	l.runMrctl("", "topic", "create", "t", "--partitions", fmt.Sprint(leftoverPartitions))
	l.runMrctl("", "topic", "create", "wide", "--partitions", "800")
	l.must(l.WaitHealthy(l.ctx))

	l.connect()
	var err error
	l.topic, err = l.client.DescribeTopic(l.ctx, "t")
	l.must(err)

	for i := range leftoverGroups {
		l.must(l.client.Commit(l.ctx, churn.Name("job", i), l.topic, leftoverMetadata))
	}
	for i := range leftoverIDs {
		_, err := l.client.InitProducer(l.ctx, leftoverID(i))
		l.must(err)
	}
	return l
}

// connect must follow a restart, because franz-go does not retry a lookup of a coordinator that it has sent
// on a connection to the old process.
func (l *leftovers) connect() {
	cl, err := kgo.NewClient(kgo.SeedBrokers(l.kafkaAddrs[1]), kgo.RequestRetries(5))
	l.must(err)
	l.t.Cleanup(cl.Close)
	l.client = churn.Client{Client: cl}
}

func (l *leftovers) verifyState() {
	l.t.Helper()
	for i := range leftoverGroups {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.Groups = []kmsg.OffsetFetchRequestGroup{{Group: churn.Name("job", i), MemberEpoch: -1}}
		resp, err := req.RequestWith(l.ctx, l.client)
		l.must(err)
		if g := resp.Groups[0]; len(g.Topics) != 1 || len(g.Topics[0].Partitions) != leftoverPartitions {
			l.t.Fatalf("group %d has offsets in %d topics (error %d), want all of one", i, len(g.Topics), g.ErrorCode)
		}
	}

	ids, err := kmsg.NewPtrListTransactionsRequest().RequestWith(l.ctx, l.client)
	l.must(err)
	if len(ids.TransactionStates) != leftoverIDs {
		l.t.Fatalf("the cluster has %d transactional IDs, want %d", len(ids.TransactionStates), leftoverIDs)
	}
}

func TestUpgradeKeepsStateAboveLimits(t *testing.T) {
	t.Parallel()
	l := newLeftovers(t)
	l.upgradeWithFullStop()

	testkit.Eventually(t, "health reports the limits", func() error {
		health := l.runMrctl("", "cluster", "health")
		for _, subject := range []string{"memory for committed offsets", "transactional IDs", "partition replicas"} {
			if !strings.Contains(health, subject) {
				return fmt.Errorf("health does not mention %s: %s", subject, health)
			}
		}
		return nil
	})

	l.rollingRestart(thisBuild, l.nodes...)
	l.connect()
	l.verifyState()

	// Existing applications continue, and new ones are refused.
	l.must(l.client.Commit(l.ctx, churn.Name("job", 0), l.topic, leftoverMetadata))
	_, err := l.client.Join(l.ctx, churn.Name("job", 1), 0)
	l.must(err)
	_, err = l.client.InitProducer(l.ctx, leftoverID(0))
	l.must(err)
	l.runMrctl("a\n", "append", "wide", "--partition", "799")

	if err := l.client.Commit(l.ctx, "new", l.topic, leftoverMetadata); !errors.Is(err, kerr.GroupMaxSizeReached) {
		t.Errorf("the commit of a new group = %v, want %v", err, kerr.GroupMaxSizeReached)
	}
	if err := l.client.CreateTopic(l.ctx, "new", 1); !errors.Is(err, kerr.PolicyViolation) {
		t.Errorf("the creation of a topic = %v, want %v", err, kerr.PolicyViolation)
	}
}
