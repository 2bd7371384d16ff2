package kafka_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

func alterLogDirRequest(dir, topic string, partitions ...int32) *kmsg.AlterReplicaLogDirsRequest {
	return &kmsg.AlterReplicaLogDirsRequest{Dirs: []kmsg.AlterReplicaLogDirsRequestDir{{
		Dir: dir, Topics: []kmsg.AlterReplicaLogDirsRequestDirTopic{{Topic: topic, Partitions: partitions}},
	}}}
}

// Monitoring tools show a broker's version, settings and log directory.
func TestBrokerDescribesItself(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	c := startCluster(t, 1, nodes.WithDiskStore(t), func(cfg *node.Config) { cfg.Rack = "a" })
	c.createTopic("t", 1)

	cl := c.kafkaClient()
	dir := c.Configs[1].DataDir

	versions := sendRawRequestToNode[*kmsg.ApiVersionsResponse](c, 1, kmsg.NewPtrApiVersionsRequest())
	if got, want := kversion.FromApiVersionsResponse(versions).VersionGuess(), "between v3.5 and v3.6"; got != want {
		t.Errorf("VersionGuess() = %q, want %q", got, want)
	}

	configs := c.describeConfigs(cl, kmsg.ConfigResourceTypeBroker, "1")
	for name, want := range map[string]string{ // order does not matter
		"broker.rack":                "a",
		"log.dirs":                   dir,
		"advertised.listeners":       "PLAINTEXT://" + c.Nodes[1].KafkaAddrs()[0],
		"transaction.max.timeout.ms": "3600000",
		"offsets.retention.minutes":  "10080",
	} {
		got := configs[name].Value
		if got == nil {
			t.Errorf("broker setting %s is missing, want %q", name, want)
		} else if *got != want {
			t.Errorf("broker setting %s = %q, want %q", name, *got, want)
		}
	}

	moveTo := func(dir string) []kmsg.AlterReplicaLogDirsResponseTopicPartition {
		req := alterLogDirRequest(dir, "t", 0, 1)
		return sendRequestToNode[*kmsg.AlterReplicaLogDirsResponse](c, cl, 1, req).Topics[0].Partitions
	}
	code := func(p kmsg.AlterReplicaLogDirsResponseTopicPartition) int16 { return p.ErrorCode }
	wantErrorPerItem(t, moveTo(dir), code, nil, kerr.ReplicaNotAvailable)
	wantErrorPerItem(t, moveTo(dir+"2"), code, kerr.LogDirNotFound, kerr.LogDirNotFound)

	token := sendRequestToNode[*kmsg.CreateDelegationTokenResponse](c, cl, 1, &kmsg.CreateDelegationTokenRequest{})
	if token.ErrorCode != kerr.DelegationTokenAuthDisabled.Code {
		t.Errorf("CreateDelegationToken = code %d, want DELEGATION_TOKEN_AUTH_DISABLED", token.ErrorCode)
	}
}
