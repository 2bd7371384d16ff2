package mirror

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestDownBrokerMayBeHiddenCoordinator(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, 30*time.Minute, func(t *testing.T) {
		old := startWithAuthorization(t, client.Allow(copierUser, "describe", "topic:orders"))
		old.createTopic("orders", 1)
		source := startWithAuthorization(t).followAsCopierUser(old).source

		check := func(change func(*kmsg.MetadataResponse)) error {
			resp, err := source.requestAllTopics(t.Context())
			testkit.Must(t, err)
			change(resp)
			meta, err := newSourceMetadata(resp)
			testkit.Must(t, err)
			return source.checkCoordinators(t.Context(), meta)
		}
		addDownBroker := func(resp *kmsg.MetadataResponse) { resp.Topics[0].Partitions[0].Replicas = []int32{1, 7} }

		testkit.Must(t, check(func(*kmsg.MetadataResponse) {}))
		wantErrorWith(t, check(addDownBroker), "broker 7 of the source is down, and may be a group coordinator")
		wantText(t, source.hiddenCoordinatorNotes(t.Context(), &sourceMetadata{}), "Describe topic "+offsetsTopic)

		old.addACLs(client.Allow(copierUser, "describe", "topic:"+offsetsTopic))
		testkit.Must(t, check(addDownBroker))
		if notes := source.hiddenCoordinatorNotes(t.Context(), &sourceMetadata{}); len(notes) > 0 {
			t.Errorf("notes with the permission = %v, want none", notes)
		}
	})
}
