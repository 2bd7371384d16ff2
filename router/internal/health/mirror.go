package health

import (
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/quote"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// mirrorReportTimeout is how long a following topic may go without a report from its copier.
	mirrorReportTimeout = time.Minute
	// missedRecordsAlertPeriod is how long missed records make the cluster unhealthy. They cannot
	// be recovered, so the finding then becomes a note.
	missedRecordsAlertPeriod = time.Hour
)

// MirrorFindings returns the problems and notes for the topics and reports in status.
func MirrorFindings(
	status *multiraftv1.ListMirrorsResponse, nowMillis int64,
) (problems, notes []*multiraftv1.HealthReason) {
	var stopped, diverged, missed, missedEarlier, reported, onBothSides FindingList
	for _, t := range status.GetTopics() {
		age := time.Duration(t.GetReportAgeMs()) * time.Millisecond
		if age < mirrorReportTimeout {
			reported.addDistinct(t.GetReport().GetProblems())
		}
		if t.GetPromoted() {
			continue
		}

		if age >= mirrorReportTimeout {
			stopped.Add(fmt.Sprintf("mirrored topic %s is not being copied", t.GetName()),
				fmt.Sprintf("no copier has sent a report for %v", age.Truncate(time.Second)),
				"start the copier with mrctl mirror run. If the source is lost, make the topic writable: "+
					quote.Command("mrctl mirror promote --force %s", t.GetName()))
		}

		for _, f := range t.GetFaults() {
			switch {
			case f.GetDiverged():
				diverged.add(divergedMirrorFinding(t.GetName(), f))
			case nowMillis-f.GetTimeMs() < missedRecordsAlertPeriod.Milliseconds():
				missed.add(missedRecordsFinding(t.GetName(), f))
			default:
				missedEarlier.add(missedRecordsFinding(t.GetName(), f))
			}
		}
	}

	for _, t := range status.GetSkippedTopics() {
		reported.addDistinct(t.GetProblems())
	}

	for _, g := range status.GetGroups() {
		if g.GetError() != "" {
			reported.Add(fmt.Sprintf("the offsets of consumer group %s are not being copied", quote.Word(g.GetGroup())),
				g.GetError(), "fix the cause before you move the consumer group; the copier keeps retrying")
		}
		if g.GetState() == multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_ON_BOTH_SIDES {
			onBothSides.Add(fmt.Sprintf("consumer group %s is in use in both clusters", quote.Word(g.GetGroup())),
				"the group has members at the source, and members or its own offsets here, "+
					"so records can be processed twice",
				"stop the consumers at the source. To copy the source's offsets again instead, stop the consumers "+
					"here and run "+quote.Command("mrctl consumer delete %s", g.GetGroup()))
		}
	}

	problems = slices.Concat(stopped.findingsWithOverflowSummary(), diverged.findingsWithOverflowSummary(),
		missed.findingsWithOverflowSummary(), reported.findingsWithOverflowSummary())
	notes = slices.Concat(missedEarlier.findingsWithOverflowSummary(), onBothSides.findingsWithOverflowSummary())
	return problems, notes
}

func divergedMirrorFinding(topic string, f *multiraftv1.MirrorFault) *multiraftv1.HealthReason {
	return &multiraftv1.HealthReason{
		What: fmt.Sprintf("partition %d of mirrored topic %s has diverged from its source", f.GetPartition(), topic),
		Why: fmt.Sprintf("the two logs differ at offset %d, so copying has stopped. The source has probably lost "+
			"records, for example in an unclean leader election", f.GetFromOffset()),
		Try: "export the records that you need, then delete the topic so that it is copied again: " +
			quote.Command("mrctl topic delete %s", topic),
	}
}

func missedRecordsFinding(topic string, f *multiraftv1.MirrorFault) *multiraftv1.HealthReason {
	return &multiraftv1.HealthReason{
		What: fmt.Sprintf("partition %d of mirrored topic %s has missed records", f.GetPartition(), topic),
		Why: fmt.Sprintf("the source deleted records within the offsets %d to %d before they were copied",
			f.GetFromOffset(), f.GetToOffset()-1),
		Try: "check whether consumers in this cluster needed those records. Keep the copier running, " +
			"and raise its --rate or the retention at the source",
	}
}
