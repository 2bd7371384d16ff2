package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// missedRecordsAlertPeriod is how long missed records make the cluster unhealthy. They cannot
	// be recovered, so the finding then becomes a note.
	missedRecordsAlertPeriod = time.Hour
	// groupWaitMax is how long a consumer group may wait for its offsets without a note.
	groupWaitMax = time.Minute
)

// MirrorFindings returns the problems and notes for the topics and reports in status.
func MirrorFindings(
	status *multiraftv1.ListMirrorsResponse, nowMillis int64,
) (problems, notes []*multiraftv1.HealthReason) {
	var faults, reported, gaps, blockers, waiting, onBothSides FindingList
	for _, t := range status.GetTopics() {
		for _, r := range safety.Assess(t, nil) {
			isRecentLoss := r.Fault.GetCause() == multiraftv1.MirrorGapCause_MIRROR_GAP_CAUSE_UNSPECIFIED &&
				nowMillis-r.Fault.GetTimeMs() < missedRecordsAlertPeriod.Milliseconds()

			switch {
			case r.Fault != nil && (r.Severity == safety.Failure || isRecentLoss):
				faults.add(riskFinding(healthkind.MirrorFault, r))
			case r.Fault != nil:
				gaps.add(riskFinding(healthkind.MirrorGap, r))
			case r.Severity == safety.Failure:
				reported.addDistinct([]*multiraftv1.HealthReason{riskFinding(healthkind.MirrorFailing, r)})
			case r.Severity == safety.Blocker:
				blockers.addDistinct([]*multiraftv1.HealthReason{riskFinding(healthkind.MirrorPromotionBlocked, r)})
			}
		}
	}

	for _, t := range status.GetSkippedTopics() {
		reported.addDistinct(t.GetProblems())
	}

	for _, g := range status.GetGroups() {
		if g.GetError() != "" {
			reported.Add(OfKind(healthkind.MirrorOffsetsNotCopied),
				fmt.Sprintf("the offsets of consumer group %s are not being copied", usertext.Word(g.GetGroup())),
				g.GetError(), safety.FixOrExcludeGroup.For(g.GetGroup()))
		}
		if wait := time.Duration(g.GetWaitingMs()) * time.Millisecond; wait > groupWaitMax {
			waiting.Add(OfKind(healthkind.MirrorOffsetsWaiting),
				fmt.Sprintf("consumer group %s is waiting for its offsets", usertext.Word(g.GetGroup())),
				fmt.Sprintf("%s; it has waited for %v", g.GetWaitingReason(), wait.Truncate(time.Second)),
				"do not move the consumer group yet; mrctl mirror status shows the state of the topic")
		}
		if g.GetState() == multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_ON_BOTH_SIDES {
			onBothSides.Add(OfKind(healthkind.MirrorGroupInBothClusters),
				fmt.Sprintf("consumer group %s is in use in both clusters", usertext.Word(g.GetGroup())),
				"the group has members at the source, and members or its own offsets here, "+
					"so records can be processed twice",
				"stop the consumers in one of the clusters. If the group has not really moved: "+
					safety.ReplaceOffsets.For(g.GetGroup())+
					". To rewind it in a promoted topic, use mrctl consumer reset")
		}
	}

	problems = slices.Concat(faults.findingsWithOverflowSummary(), reported.findingsWithOverflowSummary())
	notes = slices.Concat(blockers.findingsWithOverflowSummary(), gaps.findingsWithOverflowSummary(),
		waiting.findingsWithOverflowSummary(), onBothSides.findingsWithOverflowSummary())
	return problems, notes
}

func riskFinding(kind string, r safety.Risk) *multiraftv1.HealthReason {
	finding := r.Reason()
	finding.Kind = kind
	return finding
}
