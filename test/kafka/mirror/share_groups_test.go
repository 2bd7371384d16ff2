package mirror

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// TestShareGroupSurvivesFailover promotes by force, without the source. The share group has finished
// three jobs in partition 0, and none in partition 1.
func TestShareGroupSurvivesFailover(t *testing.T) {
	t.Parallel()
	f := newFixture(t, startBroker(t))
	f.source.CreateTopic(t, "jobs", 2, nil)
	f.source.startWorkersAtEarliest(t)
	f.source.produce(t, "jobs", keyed("a", "b")...)
	f.source.finishJobs(t, "a", "b")

	// Kafka reports the start offset from before the last acknowledgement, so this job is repeated.
	f.source.produce(t, "jobs", keyed("repeated")...)
	f.source.finishJobs(t, "repeated")
	f.source.produce(t, "jobs", kgo.StringRecord("c"), &kgo.Record{Partition: 1, Value: []byte("d")})

	kill := f.startCopier(t)
	f.waitForCopy(t, "jobs")
	copied := regexp.MustCompile(`(?s)earliest.*jobs +0 +2 .*jobs +1 +1 `)
	waitUntil(t, "the queue has the settings and the start offsets", func() error {
		if output, err := f.tryMrctl(t, "queue", "describe", "workers"); !copied.MatchString(output) {
			return fmt.Errorf("mrctl queue describe = %v:\n%s", err, output)
		}
		return nil
	})

	t.Log(f.mrctl(t, "mirror", "promote", "--source", sourceFile, "--all", "--quiet", "1s", "--dry-run"))
	kill()
	f.mrctl(t, "mirror", "promote", "--force", "--all")
	f.target.finishJobs(t, "c", "d", "repeated")
}

func (c *kafkaClient) startWorkersAtEarliest(t *testing.T) {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig,
		ResourceName: "workers",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")},
		},
	}}

	resp, err := req.RequestWith(testkit.Context(t), c)
	testkit.Must(t, err)
	testkit.Must(t, kerr.ErrorForCode(resp.Resources[0].ErrorCode))
}

// finishJobs joins the share group "workers", accepts the jobs with the given values, and leaves.
func (c *kafkaClient) finishJobs(t *testing.T, want ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()

	worker, err := kgo.NewClient(kgo.SeedBrokers(c.Addrs...), kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"))
	testkit.Must(t, err)
	defer worker.Close()

	var got []string
	for len(got) < len(want) {
		fetches := worker.PollFetches(ctx)
		testkit.Must(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })

		worker.MarkAcks(kgo.AckAccept)
		testkit.Must(t, worker.FlushAcks(ctx))
	}

	slices.Sort(got)
	checkEqual(t, "delivered jobs", got, want)
}
