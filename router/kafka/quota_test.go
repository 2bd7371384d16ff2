package kafka_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestQuotaThrottlesProduceAndFetch(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthCluster(t)
		g.createTopicAsAdmin("t")
		for _, name := range []string{"ada", "bob"} {
			g.createUser(name, allowRule(name, acl.All, acl.Topic, "t"))
		}

		_, err := g.accessClient.AlterUser(g.ctx, &multiraftv1.AlterUserRequest{
			Name:  "ada",
			Quota: &multiraftv1.UserQuota{AppendBytes: 1, ReadBytes: 1},
		})
		must(t, err)
		must(t,
			g.kafkaClient(saslLoginAs("bob")).ProduceSync(g.ctx, &kgo.Record{Topic: "t", Value: []byte("v")}).
				FirstErr())

		// Send each request on a new connection, because the node stops reading from a connection that
		// it has throttled.
		ask := func(name string, key kmsg.Key) kmsg.Response {
			resp, err := g.kafkaClient(saslLoginAs(name), fetchByTopicName()).Broker(1).Request(g.ctx,
				g.withProduceTopicID(sampleRequestsByAPI(t, "t")[key]))
			must(t, err)
			return resp
		}

		type answer struct {
			code    int16
			slowed  bool
			records bool
		}

		produce := func(name string) answer {
			r := ask(name, kmsg.Produce).(*kmsg.ProduceResponse)
			return answer{code: r.Topics[0].Partitions[0].ErrorCode, slowed: r.ThrottleMillis > 0}
		}
		fetch := func(name string) answer {
			r := ask(name, kmsg.Fetch).(*kmsg.FetchResponse)
			p := r.Topics[0].Partitions[0]
			return answer{p.ErrorCode, r.ThrottleMillis > 0, len(p.RecordBatches) > 0}
		}

		for _, c := range []struct {
			name      string
			got, want answer
		}{
			{"ada's first append", produce("ada"), answer{slowed: true}},
			{"the next one, a minute in debt, which a rejection would let later ones overtake",
				produce("ada"), answer{slowed: true}},
			{"bob's", produce("bob"), answer{}},
			{"ada's first read", fetch("ada"), answer{slowed: true, records: true}},
			{"the next one", fetch("ada"), answer{slowed: true}},
			{"bob's", fetch("bob"), answer{records: true}},
		} {
			if c.got != c.want {
				t.Errorf("with a 1 byte/s quota for ada, the response to %q = %+v, want %+v", c.name, c.got, c.want)
			}
		}
	})
}
