package copier

import (
	"errors"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// reportedReason makes a risk fit into a report.
func reportedReason(r safety.Risk) *multiraftv1.HealthReason {
	return &multiraftv1.HealthReason{
		What: clusters.ReportText(r.What),
		Why:  clusters.ReportText(r.Why),
		Try:  clusters.ReportText(r.Try),
	}
}

func buildTopicReport(t *mirroredTopic, result *roundResult) *multiraftv1.MirrorTopicReport {
	r := &multiraftv1.MirrorTopicReport{Name: t.GetName(), TopicId: t.GetTopicId(), Assessed: true}
	if !result.offsetsReadAt.IsZero() {
		r.OffsetsAgeMs = new(time.Since(result.offsetsReadAt).Milliseconds())
	}

	r.LagUnknown = !t.GetPromoted() && len(t.copiers) == 0
	if !t.completeAt.IsZero() {
		r.LagMs = time.Since(t.completeAt).Milliseconds()
	}

	statuses := make([]*partitionStatus, len(t.copiers))
	for i, c := range t.copiers {
		s := c.tracker.status()
		statuses[i] = s
		r.Lag += s.lag()
		r.LagMs = max(r.LagMs, s.lagMillis())
		r.LagUnknown = r.LagUnknown || !s.isLagKnown()
		r.SourceOffsets += max(0, s.sourceEnd-max(s.sourceStart, s.logStart))
	}

	// The nodes add the recorded faults themselves.
	risks := safety.Assess(t.MirroredTopic, observeTopic(t, statuses, result))
	for _, severity := range []safety.Severity{safety.Failure, safety.Blocker, safety.Pending} {
		for _, risk := range risks.Between(severity, severity) {
			switch {
			case risk.Fault != nil:
			case severity == safety.Failure && len(r.Problems) < problemsPerTopicMax:
				r.Problems = append(r.Problems, reportedReason(risk))
			case severity != safety.Failure && len(r.Risks) < problemsPerTopicMax:
				r.Risks = append(r.Risks,
					&multiraftv1.MirrorRisk{Reason: reportedReason(risk), NeedsOperator: severity == safety.Blocker})
			}
		}
	}
	return r
}

// observeTopic returns what the copier knows about a topic.
func observeTopic(t *mirroredTopic, statuses []*partitionStatus, result *roundResult) *safety.Observation {
	name := t.GetName()
	o := &safety.Observation{
		Partitions:  t.sourceEnds,
		HasSettings: result.topicFailures[name].err == nil,
		HasGroups:   result.groupPairs != nil,
		Groups:      result.groupPairs.GroupsOf(t.GetTopicId()),
		Queues:      observeQueues(t, result),

		UnsupportedSettings: result.unsupportedSettings[name],
	}

	if f := result.topicFailures[name]; f.isDue() {
		o.Errors = append(o.Errors, f.toRisk(fmt.Sprintf("topic %s cannot be updated from its source", name), name))
	}
	if t.GetPromoted() {
		if errors.Is(t.sourceErr, source.ErrTopicRecreated) {
			o.Errors = append(o.Errors, clusters.RisksOfPromotedSource(t.MirroredTopic, t.sourceErr)...)
		}
		return o
	}

	if result.failure.isDue() {
		// All topics have this problem, and the health report shows it once.
		o.Errors = append(o.Errors, result.failure.toRisk("the copier cannot update topics and offsets", name))
	}
	o.Errors = append(o.Errors, partitionRisks(name, statuses)...)
	o.Errors = append(o.Errors, tombstoneRisks(name, statuses)...)
	o.DeadRecords = result.deadRecords[name]

	for _, s := range statuses {
		o.Partitions = append(o.Partitions, s.observe())
		o.IsSourceWritten = o.IsSourceWritten || time.Since(s.sourceWrittenAt) < writtenPeriod
	}
	if t.lacksPartitions() {
		o.Partitions = append(o.Partitions, make([]safety.Partition, len(t.source.Leaders)-len(statuses))...)
	}
	return o
}

// partitionRisks returns one risk for each kind of error, with the first partition that has it.
func partitionRisks(topic string, statuses []*partitionStatus) (risks safety.Risks) {
	counts := map[string]int{} // by advice
	for i, s := range statuses {
		if !s.failure.isDue() {
			continue
		}

		r := s.failure.toRisk(fmt.Sprintf("partition %d of mirrored topic %s is not being copied", i, topic), topic)
		counts[r.Try]++
		if counts[r.Try] == 1 {
			risks = append(risks, r)
		}
	}

	for i, r := range risks {
		if more := counts[r.Try] - 1; more > 0 {
			risks[i].What += fmt.Sprintf(" (and %d more)", more)
		}
	}
	return risks
}

func tombstoneRisks(topic string, statuses []*partitionStatus) safety.Risks {
	for i, s := range statuses {
		if !s.exceedsTombstoneRetention(RoundInterval) {
			continue
		}

		return safety.Risks{{
			Severity: safety.Failure,
			What:     fmt.Sprintf("mirrored topic %s may keep keys that the source has deleted", topic),
			Why: fmt.Sprintf("partition %d has lagged for longer than delete.retention.ms, so the source may "+
				"remove tombstones before they are copied", i),
			Try: safety.RaiseTombstoneRetention.For(topic),
		}}
	}
	return nil
}
