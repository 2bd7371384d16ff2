package main

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const testPrefix = "kd0000abcd-"

// testCluster holds the values that may differ between two clusters that behave the same, such as
// IDs and ports.
type testCluster struct {
	topicID    [16]byte
	epoch      int32
	port       int32
	producerID int64
	codec      kgo.CompressionCodecType
}

var (
	testKafka      = testCluster{topicID: [16]byte{1}, epoch: 1, port: 9092, producerID: 1000, codec: kgo.CodecGzip}
	testMultiraftd = testCluster{topicID: [16]byte{2}, epoch: 4, port: 7000, producerID: 3, codec: kgo.CodecGzip}
)

func (c testCluster) exchange(req kmsg.Request, resp kmsg.Response) *exchange {
	partitions := slices.Repeat([]partitionLeaderState{{
		Leader:         1,
		Epoch:          c.epoch,
		PreviousEpoch:  -1,
		LeaderPlaced:   true,
		ReplicasPlaced: true,
	}}, 2)

	resp.SetVersion(req.GetVersion())
	return &exchange{
		Key:        kmsg.Key(req.Key()),
		Version:    req.GetVersion(),
		Broker:     1,
		Role:       "leader",
		Request:    req.AppendTo(nil),
		Response:   resp.AppendTo(nil),
		Outcome:    outcomeResponse,
		Partitions: map[string][]partitionLeaderState{testPrefix + "a": partitions, topicIDText(c.topicID): partitions},
	}
}

func (c testCluster) transcript(exchanges ...*exchange) *transcript {
	return &transcript{Script: "scenario/test", Prefix: testPrefix, Exchanges: exchanges,
		Aliases: map[string]string{topicIDText(c.topicID): "a#1"}, BrokerByPort: map[int32]int32{c.port: 1}}
}

// metadata returns a transcript with one valid Metadata response, as modified by the change
// function.
func (c testCluster) metadata(change func(*kmsg.MetadataResponse)) *transcript {
	resp := &kmsg.MetadataResponse{
		ControllerID: 1,
		Brokers:      []kmsg.MetadataResponseBroker{{NodeID: 1, Host: "127.0.0.1", Port: c.port}},
		Topics:       []kmsg.MetadataResponseTopic{{Topic: new(testPrefix + "a"), TopicID: c.topicID}},
	}

	for number := range int32(2) {
		resp.Topics[0].Partitions = append(resp.Topics[0].Partitions,
			kmsg.MetadataResponseTopicPartition{
				Partition:   number,
				Leader:      1,
				LeaderEpoch: c.epoch,
				Replicas:    []int32{1, 2, 3},
				ISR:         []int32{1, 2, 3},
			})
	}

	change(resp)
	return c.transcript(c.exchange(metadataRequest(12, testPrefix+"a"), resp))
}

// fetch returns a transcript with one Fetch response. The encode function turns a fixed test batch
// into the record bytes of that response.
func (c testCluster) fetch(encode func(*batch) []byte) *transcript {
	b := newBatch(1, 2).withProducer(c.producerID, 0, 0).withCodec(c.codec)
	b.PartitionLeaderEpoch = c.epoch
	resp := &kmsg.FetchResponse{
		Topics: []kmsg.FetchResponseTopic{{
			TopicID:    c.topicID,
			Partitions: []kmsg.FetchResponseTopicPartition{kmsg.NewFetchResponseTopicPartition()},
		}},
	}

	resp.Topics[0].Partitions[0].RecordBatches = encode(b)
	return c.transcript(c.exchange(fetchRequest(13, &topic{id: c.topicID}, 0, 0), resp))
}

// produce returns a Produce request and its response, in which partition i has errorCodes[i].
func (c testCluster) produce(errorCodes ...int16) *exchange {
	req := produceRequest(9, &topic{name: testPrefix + "a"}, 0, nil)
	resp := &kmsg.ProduceResponse{Topics: []kmsg.ProduceResponseTopic{{Topic: testPrefix + "a"}}}
	req.Topics[0].Partitions = nil
	for i, code := range errorCodes {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{
			Partition: int32(i),
			Records:   newBatch(int64(i)).encode(),
		})

		p := kmsg.NewProduceResponseTopicPartition()
		p.Partition = int32(i)
		p.ErrorCode = code
		p.BaseOffset = -int64(code)
		p.ErrorMessage = new(fmt.Sprint("the wording of port ", c.port))
		resp.Topics[0].Partitions = append(resp.Topics[0].Partitions, p)
	}
	return c.exchange(req, resp)
}

