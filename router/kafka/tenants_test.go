package kafka_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// withTenants runs a test with the users ada and bob, who may do anything with topics.
func withTenants(t *testing.T, test func(*testing.T, *authCluster)) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthCluster(t)
		testkit.Eventually(t, "the cluster has the latest version", func() bool {
			users, err := g.accessClient.ListUsers(g.ctx, &multiraftv1.ListUsersRequest{})
			return err == nil && users.GetVersion() == uint32(raftcore.LatestSupportedVersion)
		})

		for _, name := range []string{"ada", "bob"} {
			g.createUser(name, allowRule(name, acl.All, acl.Topic, "*"))
		}
		test(t, g)
	})
}

func (g *authCluster) setQuota(user, clientID *string, key string, value float64) {
	g.t.Helper()
	_, err := g.accessClient.AlterQuota(g.ctx, &multiraftv1.AlterQuotaRequest{
		Quota: &multiraftv1.ClientQuota{User: user, ClientId: clientID, Limits: map[string]float64{key: value}},
	})
	must(g.t, err)
}

func (g *authCluster) busiestClient(measure string) *multiraftv1.ClientUsage {
	g.t.Helper()
	resp, err := g.adminClient.ListClients(g.ctx, &multiraftv1.ListClientsRequest{Sort: measure})
	must(g.t, err)
	return resp.GetClients()[0]
}

func TestWrongPasswordSparesNeighbors(t *testing.T) {
	withTenants(t, func(t *testing.T, g *authCluster) {
		logIn := func(ctx context.Context, user, password string) error {
			cl, err := newKafkaClient(t, kgo.SeedBrokers(g.Configs[1].KafkaAddrs...), kgo.RequestRetries(0),
				saslPasswordOption(user, password))
			if err != nil {
				return err
			}
			defer cl.Close()

			_, err = cl.SeedBrokers()[0].Request(ctx, kmsg.NewPtrMetadataRequest())
			return err
		}

		ctx, stop := context.WithCancel(g.ctx)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer stop()
		for range 16 {
			wg.Go(func() {
				for ctx.Err() == nil && logIn(ctx, "ada", "old") != nil {
					testkit.AdvanceClock(t, 10*time.Millisecond)
				}
			})
		}

		testkit.AdvanceClock(t, time.Second)
		for i := range 20 {
			if err := logIn(g.ctx, "bob", "bob"); err != nil {
				t.Fatalf("login %d beside a wrong password = %v, want nil", i, err)
			}
			testkit.AdvanceClock(t, 100*time.Millisecond)
		}

		health, err := g.adminClient.ClusterHealth(g.ctx, &multiraftv1.ClusterHealthRequest{})
		if notes := fmt.Sprint(health.GetNotes()); err != nil || !strings.Contains(notes, "logins of user ada from") ||
			!strings.Contains(notes, "the password is wrong") {
			t.Errorf("ClusterHealth() = %v, %v, want a note about ada's password", health, err)
		}
	})
}

func TestRequestQuotaThrottlesOneClientID(t *testing.T) {
	withTenants(t, func(t *testing.T, g *authCluster) {
		g.setQuota(new("ada"), new("loop"), "request_percentage", 0.01)
		send := func(user, clientID string) (elapsed time.Duration, throttled int) {
			cl := g.kafkaClient(saslLoginAs(user), kgo.ClientID(clientID), kgo.SoftwareNameAndVersion("lib", "1.2"))
			start := time.Now()
			for range 20 {
				resp := sendRequestToNode[*kmsg.MetadataResponse](g.cluster, cl, 1, kmsg.NewPtrMetadataRequest())
				if resp.ThrottleMillis > 0 {
					throttled++
				}
			}
			return time.Since(start), throttled
		}

		// The requests take more than 20 times 20 µs, at 100 µs per second.
		if elapsed, throttled := send("ada", "loop"); elapsed < 4*time.Second || throttled < 15 {
			t.Errorf("20 requests took %v, and %d had a throttle time, want at least 4 s and 15", elapsed, throttled)
		}
		if got := g.busiestClient("throttle"); got.GetUser() != "ada" || got.GetClientId() != "loop" ||
			got.GetTopRequest() != "Metadata" || fmt.Sprint(got.GetLibraries()) != "[lib 1.2]" ||
			got.GetConnections() == 0 {
			t.Errorf("the most throttled client is %v, want ada's loop, with its requests and library", got)
		}

		for _, other := range [][2]string{{"ada", "other"}, {"bob", "loop"}} {
			if _, throttled := send(other[0], other[1]); throttled != 0 {
				t.Errorf("%d responses to %v had a throttle time, want 0", throttled, other)
			}
		}
	})
}

func TestMutationQuotaRejectsOrDelays(t *testing.T) {
	withTenants(t, func(t *testing.T, g *authCluster) {
		g.setQuota(new(""), nil, "controller_mutation_rate", 1)
		create := func(cl *kgo.Client, name string, partitions int32) (code int16, throttleMillis int32) {
			resp := sendRequestToNode[*kmsg.CreateTopicsResponse](g.cluster, cl, 1, &kmsg.CreateTopicsRequest{
				TimeoutMillis: 20_000,
				Topics: []kmsg.CreateTopicsRequestTopic{
					{Topic: name, NumPartitions: partitions, ReplicationFactor: 1},
				},
			})
			return resp.Topics[0].ErrorCode, resp.ThrottleMillis
		}

		want := func(cl *kgo.Client, name string, partitions int32, want int16) {
			t.Helper()
			if code, millis := create(cl, name, partitions); code != want ||
				(millis > 0) != (want == kerr.ThrottlingQuotaExceeded.Code) {
				t.Fatalf("CreateTopics(%s) = code %d with a throttle time of %d ms, want code %d", name, code, millis,
					want)
			}
		}

		ada := g.kafkaClient(saslLoginAs("ada"))
		want(ada, "large", 21, 0)
		want(ada, "large", 21, kerr.TopicAlreadyExists.Code)
		want(ada, "next", 1, kerr.ThrottlingQuotaExceeded.Code)
		want(g.kafkaClient(saslLoginAs("bob")), "bobs", 1, 0)

		start := time.Now()
		want(g.kafkaClient(saslLoginAs("ada"), kgo.MaxVersions(kversion.V2_6_0())), "old", 1, 0)
		if elapsed := time.Since(start); elapsed < 3*time.Second {
			t.Errorf("an old client's topic was created after %v, want it to wait for the quota", elapsed)
		}

		// librdkafka would report REQUEST_TIMED_OUT as a success if the request has no timeout.
		old := g.kafkaClient(saslLoginAs("ada"), kgo.MaxVersions(kversion.V2_6_0()))
		want(old, "larger", 30, 0)
		resp := sendRequestToNode[*kmsg.DeleteTopicsResponse](g.cluster, old, 1,
			&kmsg.DeleteTopicsRequest{TopicNames: []string{"larger"}})
		if got := resp.Topics[0].ErrorCode; got != kerr.ThrottlingQuotaExceeded.Code {
			t.Errorf("DeleteTopics(no timeout, far over the quota) = code %d, want THROTTLING_QUOTA_EXCEEDED", got)
		}
	})
}
