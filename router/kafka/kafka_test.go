package kafka_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// This is the Kafka smoke test of "make test", so it does not call testkit.Integration.
func TestProduceIsReadableOverBothProtocols(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3)
		for codec, how := range map[string]kgo.CompressionCodec{ // order does not matter
			"none":   kgo.NoCompression(),
			"gzip":   kgo.GzipCompression(),
			"snappy": kgo.SnappyCompression(),
			"lz4":    kgo.Lz4Compression(),
			"zstd":   kgo.ZstdCompression(),
		} {
			testkit.Step(t, codec, func(t *testing.T) { checkProduceAndConsume(t, c, codec, how) })
		}
	})
}

func checkProduceAndConsume(t *testing.T, c *cluster, topic string, codec kgo.CompressionCodec) {
	c.createTopic(topic, 3)
	cl := c.kafkaClient(kgo.DefaultProduceTopic(topic), kgo.ProducerBatchCompression(codec), kgo.ConsumeTopics(topic))
	var want []string
	for i := range 1000 {
		want = append(want, fmt.Sprintf("record %04d", i))
		cl.Produce(c.ctx,
			&kgo.Record{
				Key:     []byte{byte(i)},
				Value:   []byte(want[i]),
				Headers: []kgo.RecordHeader{{Key: "h", Value: []byte("v")}},
			}, func(_ *kgo.Record, err error) {
				if err != nil {
					t.Error(err)
				}
			})
	}

	must(t, cl.Flush(c.ctx))
	var theirs []string
	for len(theirs) < len(want) {
		fetches := cl.PollFetches(c.ctx)
		must(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			theirs = append(theirs, string(r.Value))
			if len(r.Key) != 1 || len(r.Headers) != 1 || r.Headers[0].Key != "h" {
				t.Errorf("consumed record %q has key %q and headers %v, want a 1-byte key and one header h",
					r.Value, r.Key, r.Headers)
			}
		})
	}

	ours := c.readTopic(topic, 3)
	slices.Sort(theirs)
	slices.Sort(ours)
	if !slices.Equal(theirs, want) || !slices.Equal(ours, want) {
		t.Errorf("the Kafka client read %d records and the Go client %d, want exactly the %d produced values",
			len(theirs), len(ours), len(want))
	}
}

// readTopic reads a whole topic with multiraftd's own Go client.
func (c *cluster) readTopic(topic string, partitions int) (values []string) {
	c.t.Helper()
	for p := range partitions {
		r, err := c.goClient.NewReader(c.ctx, topic, client.ReadConfig{Partition: uint32(p)})
		must(c.t, err)
		for rec, err := range r.All(c.ctx) {
			must(c.t, err)
			values = append(values, string(rec.Value))
		}
		must(c.t, r.Close())
	}
	return values
}

func TestFetchWaitsForNextRecord(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		c.createTopic("t", 1)
		cl := c.kafkaClient(kgo.ConsumeTopics("t"), kgo.FetchMaxWait(20*time.Second))
		got := make(chan string, 1)
		go func() {
			cl.PollFetches(c.ctx).EachRecord(func(r *kgo.Record) { got <- string(r.Value) })
		}()

		select {
		case v := <-got:
			t.Fatalf("Fetch of an empty topic returned %q, want it to wait", v)
		case <-time.After(300 * time.Millisecond):
		}

		_, err := c.goClient.AppendOnce(c.ctx, "t", 0, client.Record{Value: []byte("late")})
		must(t, err)
		if v := <-got; v != "late" {
			t.Errorf("the waiting Fetch returned %q, want \"late\"", v)
		}
	})
}

func TestMetadataAdvertisesMatchingListener(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		addrs := [][]string{
			{testkit.ReserveAddr(t), testkit.ReserveAddr(t)},
			{testkit.ReserveAddr(t), testkit.ReserveAddr(t)},
		}
		c := startCluster(t, 2, func(cfg *node.Config) {
			cfg.KafkaAddrs = addrs[cfg.ID-1]
			cfg.AdvertiseKafka = []string{fmt.Sprintf("host:%d", 9091+cfg.ID), fmt.Sprintf("container-%d:9092", cfg.ID)}
		})

		for addrIndex, want := range []string{"host:9092 host:9093", "container-1:9092 container-2:9092"} {
			var advertised []string
			testkit.Eventually(t, "node 1 lists both brokers", func() bool {
				resp := kmsg.NewPtrMetadataResponse()
				must(t, resp.ReadFrom(c.dial(addrs[0][addrIndex]).roundTrip(1, kmsg.NewPtrMetadataRequest())[4:]))
				advertised = nil
				for _, b := range resp.Brokers {
					advertised = append(advertised, fmt.Sprintf("%s:%d", b.Host, b.Port))
				}
				return len(advertised) >= 2
			})

			if got := strings.Join(advertised, " "); got != want {
				t.Errorf("listener %d advertises %s, want %s", addrIndex, got, want)
			}
		}
	})
}

