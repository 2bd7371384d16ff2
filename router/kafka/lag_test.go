package kafka_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// wantLagCauses maps each consumer group to the expected cause of its lag. The consumer group's
// name selects the fault that its consumer simulates.
var wantLagCauses = map[string]multiraftv1.LagCause{
	"nobody": multiraftv1.LagCause_LAG_CAUSE_NO_MEMBER, "idle": multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING,
	"careless": multiraftv1.LagCause_LAG_CAUSE_NOT_COMMITTING, "slow": multiraftv1.LagCause_LAG_CAUSE_SLOW,
	"well": multiraftv1.LagCause_LAG_CAUSE_UNSPECIFIED,
}

func TestConsumerLagReportsCauseAndDuration(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 3, func(cfg *node.Config) { cfg.LagInterval = time.Second })
		c.createTopic("t", 1)
		c.awaitCoordinators()
		fill := func(records int) [2]time.Time {
			began := time.Now()
			c.produceRecords("t", records)
			return [2]time.Time{began, time.Now()}
		}

		early := fill(5)
		pollAndCommit(c, "nobody")
		late := fill(1000)

		// stored maps each consumer group to the time range in which its oldest uncommitted record was
		// appended. For a consumer group that keeps committing, that record can be among either the
		// early or the late records.
		either := [2]time.Time{early[0], late[1]}
		stored := map[string][2]time.Time{
			"nobody":   late,
			"idle":     early,
			"careless": early,
			"slow":     either,
			"well":     either,
		}

		var work sync.WaitGroup
		ctx, stop := context.WithCancel(c.ctx)
		t.Cleanup(func() {
			stop()
			work.Wait()
		})

		for name := range wantLagCauses { // order does not matter
			if name != "nobody" {
				work.Go(func() { consumeWithFault(ctx, newManualCommitMember(c, name), name) })
			}
		}

		left := []string{"nobody", "idle", "careless", "slow"}
		testkit.Eventually(t, "every fault is diagnosed", func() error {
			left = slices.DeleteFunc(left, func(g string) bool { return hasLagCause(c, g, stored[g]) })
			hasLagCause(c, "well", stored["well"])
			if len(left) > 0 {
				return fmt.Errorf("no cause for the groups %q", left)
			}
			return nil
		})
		checkLagMetrics(c, stored)
	})
}

// Both consumers have a quota, but only the one that does no work uses all of it.
func TestConsumerLagNamesQuotaOnlyIfItLimits(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t, 1, func(cfg *node.Config) { cfg.LagInterval = time.Second })
		c.createTopic("t", 1)
		c.awaitCoordinators()

		producer := c.kafkaClient(kgo.DefaultProduceTopic("t"), kgo.ProducerBatchCompression(kgo.NoCompression()))
		for range 1000 {
			must(t, producer.ProduceSync(c.ctx, kgo.SliceRecord(make([]byte, 1000))).FirstErr())
		}

		var work sync.WaitGroup
		ctx, stop := context.WithCancel(c.ctx)
		t.Cleanup(func() {
			stop()
			work.Wait()
		})

		for name, bytesPerSecond := range map[string]float64{"well": 2000, "slow": 30_000} { // order does not matter
			results, err := kadm.NewClient(producer).AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
				Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: &name}},
				Ops:    []kadm.AlterClientQuotaOp{{Key: "consumer_byte_rate", Value: bytesPerSecond}},
			}})
			must(t, err)
			must(t, results[0].Err)
			work.Go(func() { consumeWithFault(ctx, newManualCommitMember(c, name), name) })
		}

		describe := func(group string) string {
			d, err := c.goClient.DescribeConsumerGroup(c.ctx, group)
			if err != nil || len(d.GetNotes()) == 0 {
				return fmt.Sprint(err)
			}
			return d.GetNotes()[0].GetWhat()
		}

		testkit.Eventually(t, "the quota is diagnosed", func() bool {
			return strings.HasSuffix(describe("well"), "is throttled by a quota")
		}, testkit.WaitTimeout(time.Minute))
		if got := describe("slow"); !strings.HasSuffix(got, "is too slow") {
			t.Errorf("the note for a consumer that uses a third of its quota is %q, want that it is too slow", got)
		}
	})
}

// pollAndCommit makes a consumer group read the available records and commit their offsets.
func pollAndCommit(c *cluster, group string) {
	c.t.Helper()
	cl := newManualCommitMember(c, group)
	must(c.t, cl.PollFetches(c.ctx).Err())
	must(c.t, cl.CommitUncommittedOffsets(c.ctx))
	cl.Close()
}

