package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/copyplan"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/registry"
)

var errRegistryCreated = errors.New("backup: the cluster's first schema was registered during the backup, and " +
	"the copied records may use it; run the backup again")

func isSchemasTopic(t *multiraftv1.TopicSummary) bool { return t.GetName() == registry.Topic }

// chooseSchemasTopic returns chosen with or without the registry's topic. A user who may not read that
// topic can still back up the topics that have no subject.
func (b *backupRun) chooseSchemasTopic(
	ctx context.Context, listed, chosen []*multiraftv1.TopicSummary,
) ([]*multiraftv1.TopicSummary, error) {
	if slices.Contains(b.options.Topics, registry.Topic) {
		return chosen, nil
	}

	chosen = slices.DeleteFunc(chosen, isSchemasTopic)
	if b.options.NoSchemas {
		return chosen, nil
	}

	i := slices.IndexFunc(listed, isSchemasTopic)
	if i < 0 && b.isTopicListStale { // Options.StaleMetadata gives up the topics that are not listed
		return chosen, nil
	}

	err := b.probeSchemasTopic(ctx)
	switch {
	case errors.Is(err, client.NotAllowed):
		return chosen, b.checkNoSubjects(ctx, chosen, err)
	case i < 0 && errors.Is(err, client.UnknownTopic):
		b.startedWithoutRegistry = true
		return chosen, nil
	case i < 0 && err == nil:
		return nil, errRegistryCreated
	case err != nil && !errors.Is(err, client.UnknownTopic):
		return nil, &copyplan.Obstacle{
			Kind: copyplan.Schemas, Problem: "backup: cannot read the schemas: " + err.Error(), Cause: err,
		}
	}

	isSchemasID := func(id uint64) bool { return id == listed[i].GetTopicId() }
	b.unselectedTopics = slices.DeleteFunc(b.unselectedTopics, isSchemasID)
	return append(chosen, listed[i]), nil
}

// probeSchemasTopic returns the error of a read of the registry's topic.
func (b *backupRun) probeSchemasTopic(ctx context.Context) error {
	ctx, cancel := withTimeout(ctx, b.options.Timeout)
	defer cancel()
	defer b.progress.progressEventCount.Add(1)

	r, err := b.client.NewReader(ctx, registry.Topic, client.ReadConfig{From: client.End(), To: client.End()})
	if err != nil {
		return err
	}
	return r.Close()
}

func (b *backupRun) checkNoSubjects(ctx context.Context, chosen []*multiraftv1.TopicSummary, denial error) error {
	for _, t := range chosen {
		callCtx, cancel := withTimeout(ctx, b.options.Timeout)
		found, err := b.client.DescribeRegistry(callCtx, t.GetName())
		cancel()
		if err != nil {
			return err
		}

		b.progress.progressEventCount.Add(1)
		if found.GetHasKeySchema() || found.GetHasValueSchema() {
			return &copyplan.Obstacle{
				Kind:    copyplan.Schemas,
				Problem: fmt.Sprintf("backup: cannot read the schemas of topic %s: %v", t.GetName(), denial),
				Remedy:  "allow the user to read topic " + registry.Topic,
				Cause:   denial,
			}
		}
	}
	return nil
}

// copySchemasLast copies the other topics, and then the registry's topic. A schema is
// registered before its first record, so the backup then has the schema of every copied record.
func (b *backupRun) copySchemasLast(
	ctx context.Context, jobs []partitionCopyJob, copyOne func(context.Context, *partitionCopyJob) error,
) error {
	for _, isLastPass := range []bool{false, true} {
		err := async.Try(ctx, concurrentPartitionsMax, len(jobs), func(ctx context.Context, i int) error {
			if (jobs[i].topic.Name == registry.Topic) != isLastPass {
				return nil
			}
			return copyOne(ctx, &jobs[i])
		})
		if err != nil {
			return err
		}
	}
	if !b.startedWithoutRegistry {
		return nil
	}

	switch err := b.probeSchemasTopic(ctx); {
	case err == nil:
		return errRegistryCreated
	case errors.Is(err, client.UnknownTopic):
		return nil
	default:
		return fmt.Errorf("backup: look for topic %s: %w", registry.Topic, err)
	}
}