func TestProduceReturnsErrorCodes(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1, func(cfg *node.Config) { cfg.RecordBytesMax = 1000 })
		c.createTopic("t", 1)
		cl := c.kafkaClient(kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.UnknownTopicRetries(1))
		for _, x := range []struct {
			topic string
			bytes int
			want  error
		}{
			{"t", 1000, nil},
			{"t", 1001, kerr.MessageTooLarge},
			{"other", 1, kerr.UnknownTopicOrPartition},
		} {
			err := cl.ProduceSync(c.ctx, &kgo.Record{Topic: x.topic, Value: make([]byte, x.bytes)}).FirstErr()
			if !errors.Is(err, x.want) {
				t.Errorf("Produce(%d bytes to topic %s) = %v, want %v", x.bytes, x.topic, err, x.want)
			}
		}
	})
}

func TestResponsesFollowRequestOrder(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		c.createTopic("t", 1)
		w := c.dial(c.Nodes[1].KafkaAddrs()[0])
		f := kmsg.NewRequestFormatter()
		var all []byte
		for id := range int32(100) {
			all = f.AppendRequest(all,
				[]kmsg.Request{kmsg.NewPtrMetadataRequest(), kmsg.NewPtrApiVersionsRequest()}[id%2], id)
		}

		w.send(all)
		for id := range int32(100) {
			if got := w.readResponse()[:4]; got[3] != byte(id) {
				t.Fatalf("pipelined response has correlation ID bytes %v, want ID %d", got, id)
			}
		}
	})
}

func TestAPIVersionsRejectsUnknownVersion(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		w := c.dial(c.Nodes[1].KafkaAddrs()[0])
		req := kmsg.NewPtrApiVersionsRequest()
		b := kmsg.NewRequestFormatter().AppendRequest(nil, req, 7)
		b[7] = 99 // low byte of the request version
		w.send(b)

		resp := kmsg.NewPtrApiVersionsResponse() // the response uses version 0
		must(t, resp.ReadFrom(w.readResponse()[4:]))
		if resp.ErrorCode != kerr.UnsupportedVersion.Code || len(resp.ApiKeys) != 1 ||
			resp.ApiKeys[0].ApiKey != req.Key() {
			t.Errorf("ApiVersions v99 = %+v, want UNSUPPORTED_VERSION and only the ApiVersions key", resp)
		}

		for _, k := range roundTripAtVersion[*kmsg.ApiVersionsResponse](w, resp.ApiKeys[0].MaxVersion, req).ApiKeys {
			most := kmsg.RequestForKey(k.ApiKey).MaxVersion()
			if k.MinVersion < 0 || k.MaxVersion < k.MinVersion || k.MaxVersion > most {
				t.Errorf("ApiVersions lists %s v%d to v%d, want a range within 0 to %d",
					kmsg.NameForKey(k.ApiKey), k.MinVersion, k.MaxVersion, most)
			}
		}
	})
}

func TestProduceAcksZeroErrorClosesConnection(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1)
		w := c.dial(c.Nodes[1].KafkaAddrs()[0])
		partition := kmsg.NewProduceRequestTopicPartition()
		topic := kmsg.NewProduceRequestTopic()
		topic.Topic = "no-such"
		topic.Partitions = []kmsg.ProduceRequestTopicPartition{partition}

		req := kmsg.NewPtrProduceRequest()
		req.Version = 7
		req.Acks = 0
		req.TimeoutMillis = 10_000
		req.Topics = []kmsg.ProduceRequestTopic{topic}
		w.send(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1))
		if !w.isClosedByNode() {
			t.Error("the connection stayed open after a failed Produce with acks=0, want it closed")
		}
	})
}