func newManualCommitMember(c *cluster, group string) *kgo.Client {
	c.t.Helper()
	return c.kafkaClient(kgo.ClientID(group), kgo.ConsumerGroup(group), kgo.ConsumeTopics("t"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(),
		kgo.FetchMaxWait(250*time.Millisecond))
}

// consumeWithFault runs a consumer that simulates a fault, until ctx is canceled. The faults are
// the keys of wantLagCauses, such as "idle" (never fetches) or "careless" (never commits).
func consumeWithFault(ctx context.Context, cl *kgo.Client, fault string) {
	if fault == "idle" {
		cl.PauseFetchTopics("t")
	}

	most := 1000
	if fault == "slow" {
		most = 1
	}

	pause := time.NewTicker(100 * time.Millisecond)
	defer pause.Stop()

	for ctx.Err() == nil {
		if got := cl.PollRecords(ctx, most); got.NumRecords() > 0 && fault != "careless" {
			// Ignore the error. A failed commit would make the test fail with a wrong lag cause.
			_ = cl.CommitUncommittedOffsets(ctx)
		}
		<-pause.C
	}
}

// hasLagCause reports whether the node has diagnosed the cause of a consumer group's lag. It fails
// the test if the cause differs from wantLagCauses. It also fails the test if the lag in time does
// not match appendTimeRange, when the records were appended, to within a second.
func hasLagCause(c *cluster, group string, appendTimeRange [2]time.Time) bool {
	c.t.Helper()
	before := time.Now()
	d, err := c.goClient.DescribeConsumerGroup(c.ctx, group)
	if err != nil || len(d.GetPositions()) == 0 {
		return false // the consumer group has not started yet
	}

	p := d.GetPositions()[0]
	lag := time.Duration(p.GetLagMs()) * time.Millisecond
	if p.GetLag() > 0 &&
		(lag < before.Sub(appendTimeRange[1])-time.Second || lag > time.Since(appendTimeRange[0])+time.Second) ||
		p.LagMs == nil {
		c.t.Errorf("lag of group %s = %d records, %v, want LagMs set and within 1s of %v to %v",
			group, p.GetLag(), lag, before.Sub(appendTimeRange[1]), time.Since(appendTimeRange[0]))
	}

	if cause := p.GetCause(); cause != 0 && cause != wantLagCauses[group] {
		c.t.Errorf("DescribeConsumerGroup(%s) = %v, want lag cause %v", group, d, wantLagCauses[group])
	}
	if p.GetCause() == 0 {
		return false
	}

	if len(d.GetNotes()) != 1 || d.GetNotes()[0].GetTry() == "" || (group == "nobody") != (p.GetMemberId() == "") {
		c.t.Errorf(
			"DescribeConsumerGroup(%s) = %v, want one note with a remedy, "+
				"and a member ID unless the group is empty", group, d)
	}
	return true
}

func checkLagMetrics(c *cluster, appendTimeRanges map[string][2]time.Time) {
	c.t.Helper()
	const tolerance = 3 * time.Second // the metrics are refreshed once per LagInterval
	began := time.Now()
	groups, err := c.goClient.ListConsumerGroups(c.ctx)
	must(c.t, err)

	sums := map[string]float64{}
	for id := range c.Nodes {
		for name, v := range c.metricSums(id) {
			sums[name] += v
		}
	}

	var leastSum, mostSum time.Duration
	for _, g := range groups {
		if g.LagMs == nil {
			c.t.Errorf("ListConsumerGroups() has %v, want LagMs set", g)
		}
		if g.GetGroup() == "well" {
			continue
		}

		least := began.Sub(appendTimeRanges[g.GetGroup()][1]) - tolerance
		most := time.Since(appendTimeRanges[g.GetGroup()][0]) + tolerance
		if lag := time.Duration(g.GetLagMs()) * time.Millisecond; lag < least || lag > most {
			c.t.Errorf("ListConsumerGroups() has %v, want a lag of %v to %v", g, least, most)
		}

		leastSum = leastSum + least
		mostSum = mostSum + most
	}

	if s := sums["consumer_lag_seconds"]; s < leastSum.Seconds() || s > mostSum.Seconds() {
		c.t.Errorf("the metrics report %v s of lag in total, want %v to %v", s, leastSum, mostSum)
	}
	if n := sums["consumer_lag_records"]; n < 1000+2*1005 || n > 1000+3*1005 {
		c.t.Errorf("consumer_lag_records = %v, want 3010 to 4015; all metrics: %s", n, fmt.Sprint(sums))
	}
}
