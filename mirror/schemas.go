package mirror

import (
	"context"
	"fmt"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
)

// reviewSubjects reports the subjects that a topic's schema validation needs in the local cluster, and
// that are missing there. The copier is exempt from validation, so they matter after the promotion.
func reviewSubjects(
	ctx context.Context, local *client.Client, topic string, rules topicsetting.SchemaRules,
) (f Findings) {
	if !rules.IsEnabled() {
		return f
	}

	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	found, err := local.DescribeRegistry(ctx, topic)
	if err != nil {
		f.addError("topic "+topic, fmt.Errorf("look for its schemas: %w", err))
		return f
	}

	const fix = "before producers move here, mirror and promote topic _schemas too, or run mrctl schema import URL " +
		"with the source's registry"
	for _, subject := range rules.MissingSubjects(topic, found) {
		f.addNote("topic "+topic, fmt.Sprintf("it validates schemas, but subject %s is missing here", subject), fix)
	}
	if len(rules.RequiredSubjects(topic)) == 0 {
		f.addNote("topic "+topic, "it validates schemas by record name, so their subjects must exist here", fix)
	}
	return f
}

func (p *promoter) reviewSubjects(ctx context.Context, found *assessment) (f Findings) {
	for _, t := range found.topics {
		f.merge(reviewSubjects(ctx, p.Local, t.GetName(), topicsetting.SchemaRulesOf(t.local.GetSettings())))
	}
	return f
}