func mustCompare(t *testing.T, kafka, multiraftd *transcript, accepted acceptedDifferences) *comparison {
	t.Helper()
	c, err := compareTranscripts(kafka, multiraftd, accepted)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// checkDifferences checks the differences between Kafka and multiraftd that c has not accepted. The
// want string lists them as "FIELD: KAFKA_VALUE, MULTIRAFTD_VALUE", separated by "; ".
func checkDifferences(t *testing.T, c *comparison, want string) {
	t.Helper()
	got := slices.Clone(c.problems)
	for _, d := range c.unacceptedDifferences() {
		got = append(got, fmt.Sprintf("%s: %s, %s", d.field, d.kafka, d.multiraftd))
	}
	if text := strings.Join(got, "; "); text != want {
		t.Errorf("differences:\n got %q\nwant %q", text, want)
	}
}

func TestCompareMetadata(t *testing.T) {
	t.Parallel()
	type response = kmsg.MetadataResponse
	for _, c := range []struct {
		name   string
		change func(*response)
		want   string
	}{
		{"IDs, ports and epochs", func(*response) {}, ""},
		{"another controller", func(r *response) { r.ControllerID = 2 }, ""},
		{"order of partitions", func(r *response) { slices.Reverse(r.Topics[0].Partitions) }, ""},
		{"order of the ISR", func(r *response) { slices.Reverse(r.Topics[0].Partitions[0].ISR) }, ""},
		{"topic of another script",
			func(r *response) { r.Topics = append(r.Topics, kmsg.MetadataResponseTopic{Topic: new("kd00001234-a")}) },
			""},
		{"no controller", func(r *response) { r.ControllerID = -1 }, "ControllerID: a live broker, -1"},
		{"wrong port", func(r *response) { r.Brokers[0].Port = 1 }, "Brokers[1].Port: port of broker 1, 1"},
		{"empty instead of null", func(r *response) { r.Brokers[0].Rack = new("") }, `Brokers[1].Rack: null, ""`},
		{"wrong topic ID", func(r *response) { r.Topics[0].TopicID = [16]byte{} }, "Topics[a].TopicID: a#1, 0"},
		{"wrong leader",
			func(r *response) { r.Topics[0].Partitions[1].Leader = 2 }, "Topics[a].Partitions[1].Leader: 1, 2"},
		{"wrong epoch", func(r *response) { r.Topics[0].Partitions[0].LeaderEpoch-- },
			"Topics[a].Partitions[0].LeaderEpoch: current, current-1"},
		{"order of replicas", func(r *response) { slices.Reverse(r.Topics[0].Partitions[0].Replicas) },
			"Topics[a].Partitions[0].Replicas: [1 2 3], [3 2 1]"},
		{"missing partition", func(r *response) { r.Topics[0].Partitions = r.Topics[0].Partitions[:1] },
			"Topics[a].Partitions[1]: present, absent"},
		{"duplicate topic",
			func(r *response) { r.Topics = append(r.Topics, r.Topics[0]) }, "Topics[a]: absent, present"},
		{"error hides other fields", func(r *response) {
			r.Topics[0].ErrorCode = 3
			r.Topics[0].Partitions = nil
		}, "Topics[a].ErrorCode: NONE, UNKNOWN_TOPIC_OR_PARTITION"},
	} {
		t.Run(c.name, func(t *testing.T) {
			checkDifferences(t,
				mustCompare(t, testKafka.metadata(func(*response) {}), testMultiraftd.metadata(c.change), nil), c.want)
		})
	}
}

func TestCompareRecords(t *testing.T) {
	t.Parallel()
	const batches = "Topics[a#1].Partitions[0].RecordBatches"
	for _, c := range []struct {
		name   string
		encode func(*batch) []byte
		want   string
	}{
		{"producer ID and epoch", (*batch).encode, ""},
		{"incomplete last batch", func(b *batch) []byte { return append(b.encode(), b.encode()[:30]...) }, ""},
		{"extra batch",
			func(b *batch) []byte { return append(b.encode(), b.encode()...) }, batches + "[1]: absent, present"},
		{"null records", func(*batch) []byte { return nil }, batches + ": present, null"},
		{"codec", encodeWithChange(func(b *batch) { b.withCodec(kgo.CodecZstd) }), batches + "[0].Attributes: 1, 4"},
		{"null key",
			encodeWithChange(func(b *batch) { b.records[1].Key = nil }), batches + `[0].Records[1].Key: "key", null`},
		{"no producer ID",
			encodeWithChange(func(b *batch) { b.ProducerID = -1 }), batches + "[0].ProducerID: producer#1, -1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			checkDifferences(t, mustCompare(t, testKafka.fetch((*batch).encode), testMultiraftd.fetch(c.encode), nil),
				c.want)
		})
	}
}

