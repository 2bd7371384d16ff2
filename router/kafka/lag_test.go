package kafka_test

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// faults are what is planted in consumers, each in a group of its own name.
var faults = map[string]multiraftv1.LagCause{
	"nobody": multiraftv1.LagCause_LAG_CAUSE_NO_MEMBER, "idle": multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING,
	"careless": multiraftv1.LagCause_LAG_CAUSE_NOT_COMMITTING, "slow": multiraftv1.LagCause_LAG_CAUSE_SLOW,
	"well": multiraftv1.LagCause_LAG_CAUSE_UNSPECIFIED,
}

func TestEachOfFourFaultsOfConsumersIsNamedAndHowLongTheyAreBehind(t *testing.T) {
	t.Parallel()
	c := start(t, 3, func(cfg *node.Config) { cfg.LagInterval = time.Second })
	c.topic("t", 1)
	c.awaitCoordinators()
	fill := func(records int) [2]time.Time {
		began := time.Now()
		c.fill("t", records)
		return [2]time.Time{began, time.Now()}
	}
	early := fill(5)
	c.commitAll("nobody")
	late := fill(1000)
	// The interval in which each group's oldest uncommitted record was stored. A group that commits
	// moves from the early records to the late ones.
	either := [2]time.Time{early[0], late[1]}
	stored := map[string][2]time.Time{"nobody": late, "idle": early, "careless": early, "slow": either, "well": either}
	var work sync.WaitGroup
	ctx, stop := context.WithCancel(c.ctx)
	t.Cleanup(func() { stop(); work.Wait() })
	for name := range faults { // each by itself: the order does not matter
		if name != "nobody" {
			work.Go(func() { consume(ctx, c.member(name), name) })
		}
	}
	left := []string{"nobody", "idle", "careless", "slow"}
	testkit.Eventually(t, "every fault is diagnosed", func() error {
		left = slices.DeleteFunc(left, func(g string) bool { return c.blamed(g, stored[g]) })
		if c.blamed("well", stored["well"]); len(left) > 0 {
			return fmt.Errorf("no cause for the groups %q", left)
		}
		return nil
	})
	c.wantLagInMetrics(stored)
}

// commitAll has a group read all that there is.
func (c *cluster) commitAll(group string) {
	c.t.Helper()
	cl := c.member(group)
	must(c.t, cl.PollFetches(c.ctx).Err())
	must(c.t, cl.CommitUncommittedOffsets(c.ctx))
	cl.Close()
}

func (c *cluster) member(group string) *kgo.Client {
	c.t.Helper()
	return c.kafka(kgo.ClientID(group), kgo.ConsumerGroup(group), kgo.ConsumeTopics("t"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(),
		kgo.FetchMaxWait(250*time.Millisecond))
}

// consume reads as one does who has a fault.
func consume(ctx context.Context, cl *kgo.Client, fault string) {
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
			_ = cl.CommitUncommittedOffsets(ctx) // what was not committed shows as another cause
		}
		<-pause.C
	}
}

// blamed says whether the fault of a group is known, and fails for another one, and for a lag that is wrong by a second.
func (c *cluster) blamed(group string, stored [2]time.Time) bool {
	c.t.Helper()
	before := time.Now()
	d, err := c.ours.DescribeConsumerGroup(c.ctx, group)
	if err != nil || len(d.GetPositions()) == 0 {
		return false // it is about to begin
	}
	p := d.GetPositions()[0]
	lag := time.Duration(p.GetLagMs()) * time.Millisecond
	if p.GetLag() > 0 && (lag < before.Sub(stored[1])-time.Second || lag > time.Since(stored[0])+time.Second) || p.LagMs == nil {
		c.t.Errorf("group %s lacks %d records for %v: the first was stored %v ago, the others %v", group, p.GetLag(), lag, time.Since(stored[0]), time.Since(stored[1]))
	}
	if cause := p.GetCause(); cause != 0 && cause != faults[group] {
		c.t.Errorf("group %s: %v", group, d)
	}
	if p.GetCause() == 0 {
		return false
	}
	if len(d.GetNotes()) != 1 || d.GetNotes()[0].GetTry() == "" || (group == "nobody") != (p.GetMemberId() == "") {
		c.t.Errorf("group %s: %v", group, d)
	}
	return true
}

func (c *cluster) wantLagInMetrics(stored map[string][2]time.Time) {
	c.t.Helper()
	const tolerance = 3 * time.Second // the figures are refreshed once per LagInterval
	began := time.Now()
	groups, err := c.ours.ListConsumerGroups(c.ctx)
	must(c.t, err)
	sums := map[string]float64{}
	for id := range c.Nodes {
		for name, v := range c.shown(id) {
			sums[name] += v
		}
	}
	var leastSum, mostSum time.Duration
	for _, g := range groups {
		if g.LagMs == nil {
			c.t.Errorf("the list has no lag for %v", g)
		}
		if g.GetGroup() == "well" {
			continue
		}
		least, most := began.Sub(stored[g.GetGroup()][1])-tolerance, time.Since(stored[g.GetGroup()][0])+tolerance
		if lag := time.Duration(g.GetLagMs()) * time.Millisecond; lag < least || lag > most {
			c.t.Errorf("the list has %v, want a lag of %v to %v", g, least, most)
		}
		leastSum, mostSum = leastSum+least, mostSum+most
	}
	if s := sums["consumer_lag_seconds"]; s < leastSum.Seconds() || s > mostSum.Seconds() {
		c.t.Errorf("the metrics report %v s of lag in total, want %v to %v", s, leastSum, mostSum)
	}
	if n := sums["consumer_lag_records"]; n < 1000+2*1005 || n > 1000+3*1005 {
		c.t.Errorf("the metrics say that %v records lack: %s", n, fmt.Sprint(sums))
	}
}
