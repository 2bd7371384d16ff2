package node

import (
	"slices"
	"testing"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestClientMetricsNameUser(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c, ctx := startCluster(t, 1), testkit.Context(t)
		testkit.Eventually(t, "the cluster has client quotas", func() bool {
			return c.Nodes[1].core.Version().Has(raftcore.FeatureClientQuotas)
		})

		id, err := client.WithClientID("export")
		must(t, err)
		cl := openClient(t, client.Config{Addrs: clientAddrs(c), DialOptions: []grpc.DialOption{id}})
		_, _, err = cl.CreateTopic(ctx, "t", 1, 1)
		must(t, err)
		must(t, cl.AlterQuota(ctx, &multiraftv1.ClientQuota{
			ClientId: new("export"), Limits: map[string]float64{"producer_byte_rate": 1},
		}))

		p, err := cl.NewProducer(ctx, "t", client.ProducerConfig{})
		must(t, err)
		defer func() { must(t, p.Close(ctx)) }()
		_, err = p.Append(ctx, 0, client.Record{Value: []byte("v")})
		must(t, err)
		must(t, p.Flush(ctx))
		if _, err := cl.DescribeGroup(ctx, 1<<40); err == nil {
			t.Fatal("DescribeGroup() = nil for an unknown Raft group, want an error")
		}

		values := map[string]float64{}
		for _, m := range c.Nodes[1].collectMetrics() {
			for _, p := range m.Points {
				if slices.Equal(p.LabelValues, []string{"ANONYMOUS"}) ||
					slices.Equal(p.LabelValues, []string{"", "export", "append"}) {
					values[m.Name] = p.Value
				}
			}
		}

		for _, name := range []string{
			"client_quota_owed_seconds", "user_connections", "user_errors_per_second", "user_received_bytes_per_second",
			"user_request_time_ratio", "user_requests_per_second", "user_sent_bytes_per_second",
		} {
			if values[name] <= 0 {
				t.Errorf("%s = %v, want a positive value", name, values[name])
			}
		}
	})
}
