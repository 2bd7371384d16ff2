package console_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// createHalfReadTopic creates a topic with 10 and 1,500 records. The consumer group billing has
// committed offset 7 in the first partition, and nothing in the second.
func (r *consoleFixture) createHalfReadTopic() uint64 {
	id, _, err := r.client.CreateTopic(r.ctx, "orders", 2, 1)
	must(r, err)
	for p, count := range []int{10, 1500} {
		_, err := r.client.AppendOnce(r.ctx, "orders", p, make([]client.Record, count)...)
		must(r, err)
	}

	must(r, r.client.CommitOffsets(r.ctx, "billing", &multiraftv1.OffsetToCommit{TopicId: id, Offset: 7}))
	return id
}

func TestResetPreviewCountsAndRefuses(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		id := r.createHalfReadTopic()
		const preview = "/reset?group=billing&topic=orders&to="
		r.assertPageContains(200, "skip <b>1,503</b> records", preview+"end", nil)
		r.assertPageContains(200, `value="1:1200"`, preview+"1,200&partition=1", nil)

		for _, tc := range [][2]string{
			{"1769860800000", "if the number is a Unix time, enter 2026-01-31 12:00:00"},
			{"11", "ends at offset 10, before offset 11"},
			{"ned", "Invalid offset or time"},
		} {
			page := r.assertPageContains(400, tc[1], preview+tc[0], nil)
			if !strings.Contains(page, `name="to" value="`+tc[0]+`"`) {
				t.Errorf("the refusal of %s lacks the form with that input:\n%s", tc[0], page)
			}
		}

		must(t, r.client.DeleteConsumerGroup(r.ctx, "billing"))
		r.assertPageContains(404, "No consumer group", preview+"end",
			formValues("topic_id", fmt.Sprint(id), "to", "0:1"))
		r.assertPageContains(404, "", "/group?name=billing", nil)
	})
}

func TestTotalLagHasOneMeaning(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		id := r.createHalfReadTopic()
		must(t, r.client.CommitOffsets(r.ctx, "audit", &multiraftv1.OffsetToCommit{TopicId: id, Offset: 10}))
		must(t, r.client.CommitOffsets(r.ctx, "crm", &multiraftv1.OffsetToCommit{TopicId: id, Offset: 1}))
		r.awaitPageContains("/groups", `"Total lag">0 records<`, `"Total lag">3 records<`, `"Total lag">9 records<`)
		r.awaitPageContains("/group?name=billing", "Total lag: 3 records.", "omits 1,500 unread records in 1 partition")

		groups, err := r.client.ListConsumerGroups(r.ctx)
		must(t, err)
		if got := groups[1].GetLagSum(); got != 3 {
			t.Errorf("the total lag of billing in mrctl = %d, want 3", got)
		}

		got := findAll(`href="/group\?name=(\w+)"`, r.assertPageContains(200, "", "/groups?sort=lag", nil))
		if want := []string{"crm", "billing", "audit"}; !slices.Equal(got, want) {
			t.Errorf("consumer groups by lag = %q, want %q", got, want)
		}
	})
}

func TestGroupPagesNoteHiddenTopics(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r := newFixture(t, withAuthorization)
		r.createHalfReadTopic()
		must(t, r.client.CreateUser(r.ctx, "ada", "pw", client.Allow("ada", "describe", "group:*")))
		testkit.AdvanceClock(t, 15*time.Second)

		r.userAndPassword = "ada:pw"
		r.assertPageContains(200, "in topics that you may not see", "/group?name=billing", nil)
		r.wantPageWithout("/group?name=billing", 200, "Total lag: ")
		r.awaitPageContains("/groups", "omits topics that you may not see", `"Total lag">–<`, `"Time lag">–<`)
	})
}

func TestGroupPageNamesMissingCoordinator(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r, c := newClusterFixture(t)
		r.createHalfReadTopic()
		c.Stop(2)
		c.Stop(3)

		code, page := r.requestPage("/group?name=billing", nil)
		if code < 500 || !strings.Contains(page, "coordinator of the consumer group has no leader") {
			t.Errorf("the page without a quorum = status %d, want the cause:\n%s", code, page)
		}
	})
}
