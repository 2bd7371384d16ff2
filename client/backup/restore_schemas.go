package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/schemacopy"
	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/internal/remoteformat"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/registry"
)

// A restore gives the target its schemas in one of two ways. If the registry's topic is selected and the
// target has none, it is restored like any topic, which keeps what only an external registry understands.
// In all other cases, package schemacopy adds the missing schemas to the target's own topic.

// withoutImpliedSchemasTopic removes the registry's topic from a selection that does not name it, if the
// options concern only the other topics.
func (r *restoreRun) withoutImpliedSchemasTopic(topics []*Topic) []*Topic {
	if len(r.options.Topics) > 0 || !r.options.NoSchemas && (r.options.As == "" || len(topics) == 1) {
		return topics
	}
	return slices.DeleteFunc(topics, func(t *Topic) bool { return t.Name == registry.Topic })
}

// planSchemas sets p.schemas. It removes the registry's topic from p.topics if the target has its own.
func (r *restoreRun) planSchemas(ctx context.Context, p *restorePlan) error {
	p.schemas = schemacopy.Copy{SourceCluster: r.manifest.Cluster, OnlySkipsIDs: r.options.NoSchemas}
	selection := &p.schemas.Selection
	selection.Topics = map[string]string{}

	var schemasTopic *Topic
	for _, t := range p.topics {
		switch name := r.restoredTopicName(t); {
		case t.Name == registry.Topic && name == registry.Topic:
			schemasTopic, selection.All = t, true
		case t.Name != registry.Topic && name != registry.Topic:
			selection.Topics[t.Name] = name
			p.verified.schemasByTopic[t.ID].AddTo(selection)
		}
	}
	if r.options.NoSchemas {
		return nil
	}

	var err error
	p.schemas.Source, err = r.loadSchemas(ctx, *selection)
	if err != nil && ctx.Err() == nil {
		return &copyplan.Obstacle{
			Kind: copyplan.Schemas, Problem: "cannot read the schemas: " + err.Error(), Cause: err,
		}
	}
	if err != nil {
		return err
	}

	ctx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	if schemasTopic != nil {
		if isRestorable, err := r.canRestoreAsTopic(ctx, schemasTopic); isRestorable || err != nil {
			return err
		}
		p.topics = slices.DeleteFunc(slices.Clone(p.topics), func(t *Topic) bool { return t == schemasTopic })
	}
	return p.schemas.Check(ctx, r.client)
}

// canRestoreAsTopic reports whether the target has no registry topic, or one that an earlier restore of
// this backup has created and that has not grown beyond t.
func (r *restoreRun) canRestoreAsTopic(ctx context.Context, t *Topic) (bool, error) {
	existing, err := r.client.Describe(ctx, registry.Topic, true)
	switch {
	case errors.Is(err, client.UnknownTopic):
		return true, nil
	case errors.Is(err, client.NotAllowed):
		return false, nil
	case err != nil:
		return false, err
	}

	if p := &t.Partitions[0]; existing.GetPartitions()[0].GetHighWatermark() > p.End-r.offsetAmountToSubtract(p) {
		return false, nil
	}

	// The name is taken, so this request creates nothing. It succeeds only with the creator's request ID.
	_, err = r.createTopic(ctx, t)
	if mayHaveSucceeded(err) {
		return false, err
	}
	return err == nil, nil
}

// loadSchemas returns nil if the source has no registry.
func (r *restoreRun) loadSchemas(ctx context.Context, selection registry.Selection) (*registry.State, error) {
	if r.remote != nil {
		return r.remote.loadSchemas(ctx)
	}

	state, err := r.replaySchemas(ctx, r.manifest)
	if err != nil || r.options.Until.IsZero() || state == nil && len(selection.IDs)+len(selection.GUIDs) == 0 {
		return state, err
	}

	// Compaction can limit the registry's topic to an earlier restore point than the records. Producers
	// may also remember the IDs that were assigned later.
	latest, err := r.replayLatestSchemas(ctx)
	if errors.Is(err, ErrDamaged) {
		r.options.Note(fmt.Sprintf("cannot read the schemas of the latest backup: %v", err))
		return state, nil
	}
	if err != nil || latest == nil {
		return state, err
	}
	return cmp.Or(state, registry.NewState()).Supplement(latest, selection)
}

