package console_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/node"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestMirrorsPageShowsReports(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const markup, escaped = "<b>x</b>", "&lt;b&gt;x&lt;/b&gt;"
		r := newFixture(t, func(*node.Config) {})
		r.awaitPageContains("/mirrors", "No topics are mirrored")

		id := r.createTopic("orders")
		mirrors := r.client.Mirrors()
		must(t, mirrors.StartWith(r.ctx, &multiraftv1.StartMirrorRequest{
			TopicId: id, Source: &multiraftv1.MirrorSource{ClusterId: "old", TopicId: make([]byte, 16)},
		}))
		r.awaitPageContains("/mirrors", ">following<")
		r.awaitPageContains("/topic?name=orders", "read-only mirror")
		r.assertPageContains(409, "read-only mirror", "/append", url.Values{"name": {"orders"}})

		must(t, mirrors.Report(r.ctx, &multiraftv1.ReportMirrorsRequest{
			Topics: []*multiraftv1.MirrorTopicReport{{
				TopicId: id, Lag: 2, LagMs: 3000, SourceOffsets: 1000, RemainingMs: new(int64(5000)),
				Problems: []*multiraftv1.HealthReason{{What: markup, Why: markup, Try: "mrctl " + markup}, {}},
			}},
			Groups: []*multiraftv1.MirrorGroupReport{
				{Group: markup, Error: markup, State: multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_READY},
			},
		}))
		r.awaitPageContains("/metrics", `multiraft_mirror_lag_records{topic="orders"} 2`)
		r.awaitPageContains("/mirrors", "2 records", ">99", " left")
		r.awaitPageContains("/mirrors?list=groups", "ready to move")

		for _, path := range []string{"/", "/mirrors", "/mirrors?list=groups"} {
			r.awaitPageContains(path, escaped)
			if _, page := r.requestPage(path, nil); strings.Contains(page, markup) {
				t.Errorf("GET %s has a report's text as markup, want it escaped:\n%s", path, page)
			}
		}

		cuts := []*multiraftv1.MirrorCut{{TopicId: id, Offsets: []int64{0}}}
		must(t, mirrors.Promote(r.ctx, &multiraftv1.PromoteMirrorsRequest{Cuts: cuts}))
		r.awaitPageContains("/mirrors", ">promoted<")
		r.awaitPageContains("/topic?name=orders", "Append a record")
	})
}
