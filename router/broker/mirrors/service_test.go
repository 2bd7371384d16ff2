package mirrors_test

import (
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit/brokertest"
)

func startMirror(topicID uint64) *multiraftv1.StartMirrorRequest {
	source := &multiraftv1.MirrorSource{ClusterId: "kafka", TopicId: []byte("0123456789abcdef")}
	return &multiraftv1.StartMirrorRequest{TopicId: topicID, Source: source}
}

func promote(topicID uint64) *multiraftv1.PromoteMirrorsRequest {
	return &multiraftv1.PromoteMirrorsRequest{Cuts: []*multiraftv1.MirrorCut{{TopicId: topicID, Offsets: []int64{0}}}}
}

func TestSourceDeletesRecordsOnlyWhileTopicFollows(t *testing.T) {
	brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
		id := f.CreateTopic("orders")
		wantDeletion := func(state string, want bool) {
			_, err := f.Mirrors.AdvanceLogStart(t.Context(), &multiraftv1.AdvanceLogStartRequest{TopicId: id})
			if (err == nil) != want {
				t.Errorf("AdvanceLogStart() on a %s topic = %v, want success: %t", state, err, want)
			}
		}

		wantDeletion("plain", false)
		f.Must(f.Mirrors.StartMirror(t.Context(), startMirror(id)))
		wantDeletion("following", true)
		f.Must(f.Mirrors.PromoteMirrors(t.Context(), promote(id)))
		wantDeletion("promoted", false)
	})
}
