package cost

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var smallBatch = newBatch(workload{recordsPerBatch: 2, valueBytes: 10}, 7)

// storedAt returns the batch as a node stores it at the given offset.
func storedAt(b batch, offset int64) []byte {
	b = b.clone()
	b.setSequence(offset)
	binary.BigEndian.PutUint64(b.data, uint64(offset))
	return b.data
}

// checkError checks that err contains want, or is nil if want is empty.
func checkError(t *testing.T, operation string, err error, want string) {
	t.Helper()
	if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
		t.Errorf("%s = %v, want the error %q", operation, err, want)
	}
}

func TestProduceChecksEveryPartition(t *testing.T) {
	type results = []kmsg.ProduceResponseTopicPartition
	first := kmsg.ProduceResponseTopicPartition{Partition: 0, BaseOffset: 10}
	second := kmsg.ProduceResponseTopicPartition{Partition: 1, BaseOffset: 20}

	for _, test := range []struct {
		results results
		want    string
	}{
		{results{second, first}, ""},
		{results{first, {Partition: 1, ErrorCode: kerr.RequestTimedOut.Code}}, "t/1: REQUEST_TIMED_OUT"},
		{results{first, {Partition: 1, BaseOffset: 21}}, "got offset 21, want 20"},
		{results{first}, "no result for t/1"},
		{results{first, first}, "unexpected result for t/0"},
	} {
		resp := &kmsg.ProduceResponse{Topics: []kmsg.ProduceResponseTopic{{Topic: "t", Partitions: test.results}}}
		sent := []sentBatch{{&partition{topic: "t"}, 10}, {&partition{topic: "t", index: 1}, 20}}
		checkError(t, "checkProduced", checkProduced(resp, sent), test.want)
	}
}

// discardingConn accepts all writes.
type discardingConn struct{ net.Conn }

func (discardingConn) Write(b []byte) (int, error) { return len(b), nil }
func (discardingConn) SetDeadline(time.Time) error { return nil }

func replayingConn(responses io.Reader) *kafkaConn {
	return &kafkaConn{conn: discardingConn{}, reader: bufio.NewReader(responses), formatter: kmsg.NewRequestFormatter()}
}

// fetchResponses encodes one Fetch response for each of the partition results.
func fetchResponses(results ...kmsg.FetchResponseTopicPartition) io.Reader {
	var out []byte
	for i := range results {
		topics := []kmsg.FetchResponseTopic{{Partitions: results[i : i+1]}}
		resp := kmsg.FetchResponse{Version: fetchVersion, Topics: topics}
		body := resp.AppendTo(binary.BigEndian.AppendUint32(nil, uint32(i+1)))
		out = append(binary.BigEndian.AppendUint32(out, uint32(len(body))), body...)
	}
	return bytes.NewReader(out)
}

func TestVerifyDetectsWrongData(t *testing.T) {
	first, second, third := storedAt(smallBatch, 0), storedAt(smallBatch, 2), storedAt(smallBatch, 4)
	corrupt := slices.Clone(second)
	corrupt[len(corrupt)-2]++

	for _, test := range []struct {
		second kmsg.FetchResponseTopicPartition
		want   string
	}{
		{kmsg.FetchResponseTopicPartition{RecordBatches: second}, ""},
		{kmsg.FetchResponseTopicPartition{}, "has 2 records, but 4"},
		{kmsg.FetchResponseTopicPartition{RecordBatches: slices.Concat(second, third)}, "has 6 records, but 4"},
		{kmsg.FetchResponseTopicPartition{RecordBatches: first}, "has offset 0"},
		{kmsg.FetchResponseTopicPartition{RecordBatches: third}, "has offset 4"},
		{kmsg.FetchResponseTopicPartition{RecordBatches: corrupt}, "wrong CRC"},
		{kmsg.FetchResponseTopicPartition{RecordBatches: storedAt(batch{data: corrupt}, 2)}, "other records"},
		{kmsg.FetchResponseTopicPartition{ErrorCode: kerr.OffsetOutOfRange.Code}, "OFFSET_OUT_OF_RANGE"},
	} {
		endsTruncated := kmsg.FetchResponseTopicPartition{RecordBatches: slices.Concat(first, second[:30])}
		responses := fetchResponses(endsTruncated, test.second, kmsg.FetchResponseTopicPartition{})

		c := consumer{conn: replayingConn(responses), partition: &partition{endOffset: 4}, batch: smallBatch}
		checkError(t, "verify", c.verify(), test.want)
	}
}

func TestConsumerStopsWaitingForLostRecord(t *testing.T) {
	responses := fetchResponses(make([]kmsg.FetchResponseTopicPartition, emptyFetchesMax)...)
	c := consumer{conn: replayingConn(responses), partition: &partition{endOffset: 2}, batch: smallBatch}
	checkError(t, "catchUp", c.catchUp(), "did not arrive")
}

func FuzzCheckFetched(f *testing.F) {
	f.Add(slices.Concat(storedAt(smallBatch, 0), storedAt(smallBatch, 2)))
	f.Fuzz(func(t *testing.T, data []byte) {
		next, err := smallBatch.checkFetched(data, 0)
		if want := int64(len(data)/len(smallBatch.data)) * smallBatch.records; err == nil && next != want {
			t.Errorf("checkFetched(%d bytes) = %d, want %d", len(data), next, want)
		}
	})
}
