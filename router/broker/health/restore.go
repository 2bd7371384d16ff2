package health

import (
	"fmt"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/usertext"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func isBeingRestored(t *metav1.Topic) bool {
	return t.GetRestore() != nil && !t.GetRestore().GetFinished()
}

// unfinishedRestoreNotes returns a note for each topic whose restore has not finished. The cluster cannot
// distinguish an interrupted restore from a running one, which must not make it unhealthy.
func unfinishedRestoreNotes(topics []*metav1.Topic) []*multiraftv1.HealthReason {
	const why = "the restore is still running or was interrupted, so the topic can lack records, committed offsets " +
		"and queues"
	const try = "if the restore has stopped, run the same mrctl restore command again. To give up the topic, run "

	var notes FindingList
	for _, t := range topics {
		if isBeingRestored(t) {
			notes.Add(OfKind(healthkind.RestoreUnfinished),
				fmt.Sprintf("the restore of topic %s is unfinished", t.GetName()),
				why,
				try+usertext.Command("mrctl topic delete %s", t.GetName()))
		}
	}

	return notes.findingsWithOverflowSummary()
}
