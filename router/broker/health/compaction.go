package health

import (
	"fmt"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/usertext"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// uncompactedTopicNotes returns a note for each topic that has the compact policy but is not being
// compacted. Such a topic does not make the cluster unhealthy. Topics are normally in this state
// after an upgrade from a release without compaction, and their owners may want to keep all
// records. A restore turns compaction on by itself, so a topic that is being restored gets no note.
func uncompactedTopicNotes(topics []*metav1.Topic) []*multiraftv1.HealthReason {
	const why = "compaction was turned off, or the topic got its policy before the cluster supported compaction"
	const try = "if the topic needs only the latest record of each key, run "

	var notes FindingList
	for _, t := range topics {
		if metadata.CleanupPolicyOf(t.GetConfig()).Compact && !t.GetConfig().GetCompacting() &&
			!isBeingRestored(t) {
			notes.Add(OfKind(healthkind.CompactionOff),
				fmt.Sprintf("topic %s has the cleanup policy compact but is not being compacted", t.GetName()),
				why,
				try+usertext.Command("mrctl topic alter %s --compaction on", t.GetName()))
		}
	}

	return notes.findingsWithOverflowSummary()
}
