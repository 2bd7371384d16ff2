package kafka_test

import (
	"reflect"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// Each request times out while its change waits for the disk, and takes effect afterwards. The three
// handlers choose their error codes separately.
func TestAdminUnknownOutcomeTimesOut(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for name, prepare := range map[string]func(*fetchTestTopic) (kmsg.Request, func() bool){ // order does not matter
		"DeleteTopics":    prepareTopicDeletion,
		"DeleteRecords":   prepareRecordDeletion,
		"WriteTxnMarkers": prepareTransactionAbort,
	} {
		t.Run(name, func(t *testing.T) {
			testkit.WithFakeClock(t, func(t *testing.T) {
				kv := &pausableStore{KV: store.NewMem()}
				c := startCluster(t, 1, withStableLeaders, func(cfg *node.Config) { cfg.KV = kv })
				c.awaitCoordinators()
				f := c.createFetchTestTopic(t, "t", 1)
				req, hasTakenEffect := prepare(f)

				// ListOffsets waits for earlier writes, so the pause blocks only the change.
				f.listOffsetAt(0, -1)
				resume := sync.OnceFunc(kv.pause())
				defer resume()

				got := responseErrors(reflect.ValueOf(sendRawRequestToNode[kmsg.Response](c, 1, req)).Elem())
				if len(got) != 1 || got[0] != kerr.RequestTimedOut {
					t.Fatalf("%s with a blocked disk = %v, want REQUEST_TIMED_OUT", name, got)
				}

				resume()
				testkit.Eventually(t, "the request has taken effect", hasTakenEffect)
			})
		})
	}
}

func prepareTopicDeletion(f *fetchTestTopic) (req kmsg.Request, hasTakenEffect func() bool) {
	req = &kmsg.DeleteTopicsRequest{Version: 5, TimeoutMillis: 1000, TopicNames: []string{f.name}}
	return req, func() bool { return f.topicSummary(f.name) == nil }
}

func prepareRecordDeletion(f *fetchTestTopic) (req kmsg.Request, hasTakenEffect func() bool) {
	f.appendBatch(0, 1)

	req = &kmsg.DeleteRecordsRequest{Version: 2, TimeoutMillis: 1000, Topics: []kmsg.DeleteRecordsRequestTopic{{
		Topic:      f.name,
		Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: 1}},
	}}}
	const earliest = -2
	return req, func() bool { return f.listOffsetAt(0, earliest) == 1 }
}

func prepareTransactionAbort(f *fetchTestTopic) (req kmsg.Request, hasTakenEffect func() bool) {
	p := f.startTxnProducer(1, true)
	p.write(0, "a")

	req = abortMarkerRequest(f.name, p.producerID, p.epoch, 0)
	req.SetVersion(1)
	const readCommitted, latest = 1, -1
	return req, func() bool { return f.listOffsetAt(readCommitted, latest) == 2 }
}
