package safety

import (
	"fmt"

	"github.com/multiraftd/multiraftd/internal/usertext"
)

// AssessQueues is the part of Assess that finds the queues whose workers could miss a job of a topic.
func AssessQueues(topic string, queues []Queue) (risks Risks) {
	for _, q := range queues {
		if r, ok := riskOfQueue(topic, q); ok {
			risks = append(risks, r)
		}

		if q.HasSourceMembers {
			risks = append(risks, Risk{
				Severity: Note,
				What:     fmt.Sprintf("queue %s still has workers at the source", usertext.Word(q.Name)),
				Why:      "the jobs that they finish from now on run again here",
			})
		}
	}
	return risks
}

func riskOfQueue(topic string, q Queue) (_ Risk, ok bool) {
	name := usertext.Word(q.Name)
	if q.Error != "" {
		r := Risk{
			Severity: Pending,
			What:     fmt.Sprintf("queue %s cannot be copied", name),
			Why:      q.Error,
			Try:      FixOrOmitQueue.For(q.Name),
		}
		if q.NeedsOperator {
			r.Severity = Failure
		}
		return r, true
	}

	r := Risk{
		Severity: Adjustable,
		What:     fmt.Sprintf("queue %s differs from the source's", name),
		Why:      "its settings or its position in topic " + topic + " are not copied yet",
		Try:      AwaitCopier.For(q.Name),
	}
	if q.HasOwnPosition {
		r.Severity, r.Why, r.Try = Pending, "it has its own position in topic "+topic, CopyOrOmitQueue.For(q.Name)
	}
	return r, q.HasOwnPosition || q.IsOutdated
}
