package apply

import (
	"fmt"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestApplyQueueLifecycle(t *testing.T) {
	const topics = "topics: [{name: a, partitions: 1}, {name: b, partitions: 1}]\n"
	clusterTest(t, func(t *testing.T) {
		f := startFixture(t, 1)
		f.flags = []string{"--wait", "1m"}
		checkQueue := func(topicCount int, want map[string]string) {
			t.Helper()
			resp, err := f.client.Queues().Describe(t.Context(), "q")
			testkit.Must(t, err)
			for name, value := range want {
				if q := resp.GetQueue(); q.GetSettings()[name] != value || len(q.GetTopics()) != topicCount {
					t.Errorf("the queue is %v, want %d topics and %s=%s", q, topicCount, name, value)
				}
			}
		}

		const first = topics + "queues: [{name: q, topics: [a], attempts: 3, backoff: 2s, deadLetterTopic: dead}]"
		f.mustApply(first, "topic a: create", "topic b: create", "queue q: create with topics a")
		f.mustApply(first)
		checkQueue(1, map[string]string{
			"share.delivery.count.limit": "3", "share.retry.backoff.ms": "2000", "share.auto.offset.reset": "earliest",
			"errors.deadletterqueue.topic.name": "dead",
		})

		f.mustApply(topics+"queues: [{name: q, topics: [b], deadLetterTopic: dead}]", "add topic b",
			"set share.retry.backoff.ms", "reset share.delivery.count.limit", "--remove-topic a")
		f.mustApply(topics, "is not deleted")
		checkQueue(2, map[string]string{"share.delivery.count.limit": "", "share.retry.backoff.ms": "1000"})

		r := f.checkWritesNothing(topics+"queues: [{name: r, topics: [c]}]", "--dry-run")
		if r.err == nil || !strings.Contains(r.stderr, "topic c does not exist") {
			t.Errorf("apply(queue of an unknown topic) = %+v, want a refusal", r)
		}
	})
}

func TestCheckNamesInvalidQueuesAndSchemas(t *testing.T) {
	file, err := Load("-", strings.NewReader(`schemas:
- {subject: valid, type: AVRO, schema: '"int"', compatibility: full}
- {subject: s1}
- {subject: s2, file: missing.avsc}
- {subject: s3, schema: '"int"'}
- {subject: s4, type: avro, schema: '"integer"'}
- {subject: s5, type: avro, schema: '"int"', compatibility: strict}
- {subject: s6, type: avro, schema: '"int"', references: [a]}
queues:
- {name: valid, topics: [a], from: END, config: {share.session.timeout.ms: 1m}}
- {name: q1}
- {name: q2, topics: [a], attempts: 0}
- {name: q3, topics: [a], backoff: soon}
- {name: q4, topics: [a], config: {attempts: 1}}
- {name: q5, topics: [a], deadLetterTopic: a}
- {name: q6, topics: [a], lock: 1m, config: {share.record.lock.duration.ms: 1m}}
`))
	testkit.Must(t, err)
	checkLines(t, "Check()", strings.Split(fmt.Sprint(file.Check()), "\n"), []string{
		"schema s1: line 3: exactly one", "working directory", "set type to", "integer", "STRICT", "invalid reference",
		"queue q1: line 11: topics is missing", "from 1 to 1000", "invalid backoff", "unknown queue setting",
		"cannot hold the dead letters", "cannot be used together",
	})
}
