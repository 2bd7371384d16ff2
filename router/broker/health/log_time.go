package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/usertext"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// logTimeAheadMillisMax is how far a partition's log time may be ahead of the clock without a note.
// It is well above the difference at which the nodes' clocks still count as agreeing.
const logTimeAheadMillisMax = 60_000

// futureLogTimeNotes returns a note for each topic with a partition whose log time is ahead of the
// clock. The cluster stays healthy, because the state can last for years and must not block rolling
// restarts.
func futureLogTimeNotes(topics []*metav1.Topic, groups []raftGroupState, nowMillis int64) []*multiraftv1.HealthReason {
	partitionCounts := map[string]int{}
	latestMillis := map[string]int64{}
	for i := range groups {
		if g := &groups[i]; g.logTimeMillis > nowMillis+logTimeAheadMillisMax {
			partitionCounts[g.topic]++
			latestMillis[g.topic] = max(latestMillis[g.topic], g.logTimeMillis)
		}
	}

	var notes FindingList
	for _, t := range topics {
		name := t.GetName()
		if partitionCounts[name] == 0 {
			continue
		}

		until := time.UnixMilli(latestMillis[name]).UTC().Format(time.RFC3339)
		effects, advice := explainFutureLogTime(t)
		why := fmt.Sprintf("a clock was ahead when %d of %d partitions were written, and log time never decreases. "+
			"New records do not age until %s, which stops the following for them: %s",
			partitionCounts[name], len(t.GetPartitions()), until, strings.Join(effects, ", "))
		notes.Add(OfKind(healthkind.LogTimeAhead),
			fmt.Sprintf("the log time of topic %s is ahead of the clock", name), why, strings.Join(advice, ". "))
	}

	return notes.findingsWithOverflowSummary()
}

// explainFutureLogTime returns the features of topic t that a future log time stops, and the
// sentences of the advice.
func explainFutureLogTime(t *metav1.Topic) (effects, advice []string) {
	config := t.GetConfig()
	advice = []string{"correct the nodes' clocks"}

	if config.GetCompacting() {
		effects = append(effects, "compaction by age", "tombstone expiry")
		advice = append(advice, "To compact by size and without a minimum lag, run "+usertext.Command(
			"mrctl topic alter %s --config segment.bytes=1048576 --reset-config min.compaction.lag.ms", t.GetName()))
	}

	if metadata.CleanupPolicyOf(config).Delete && config.GetRetentionMs() > 0 {
		effects = append(effects, "time-based retention")
		advice = append(advice, "To delete the oldest records by size, run "+
			usertext.Command("mrctl topic alter %s --retention-bytes SIZE", t.GetName()))
	}

	effects = append(effects, "point-in-time restore")
	advice = append(advice, "To reset the log time, stop the topic's clients and re-create it: "+
		usertext.Command("mrctl backup NEW_DIR --topic %s", t.GetName())+" && "+
		usertext.Command("mrctl topic delete %s", t.GetName())+" && "+
		usertext.Command("mrctl restore NEW_DIR --topic %s", t.GetName()))
	return effects, advice
}
