package clusters

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// Omissions holds the kinds of state that the operator has given up.
type Omissions struct{ NoProtection, NoSchemas, NoQueues, NoSettings, NoRecordTimes bool }

// ApplyTo returns a filter for topics that also decides about the topic of the schemas.
func (o Omissions) ApplyTo(topics Filter) Filter {
	schemas := Patterns{regexp.MustCompile(source.SchemasTopic)}
	if o.NoSchemas {
		topics.Exclude = slices.Concat(topics.Exclude, schemas)
	} else if !topics.Includes(source.SchemasTopic) {
		topics.Include = slices.Concat(topics.Include, schemas)
	}
	return topics
}

// PlanConfig describes an intended copy.
type PlanConfig struct {
	Omissions
	Topics []string // the topics whose records are still to be copied
	// Existing is true if topics that exist here may start to follow the source.
	Existing bool
	// Groups selects the queues. They are checked only if no topic follows a source yet, because a queue that
	// cannot be copied must not stop a running mirror.
	Groups Filter
	// Everything holds the parts of the selection of which the source must hide nothing.
	Everything Everything
}

// Plan holds what must be in this cluster before the records of some topics.
type Plan struct {
	// MissingDenies holds the source's DENY ACLs on the topics and their schemas that this cluster lacks.
	MissingDenies []acl.Rule
	// Obstacles holds a *copyplan.Obstacle for each kind of state that cannot be copied.
	Obstacles []error
}

// PlanCopy checks that the source hides nothing that is selected, and that the topics can be copied
// with their protection, schemas and queues. It changes neither cluster. An error means that the
// check could not be finished.
func (c *Pair) PlanCopy(
	ctx context.Context, meta *source.Metadata, mirrors *multiraftv1.ListMirrorsResponse, cfg PlanConfig,
) (plan Plan, err error) {
	if len(cfg.Topics) == 0 { // the source may hide them all, but nothing else is left to check
		cfg.Omissions = Omissions{NoProtection: true, NoSchemas: true, NoQueues: true}
	}

	if !cfg.NoQueues && len(Following(mirrors.GetTopics())) == 0 {
		if obstacle := c.checkQueueNames(ctx, cfg.Topics, cfg.Groups); obstacle != nil {
			plan.Obstacles = append(plan.Obstacles, obstacle)
		}
	}

	needsACLs := !cfg.NoProtection || len(cfg.Everything.flags()) > 0
	if !needsACLs && cfg.NoSchemas {
		return plan, nil
	}

	protection, err := c.Source.ReadProtection(ctx, meta)
	if err != nil && needsACLs {
		return plan, err
	}
	mayHideTopics := protection.IsEnforced || err != nil

	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	var hiddenErr, protectionErr, schemasErr error
	if protection.IsEnforced {
		hiddenErr = c.checkNothingHidden(ctx, meta, mirrors, protection, cfg.Everything)
	}
	if protection.IsEnforced && !cfg.NoProtection {
		plan.MissingDenies, protectionErr = c.planProtection(ctx, protection, cfg.Topics)
	}
	if !cfg.NoSchemas && !mirrorsSchemas(meta, mirrors) {
		schemasErr = c.checkSchemas(ctx, meta, cfg, mayHideTopics)
	}

	var failure error
	for _, err := range []error{protectionErr, schemasErr, hiddenErr} {
		if errors.Is(err, copyplan.ErrRefused) {
			plan.Obstacles = append(plan.Obstacles, err)
		} else {
			failure = cmp.Or(failure, err)
		}
	}
	return plan, failure
}

func mirrorsSchemas(meta *source.Metadata, mirrors *multiraftv1.ListMirrorsResponse) bool {
	return slices.ContainsFunc(mirrors.GetTopics(), func(t *multiraftv1.MirroredTopic) bool {
		return t.GetName() == source.SchemasTopic && t.GetSource().GetClusterId() == meta.ClusterID
	})
}

// checkSchemas returns an obstacle unless the source has no schemas, or their topic can be mirrored.
// Two registries assign the same IDs to different schemas, so the source's must be the only one.
func (c *Pair) checkSchemas(ctx context.Context, meta *source.Metadata, cfg PlanConfig, mayHideTopics bool) error {
	switch {
	case meta.Topics[source.SchemasTopic] == nil && mayHideTopics:
		return c.checkSchemasVisible(ctx)
	case meta.Topics[source.SchemasTopic] == nil:
		return nil
	case !slices.Contains(cfg.Topics, source.SchemasTopic):
		return &copyplan.Obstacle{
			Kind:    copyplan.Schemas,
			Problem: "the source's topic _schemas is not mirrored, so records may not decode here",
			Remedy:  "start mrctl mirror run without an --exclude-topic that matches it",
		}
	case cfg.Existing:
		return nil // the copier compares the two topics before it copies any other
	}

	local, err := c.Local.ListTopicsFromLeader(ctx)
	isSchemas := func(t *multiraftv1.TopicSummary) bool { return t.GetName() == source.SchemasTopic }
	if slices.ContainsFunc(local, isSchemas) {
		return SchemasObstacle(ErrTopicExists)
	}
	return err
}

func (c *Pair) checkSchemasVisible(ctx context.Context) error {
	broker, err := c.Source.AnyBroker(ctx, nil)
	if err != nil {
		return err
	}

	denied, err := c.Source.FindDeniedTopics(ctx, broker, []string{source.SchemasTopic})
	if err != nil || len(denied) == 0 {
		return err
	}
	return &copyplan.Obstacle{
		Kind:    copyplan.Schemas,
		Problem: "the source may have schemas, but the user may not describe its topic _schemas",
		Remedy:  "at the source, allow the user to Read and DescribeConfigs on that topic",
	}
}

// SchemasObstacle returns the refusal for an error in mirroring the topic of the schemas.
func SchemasObstacle(cause error) error {
	o := &copyplan.Obstacle{
		Kind: copyplan.Schemas,
		Problem: fmt.Sprintf("topic _schemas cannot be mirrored, so records may decode with the wrong schemas here: %v",
			cause),
	}
	if errors.Is(cause, ErrTopicExists) {
		o.Remedy = "add --existing if the source only continues that topic"
	} else {
		o.Remedy = Diagnose(cause).Advice.For(source.SchemasTopic)
	}
	return o
}
