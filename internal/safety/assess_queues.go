package safety

import "github.com/multiraftd/multiraftd/internal/usertext"

// AssessQueues is the part of Assess that finds the queues whose workers could miss a job of a topic.
func AssessQueues(topic string, queues []Queue) (risks Risks) {
	for _, q := range queues {
		add := func(s Severity, predicate, why string, try Remedy) {
			what := "queue " + usertext.Word(q.Name) + " " + predicate
			risks = append(risks, Risk{Severity: s, What: what, Why: why, Try: try.For(q.Name)})
		}

		switch {
		case q.Error != "" && q.NeedsOperator:
			add(Blocker, "cannot be copied", q.Error, FixOrOmitQueue)
		case q.Error != "":
			add(Pending, "cannot be copied", q.Error, FixOrOmitQueue)
		case q.HasOwnPosition:
			add(Pending, "is not a copy of the source's", "it has its own position in topic "+topic, CopyOrOmitQueue)
		case q.IsOutdated:
			add(Adjustable, "differs from the source's", "its settings or its position in topic "+topic+
				" are not copied yet", AwaitCopier)
		}

		if q.HasSourceMembers {
			add(Note, "still has workers at the source", "the jobs that they finish from now on run again here", "")
		}
	}
	return risks
}