func (r *restoreRun) replayLatestSchemas(ctx context.Context) (*registry.State, error) {
	whole, err := openBackup(ctx, r.backupLocation, nil)
	if err != nil {
		return nil, err
	}

	latest, err := whole.manifest.readLatest(ctx, r.backupLocation)
	if err != nil {
		return nil, err
	}
	return r.replaySchemas(ctx, latest)
}

func (r *restoreRun) replaySchemas(ctx context.Context, m *Manifest) (*registry.State, error) {
	t, ok := m.topicByName(registry.Topic)
	if !ok {
		return nil, nil
	}

	state := registry.NewState()
	src := r.newPartitionReader(t, &t.Partitions[0])
	src.progress = &Progress{} // these bytes belong to no phase
	for {
		batch, info, err := src.nextBatch(ctx)
		if errors.Is(err, io.EOF) {
			return state, nil
		}

		if err == nil && info.Compression != 0 {
			batch, err = recordbatch.InflateLarge(batch)
		}
		if err == nil {
			state, err = state.Advance([][]byte{batch}, info.EndOffset(), 0)
		}
		if err != nil {
			return nil, errors.Join(err, src.close())
		}
		r.progress.progressEventCount.Add(1)
	}
}

func (s *remoteSource) loadSchemas(ctx context.Context) (*registry.State, error) {
	name := s.prefix + remoteformat.SchemasName
	data, err := s.readFile(ctx, name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	records, err := remoteformat.DecodeSchemas(data)
	if err != nil {
		return nil, decodingError(name, err)
	}
	return registry.Import(records)
}

// mergeSchemas does nothing if the registry's topic is yet to be restored.
func (r *restoreRun) mergeSchemas(ctx context.Context, p *restorePlan) error {
	if slices.ContainsFunc(p.topics, func(t *Topic) bool { return r.restoredTopicName(t) == registry.Topic }) {
		return nil
	}
	return r.copySchemas(ctx, &p.schemas)
}

// appendSchemasAndRecords fills the created topics. No record arrives before its schema.
func (r *restoreRun) appendSchemasAndRecords(ctx context.Context, restored []Restored, p *restorePlan) error {
	largestBatches := p.verified.largestBatchByTopic
	i := slices.IndexFunc(restored, func(t Restored) bool { return t.As == registry.Topic })
	if i < 0 {
		return r.appendMissingRecords(ctx, restored, largestBatches)
	}

	schemasTopic := restored[i]
	copy(restored[1:], restored[:i])
	restored[0] = schemasTopic
	if err := r.appendMissingRecords(ctx, restored[:1], largestBatches); err != nil {
		return err
	}

	// This cannot wait, because a resumed restore leaves the topic alone once it has grown.
	if err := r.turnOnCompaction(ctx, restored[:1]); err != nil {
		return err
	}
	if err := r.finishRestore(ctx, p, restored[:1]); err != nil {
		return err
	}

	// The topic can lack schemas or IDs of a later time.
	if err := r.copySchemas(ctx, &p.schemas); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	return r.appendMissingRecords(ctx, restored[1:], largestBatches)
}

func (r *restoreRun) copySchemas(ctx context.Context, schemas *schemacopy.Copy) error {
	ctx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()
	defer r.progress.progressEventCount.Add(1)

	err := schemas.Run(ctx, r.client)
	if obstacle, ok := errors.AsType[*copyplan.Obstacle](err); ok && r.options.NoSchemas {
		r.options.Note("cannot reserve the schema IDs of the records: " + obstacle.Problem)
		return nil
	}

	if unknown := schemas.Unknown(); err == nil && !r.options.NoSchemas && len(unknown.IDs)+len(unknown.GUIDs) > 0 {
		r.options.Note(fmt.Sprintf("the source lacks the schemas of %d schema IDs that records seem to carry; if "+
			"consumers need them, add them with mrctl schema import", len(unknown.IDs)+len(unknown.GUIDs)))
	}
	return err
}
