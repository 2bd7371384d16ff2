package grpcapi

import (
	"slices"
	"testing"

	v1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestAcknowledgeBatchHasOwnResults(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := newAuthFixture(t)
		root := g.contextAs("root")
		g.createQueue(root, "q", "orders")
		g.appendValues(root, g.topicID, 0, "accepted", "renewed", "untouched")
		receive := func() string { return g.receiveOne(root, "q").GetReceipt() }
		accepted, renewed, untouched := receive(), receive(), receive()

		receiveFromNew := func(name string) string {
			id := g.createTopic(root, name, 1, 1)
			must(t, g.invoke(root, &v1.AlterQueueRequest{Group: "q", AddTopics: []string{name}}))
			g.appendValues(root, id, 0, "job")
			return receive()
		}
		forbidden, elsewhere := receiveFromNew("forbidden"), receiveFromNew("elsewhere")
		g.changeACLs([]*v1.AccessRule{
			parseACL("read group:q", false), parseACL("read topic:orders", false),
			parseACL("read topic:elsewhere", false), parseACL("describe topic:forbidden", false),
		}, nil)

		req := acceptBatchRequest("q", "forged", accepted, forbidden, elsewhere, accepted)
		req.Acknowledgements = append(req.Acknowledgements,
			&v1.AcknowledgeRequest{Receipt: renewed, Action: v1.AcknowledgeAction_ACKNOWLEDGE_ACTION_RENEW},
			&v1.AcknowledgeRequest{Receipt: untouched}, acceptRequest("other", untouched))
		resp, err := g.queues().AcknowledgeBatch(g.contextAs("ada"), req)
		must(t, err)

		var got []string
		for _, r := range resp.GetResults() {
			got = append(got, r.GetReason())
			if r.GetSucceeded() != (r.GetReason() == "") {
				t.Errorf("result = %v, want either success or a reason", r)
			}
		}

		want := []string{
			"INVALID_RECEIPT", "", "NOT_ALLOWED", "INVALID_ARGUMENT", "INVALID_RECEIPT", "",
			"INVALID_ARGUMENT", "INVALID_ARGUMENT",
		}
		if !slices.Equal(got, want) || resp.GetResults()[5].GetLockMs() == 0 {
			t.Fatalf("AcknowledgeBatch() = %v, want the reasons %q and a renewed lock", resp, want)
		}

		var locked int64
		for _, p := range g.describeQueue(root, "q").GetPartitions() {
			locked += p.GetLocked()
		}
		if locked != 4 {
			t.Errorf("locked records = %d, want 4 of the 5", locked)
		}
	})
}
