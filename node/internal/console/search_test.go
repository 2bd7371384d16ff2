package console_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// followSearch follows the links of a search. It returns the values of the matches and the last
// page.
func (r *consoleFixture) followSearch(path string) (values []string, page string) {
	r.Helper()
	for next := []string{path}; len(next) > 0; next = findAll(`<a class="on" href="(.*?)#records"`, page) {
		page = r.assertPageContains(200, "", next[0], nil)
		values = append(values, findAll(`<summary><span class="data">(.*?)<`, page)...)
	}
	return values, page
}

func TestSearchFollowsStatedOrder(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		r := newFixture(t, func(*node.Config) {})
		_, _, err := r.client.CreateTopic(r.ctx, "hay", 3, 1)
		must(t, err)

		var want []string
		for i := range 60 {
			want = append(want, fmt.Sprint("Needle-", i))
			now := time.Now().UnixMilli()
			_, err := r.client.AppendOnce(r.ctx, "hay", i*i%7%3, client.Record{TimestampMillis: now},
				client.Record{Value: []byte(want[i]), TimestampMillis: now})
			must(t, err)
			testkit.AdvanceClock(t, 100*time.Millisecond)
		}

		r.awaitPageContains("/topic?name=hay", "Records</dt><dd>120</dd>")
		r.assertPageContains(200, "25 found. The search is 4", "/topic?name=hay&find=needle", nil)
		for _, tc := range []struct{ from, order string }{{"start", "Oldest"}, {"", "Newest"}} {
			got, page := r.followSearch("/topic?name=hay&find=needle&from=" + tc.from)
			caption := tc.order + " first: 120 records searched, 60 found. The search is complete"
			if !slices.Equal(got, want) || !strings.Contains(page, caption) {
				t.Errorf("search from %q = %v, want %v and %q:\n%s", tc.from, got, want, caption, page)
			}
			slices.Reverse(want)
		}

		r.assertPageContains(200, "in the link is invalid", "/topic?name=hay&find=x&resume=1.2.3.4", nil)
	})
}

// A search goes on without a partition that is down, and does not call itself complete.
func TestSearchReportsUnavailablePartition(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		r, c := newClusterFixture(t)
		r.createSpreadTopic("hay", 30)
		r.awaitPageContains("/topic?name=hay", "Records</dt><dd>90</dd>")
		c.Stop(3)

		r.assertPageContains(200, "may miss the newest records", "/topic?name=hay&find=value", nil)
		r.assertPageContains(200, "may miss the newest records", "/topic?name=hay", nil)
		got, page := r.followSearch("/topic?name=hay&find=value")
		if len(got) != 60 || !strings.Contains(page, "has ended, but 1 partition could not be searched in full") {
			t.Errorf("search with a node down found %d records, want 60 and a warning:\n%s", len(got), page)
		}
	})
}

// A search finds a record that was just acknowledged, even if the local follower lags.
func TestSearchSeesAcknowledgedRecords(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		r, _ := newClusterFixture(t)
		for i := range 10 {
			topic := fmt.Sprint("hay-", i)
			_, _, err := r.client.CreateTopic(r.ctx, topic, 3, 3)
			must(t, err)
			testkit.Eventually(t, "node 1 knows the leaders", func() bool {
				_, page := r.requestPage("/topic?find=needle&name="+topic, nil)
				return strings.Contains(page, "0 found") && !strings.Contains(page, "may miss")
			})

			for p := range 3 {
				_, err := r.client.AppendOnce(r.ctx, topic, p, client.Record{Value: []byte("needle")})
				must(t, err)
				r.assertPageContains(200, fmt.Sprint(p+1, " found. The search is complete"),
					"/topic?find=needle&name="+topic, nil)
			}
		}
	})
}

// A follower may learn of a new topic's leader only after a majority has stored the first record.
func TestBrowseSeesFirstRecordOfNewTopic(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		r, _ := newClusterFixture(t)
		for i := range 100 {
			topic := fmt.Sprint("new-", i)
			_, _, err := r.client.CreateTopic(r.ctx, topic, 1, 3)
			must(t, err)
			_, err = r.client.AppendOnce(r.ctx, topic, 0, client.Record{Value: []byte("first")})
			must(t, err)

			var page string
			testkit.Eventually(t, "node 1 knows the topic", func() bool {
				_, page = r.requestPage("/topic?name="+topic, nil)
				return !strings.Contains(page, "has not received its metadata yet")
			})
			if !strings.Contains(page, `id="record-0-0"`) {
				t.Fatalf("the page of %s lacks its acknowledged record:\n%s", topic, page)
			}
		}
	})
}