// collectLeafFields adds the settable number, string and boolean fields of the message v to leaves.
// To reach nested fields, it gives every list of structs one item, and every pointer a value.
func collectLeafFields(v reflect.Value, name string, leaves map[string]reflect.Value) {
	switch {
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		collectLeafFields(v.Elem(), name, leaves)
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		collectLeafFields(v.Index(0), name, leaves)
	case v.Kind() == reflect.Struct:
		for field, value := range v.Fields() {
			if !slices.Contains([]string{"Version", "UnknownTags", "ErrorMessage", "Documentation"}, field.Name) {
				collectLeafFields(value, name+"."+field.Name, leaves)
			}
		}
	case v.CanInt() || v.Kind() == reflect.String || v.Kind() == reflect.Bool:
		leaves[name] = v
	}
}

// The comparison must detect a change to any field of any response. This guards against
// normalization that hides a whole field. Only error messages, documentation and the partition
// numbers assigned to a consumer are exempt.
func TestCompareFindsChangeInEveryField(t *testing.T) {
	t.Parallel()
	for key := range randomSenderByRequestType { // The order of the checks does not matter.
		req := key.Request()
		resp := key.Response()
		leaves := map[string]reflect.Value{}
		req.SetVersion(req.MaxVersion())
		collectLeafFields(reflect.ValueOf(resp).Elem(), key.Name(), leaves)

		original := testKafka.exchange(req, resp)
		original.DownBroker = 3
		for name, leaf := range leaves {
			switch {
			case strings.Contains(name, "Assignment.") && strings.HasSuffix(name, ".Partitions"):
				continue
			case leaf.CanInt():
				leaf.SetInt(-7)
			case leaf.Kind() == reflect.String:
				leaf.SetString("changed")
			default:
				leaf.SetBool(true)
			}

			changed := testKafka.exchange(req, resp)
			changed.DownBroker = 3
			leaf.SetZero()

			// The comparison must report every change that alters the encoded response. A field
			// that is absent from the latest response version is not encoded, so it is exempt.
			if !slices.Equal(original.Response, changed.Response) &&
				len(mustCompare(t, testKafka.transcript(original), testKafka.transcript(changed), nil).
					unacceptedDifferences()) == 0 {
				t.Errorf("compareTranscripts found no difference after field %s changed", name)
			}
		}
	}
}

func TestCompareDetectsMissingResponse(t *testing.T) {
	t.Parallel()
	closed := testMultiraftd.produce(0)
	closed.Response = nil
	closed.Outcome = outcomeClosed
	checkDifferences(t,
		mustCompare(t, testKafka.transcript(testKafka.produce(0)), testMultiraftd.transcript(closed), nil),
		"(outcome): response, connection closed")
}

func TestCompareStopsAfterDivergence(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name         string
		kafkaError   int16
		independent  bool
		wantCompared int
	}{
		{"only one cluster accepts", 0, false, 1},
		{"both reject", kerr.InvalidRecord.Code, false, 2},
		{"independent requests", 0, true, 2},
	} {
		kafka := testKafka.transcript(testKafka.produce(c.kafkaError), testKafka.produce(0))
		kafka.Independent = c.independent
		got := mustCompare(t, kafka,
			testMultiraftd.transcript(testMultiraftd.produce(kerr.CorruptMessage.Code), testMultiraftd.produce(0)), nil)
		if len(got.steps) != c.wantCompared || len(got.unacceptedDifferences()) != 1 {
			t.Errorf("%s: %d requests compared with %d differences, want %d with 1",
				c.name, len(got.steps), len(got.unacceptedDifferences()), c.wantCompared)
		}
	}
}

func TestCompareFailsIfRequestsDiffer(t *testing.T) {
	t.Parallel()
	aborted := testMultiraftd.transcript(testMultiraftd.produce(0))
	aborted.Failure = "timeout"
	for want, multiraftd := range map[string]*transcript{ // The order of the checks does not matter.
		"request 1 differs":              testMultiraftd.transcript(testMultiraftd.produce(0, 0)),
		"sent 1 requests to kafka and 0": testMultiraftd.transcript(),
		"failed on multiraftd":           aborted,
	} {
		c := mustCompare(t, testKafka.transcript(testKafka.produce(0)), multiraftd, nil)
		if len(c.problems) != 1 || !strings.Contains(c.problems[0], want) {
			t.Errorf("compareTranscripts reported the problems %q, want one containing %q", c.problems, want)
		}
	}
}

func TestCompareIgnoresConcurrentOrder(t *testing.T) {
	t.Parallel()
	race := func(c testCluster, errorCodes ...int16) *transcript {
		result := c.transcript()
		for _, code := range errorCodes {
			e := c.produce(code)
			e.Race, result.Exchanges = 1, append(result.Exchanges, e)
		}
		return result
	}

	lost := kerr.InvalidRecord.Code
	checkDifferences(t, mustCompare(t, race(testKafka, 0, lost), race(testMultiraftd, lost, 0), nil), "")
	checkDifferences(t, mustCompare(t, race(testKafka, 0, lost), race(testMultiraftd, 0, 0), nil),
		"Topics[a].Partitions[0].ErrorCode: INVALID_RECORD, NONE")
}
