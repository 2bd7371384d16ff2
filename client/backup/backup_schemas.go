package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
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

// chooseSchemasTopic returns chosen with or without the registry's topic. Any record can carry a schema
// ID, so the topic is needed even if the chosen topics have no subject.
func (b *backupRun) chooseSchemasTopic(
	ctx context.Context, listed, chosen []*multiraftv1.TopicSummary,
) ([]*multiraftv1.TopicSummary, error) {
	if slices.Contains(b.options.Topics, registry.Topic) {
		return chosen, nil
	}

	chosen = slices.DeleteFunc(chosen, isSchemasTopic)
	i := slices.IndexFunc(listed, isSchemasTopic)
	if b.options.NoSchemas || i < 0 && b.isTopicListStale { // Options.StaleMetadata gives up unlisted topics
		return chosen, nil
	}

	err := b.probeSchemasTopic(ctx)
	switch {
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

	r, err := b.client.NewReader(ctx, registry.Topic, client.ReadConfig{To: client.End()})
	if err != nil {
		return err
	}
	defer r.Close()

	if _, err := r.NextBatch(ctx); !errors.Is(err, io.EOF) {
		return err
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
