package mirror

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/mirror/source"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestDownBrokerMayBeHiddenCoordinator(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, 30*time.Minute, func(t *testing.T) {
		old := startWithAuthorization(t, client.Allow(copierUser, "describe", "topic:orders"))
		old.createTopic("orders", 1)
		s := newScene(t, old, old)
		from := s.asCopierUser().Source

		check := func(change func(*kmsg.MetadataResponse)) error {
			undo := old.editKafkaResponses(func(resp kmsg.Response) {
				if resp, ok := resp.(*kmsg.MetadataResponse); ok && len(resp.Topics) > 0 {
					change(resp)
				}
			})
			defer undo()

			meta, err := s.asCopierUser().Source.Metadata(t.Context(), 0)
			testkit.Must(t, err)
			return meta.CoordinatorErr
		}
		addDownBroker := func(resp *kmsg.MetadataResponse) {
			if partitions := resp.Topics[0].Partitions; len(partitions) > 0 {
				partitions[0].Replicas = []int32{1, 7}
			}
		}

		testkit.Must(t, check(func(*kmsg.MetadataResponse) {}))
		wantErrorWith(t, check(addDownBroker), "broker 7 of the source is down, and may be a group coordinator")

		risks := risksOfHiddenCoordinators(t.Context(), from, &source.Metadata{})
		wantText(t, risks.Obstacles(), "Describe its topic "+source.OffsetsTopic)

		old.addACLs(client.Allow(copierUser, "describe", "topic:"+source.OffsetsTopic))
		testkit.Must(t, check(addDownBroker))
		if risks := risksOfHiddenCoordinators(t.Context(), from, &source.Metadata{}); len(risks) > 0 {
			t.Errorf("risks with the permission = %v, want none", risks)
		}
	})
}

func TestHiddenCoordinatorRemediesWork(t *testing.T) {
	refusedUntil := func(s *scene, fix func()) {
		s.grantOrders()
		s.cfg.Omissions = onlyRecords
		s.run(copier.Config{Omissions: onlyRecords, Topics: s.visible(), Groups: s.visible()})
		s.here.AwaitCopyOf(s.old, "orders")
		_, err := Promote(s.t.Context(), s.asCopierUser(), s.cfg)
		wantErrorWith(s.t, err, safety.ShowCoordinators.For(""))

		fix()
		_, err = Promote(s.t.Context(), s.asCopierUser(), s.cfg)
		testkit.Must(s.t, err)
		s.here.Produce("orders", "writable")
	}

	runFixCases(t, startRestrictedCluster, map[string]func(*scene){
		"probe denied": func(s *scene) {
			refusedUntil(s, func() { s.grant("describe", "topic:"+source.OffsetsTopic) })
		},
		"coordinator down": func(s *scene) {
			s.grant("describe", "group:*")
			refusedUntil(s, s.old.editKafkaResponses(func(resp kmsg.Response) {
				if found, ok := resp.(*kmsg.FindCoordinatorResponse); ok && len(found.Coordinators) > 1 {
					found.Coordinators[1].ErrorCode = kerr.CoordinatorNotAvailable.Code
				}
			}))
		},
	})
}

// The leaders of multiraftd's offsets topic are not its coordinators, so the mirror has to probe those.
func TestMirrorSkipsPublishedOffsetsTopic(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		old := startTestCluster(t, 1)
		old.createTopic("orders", 1)
		_, err := old.Client.AlterClusterDefaults(t.Context(), map[string]string{"offsets.topic.enable": "true"})
		testkit.Must(t, err)

		meta, err := old.withSource(old).Source.Metadata(t.Context(), 0)
		testkit.Must(t, err)
		if len(meta.Topics) != 1 || meta.OffsetsTopic != nil || meta.CoordinatorErr != nil {
			t.Fatalf("Metadata() = %+v, want only topic orders", meta)
		}

		defer old.editKafkaResponses(func(resp kmsg.Response) {
			switch resp := resp.(type) {
			case *kmsg.MetadataResponse:
				for _, topic := range resp.Topics {
					topic.Partitions[0].Replicas = []int32{1, 7}
				}
			case *kmsg.FindCoordinatorResponse:
				resp.Coordinators[0].ErrorCode = kerr.CoordinatorNotAvailable.Code
			}
		})()

		meta, err = old.withSource(old).Source.Metadata(t.Context(), 0)
		testkit.Must(t, err)
		wantErrorWith(t, meta.CoordinatorErr, "find the group coordinators of the source")
	})
}
