package mirror

import (
	"errors"
	"fmt"
	"strings"

	"github.com/multiraftd/multiraftd/internal/quote"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func (f failure) toProblem(what string) *multiraftv1.HealthReason {
	return &multiraftv1.HealthReason{
		What: reportText(what),
		Why:  reportText(f.err.Error()),
		Try:  diagnose(f.err).advice,
	}
}

// DescribeFault returns a sentence about a recorded fault of a topic.
func DescribeFault(topic string, f *multiraftv1.MirrorFault) string {
	p := topicPartition{topic, int32(f.GetPartition())}
	if f.GetDiverged() {
		return fmt.Sprintf("%v has diverged from the source at offset %d", p, f.GetFromOffset())
	}
	return fmt.Sprintf(
		"%v has missed records within the offsets %d to %d, which the source deleted before they were copied",
		p, f.GetFromOffset(), f.GetToOffset()-1)
}

func buildTopicReport(t *mirroredTopic, result *roundResult) *multiraftv1.MirrorTopicReport {
	r := &multiraftv1.MirrorTopicReport{Name: t.GetName(), TopicId: t.GetTopicId()}
	statuses := make([]*partitionStatus, len(t.copiers))
	for i, c := range t.copiers {
		s := c.tracker.status()
		statuses[i] = s
		r.Lag += s.lag()
		r.LagMs = max(r.LagMs, s.lagMillis())
		r.SourceOffsets += max(0, s.sourceEnd-max(s.sourceStart, s.logStart))
	}

	if f := result.topicFailures[t.GetName()]; f.isDue() {
		r.Problems = append(r.Problems, f.toProblem(fmt.Sprintf("topic %s cannot be updated from its source",
			t.GetName())))
	}

	switch {
	case t.GetPromoted():
		r.Problems = append(r.Problems, lateWriteProblems(t)...)
	case result.failure.isDue():
		// All topics have this problem, and the health report shows it once.
		r.Problems = append(r.Problems, result.failure.toProblem("the copier cannot update topics and offsets"))
	}

	r.Problems = append(r.Problems, partitionProblems(t.GetName(), statuses)...)
	r.Problems = append(r.Problems, tombstoneProblems(t.GetName(), statuses)...)
	r.Problems = r.Problems[:min(len(r.Problems), problemsPerTopicMax)]
	return r
}

func lateWriteProblems(t *mirroredTopic) []*multiraftv1.HealthReason {
	why := fmt.Sprintf("the source has %d offsets after the cut, and their records are not in this cluster",
		t.offsetsAfterCut)
	switch {
	case errors.Is(t.sourceErr, errSourceTopicRecreated):
		why = "the source topic was created again, perhaps by a client that has not moved"
	case t.offsetsAfterCut == 0:
		return nil
	case t.GetForced():
		why += ", except those that the copier stored during the forced promotion"
	}

	return []*multiraftv1.HealthReason{{
		What: fmt.Sprintf("topic %s was written at the source after its promotion", t.GetName()),
		Why:  why,
		Try: "move the remaining producers, and produce those records again here; mrctl mirror status -o json " +
			"shows the cut. Then delete the source topic, or stop the copier",
	}}
}

// partitionProblems returns one problem for each kind of error, with the first partition that has
// it.
func partitionProblems(topic string, statuses []*partitionStatus) (problems []*multiraftv1.HealthReason) {
	counts := map[string]int{} // by advice
	for i, s := range statuses {
		if !s.failure.isDue() {
			continue
		}

		p := s.failure.toProblem(fmt.Sprintf("partition %d of mirrored topic %s is not being copied", i, topic))
		p.Try = strings.ReplaceAll(p.Try, "TOPIC", quote.Word(topic))
		counts[p.Try]++
		if counts[p.Try] == 1 {
			problems = append(problems, p)
		}
	}

	for _, p := range problems {
		if more := counts[p.Try] - 1; more > 0 {
			p.What += fmt.Sprintf(" (and %d more)", more)
		}
	}
	return problems
}

func tombstoneProblems(topic string, statuses []*partitionStatus) []*multiraftv1.HealthReason {
	for i, s := range statuses {
		if s.mayLackTombstones || s.exceedsTombstoneRetention() {
			return []*multiraftv1.HealthReason{{
				What: fmt.Sprintf("mirrored topic %s may keep keys that the source has deleted", topic),
				Why: fmt.Sprintf("partition %d has lagged for longer than delete.retention.ms, so the source may "+
					"remove tombstones before they are copied", i),
				Try: "raise delete.retention.ms at the source. If this problem remains after the copier has " +
					"caught up, delete the topic here, so that it is copied again",
			}}
		}
	}
	return nil
}
