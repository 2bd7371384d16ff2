package mirror

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// sealMessage sets the length and the checksum of a message in format 0 or 1.
func sealMessage(m []byte) []byte {
	body := m[batchPrefixBytes:]
	binary.BigEndian.PutUint32(m[batchPrefixBytes-4:], uint32(len(body)))
	binary.BigEndian.PutUint32(body, crc32.ChecksumIEEE(body[crc32.Size:]))
	return m
}

// oldSegment returns a log in format 1 with two plain messages, and a wrapper that compaction has
// left with the offsets 4 and 6.
func oldSegment(t *testing.T) []byte {
	now := time.Now().UnixMilli()
	message := func(offset int64, attributes int8, key, value []byte) []byte {
		m := kmsg.MessageV1{Offset: offset, Magic: 1, Attributes: attributes, Timestamp: now + offset, Key: key}
		m.Value = value
		return sealMessage(m.AppendTo(nil))
	}

	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err := w.Write(slices.Concat(message(1, 0, []byte("a"), nil), message(3, 0, []byte{}, []byte("b"))))
	testkit.Must(t, errors.Join(err, w.Close()))

	const gzipAttribute = 1
	return slices.Concat(message(0, 0, nil, []byte("first")), message(2, 0, []byte("k"), []byte{}),
		message(6, gzipAttribute, nil, compressed.Bytes()))
}

// TestOldFormatsAreCopied writes the broker's files, because Kafka 4 serves the old formats but
// does not accept them. The promotion compares the converted records with the source.
func TestOldFormatsAreCopied(t *testing.T) {
	t.Parallel()
	f := newFixture(t, startBroker(t))
	for _, topic := range []string{"format-0", "format-1"} {
		f.source.CreateTopic(t, topic, 1, harness.Settings{"retention.ms": "-1"})
		f.source.endOffsets(t, topic)
	}

	f.broker.jvm.Kill(t)
	oldest := kmsg.MessageV0{Value: []byte("oldest")}
	writeFile(t, f.broker.firstSegment("format-0"), string(sealMessage(oldest.AppendTo(nil))))
	writeFile(t, f.broker.firstSegment("format-1"), string(oldSegment(t)))
	f.broker.start(t)
	f.source.waitForEnds(t, "format-1", []int64{7})
	f.source.produce(t, "format-1", keyed("format 2")...)

	f.mrctl(t, "mirror", "check", "--source", sourceFile)
	f.startCopier(t)
	f.waitForCopy(t, "format-0")
	f.waitForCopy(t, "format-1")
	f.promote(t, "--all", "--quiet", "1s")
	f.checkIdentical(t, "format-1")

	var got []string
	for _, r := range f.target.read(t, "format-0") {
		got = append(got, fmt.Sprintf("%d %d %s", r.Offset, r.Timestamp.UnixMilli(), r.Value))
	}
	checkEqual(t, "records of format-0", got, []string{"0 -1 oldest"})
}

// TestCheckNamesStreamsGroup joins a group as Kafka Streams does with group.protocol=streams.
func TestCheckNamesStreamsGroup(t *testing.T) {
	t.Parallel()
	f := newFixture(t, startBroker(t))
	f.source.CreateTopic(t, "orders", 1, nil)

	join := kmsg.NewPtrStreamsGroupHeartbeatRequest()
	join.Group = "totals"
	join.MemberID = "member"
	join.ProcessID = new("process")
	join.RebalanceTimeoutMillis = 60_000
	join.ActiveTasks, join.StandbyTasks, join.WarmupTasks = []kmsg.TaskIDs{}, []kmsg.TaskIDs{}, []kmsg.TaskIDs{}
	join.Topology = &kmsg.StreamsGroupHeartbeatRequestTopology{
		Subtopologies: []kmsg.StreamsGroupHeartbeatRequestTopologySubtopology{
			{SubtopologyID: "0", SourceTopics: []string{"orders"}},
		},
	}

	f.source.commit(t, "billing", "orders", 0, 0) // creates the coordinator's topic

	// The fixture's client has only the requests of Kafka 3.9, and franz-go cannot route this one.
	member := f.source.newProducer(t, "orders").SeedBrokers()[0]
	resp, err := join.RequestWith(testkit.Context(t), member)
	testkit.Must(t, err)
	testkit.Must(t, kerr.ErrorForCode(resp.ErrorCode))

	// The test does not depend on whether the finding is a note or a problem.
	output, err := f.tryMrctl(t, "mirror", "check", "--source", sourceFile)
	if !strings.Contains(output, "group totals") || !strings.Contains(output, "group.protocol=classic") ||
		strings.Contains(output, "group billing") {
		t.Errorf("mrctl mirror check = %v, want a finding for only the group totals:\n%s", err, output)
	}
}
