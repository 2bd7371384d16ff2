package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/registry"
)

// RestoreOptions configures [Restore].
type RestoreOptions struct {
	// Dir is the backup directory.
	Dir string
	// Place is the backup location. If it is nil, Dir is used.
	Place Place
	// Until limits the restore to records that the cluster stored before this time. The zero value
	// restores the latest backup in full. The end time of a restore point selects all records and the
	// committed offsets of that point. See also [ErrTooEarly] and [ErrCompacted].
	Until time.Time
	// NoRewind takes the committed offsets from the first backup run after Until, instead of the last one
	// before it. Consumers then repeat fewer records, but an application can skip input whose output is dropped.
	NoRewind bool
	// RewindConsumers has no effect, because rewinding is the default.
	RewindConsumers bool
	// Topics lists the topics to restore. The default is all topics in the backup.
	Topics []string
	// As restores the topic under a different name. Exactly one topic must be selected.
	As string
	// Replicas overrides the replication factor. By default each topic keeps its original one.
	Replicas uint32
	// NoSettings restores the topics without their Kafka topic configs. Use it if the cluster
	// rejects those configs. The schema registry's topic keeps its configs.
	NoSettings bool
	// NoCompaction restores compacted topics with compaction turned off. NoSettings implies it.
	NoCompaction bool
	// Renumber shifts offsets so that every partition starts at 0. Use it if the cluster does not
	// support other start offsets. Gaps that compaction left between offsets are preserved.
	Renumber bool
	// NoConsumers makes the restore skip queues, and the committed offsets of consumer groups.
	NoConsumers bool
	// NoQueues makes the restore skip only the queues.
	NoQueues bool
	// NoProtection restores protected records without their deny ACLs, and even into a cluster that lets
	// anyone read them.
	NoProtection bool
	// NoDefaults makes the restore skip the cluster-wide defaults. They are also skipped if Topics is set.
	NoDefaults bool
	// NoSchemas restores the records without their schemas, and skips the topic _schemas unless Topics
	// names it. It also accepts a target whose registry has other schemas under the records' IDs.
	NoSchemas bool
	// NoRecordTimes gives the records the time of the restore as their append time. Searches by that time,
	// and retention, then count from the restore. The records' own timestamps are always kept.
	NoRecordTimes bool
	// SkipDamaged leaves a gap for the records that are missing or corrupt, and passes each gap to Note.
	// It also skips unreadable restore points. Otherwise the restore fails with [ErrDamaged] before it
	// creates anything.
	SkipDamaged bool
	// Users selects how users, ACLs and quotas are restored.
	Users UserPolicy
	// Note, if not nil, is called with warnings and status messages to show to the user.
	Note func(string)
	// IsTrial marks a test restore into a temporary cluster. Note then gets no advice on securing that cluster.
	IsTrial bool
	// Timeout limits each request to the cluster. The restore also fails with [ErrStalled] if it
	// makes no progress for twice this long. 0 means no timeout.
	Timeout time.Duration
	// Progress, if not nil, is updated while the restore runs.
	Progress *Progress
}

// Restored is the result of restoring one topic.
type Restored struct {
	// Topic is the topic's entry in the manifest.
	Topic *Topic
	// As is the topic's name in the target cluster.
	As string
	// ID is the topic's ID in the target cluster. It is 0 if the restore was interrupted while
	// creating the topic, in which case the topic may or may not exist.
	ID uint64
	// Records is the number of records that this call to Restore appended.
	Records int64
	// WereThere is the number of backed-up records that were already in the topic, because an
	// earlier restore had appended them.
	WereThere int64
	// WithLaterTimes is the number of those records whose append time is later than in the backup.
	WithLaterTimes int64
	// Renumbered lists the partitions whose offsets were shifted to start at 0 (see
	// RestoreOptions.Renumber).
	Renumbered []Renumbered
	// Groups lists the consumer groups with committed offsets in the topic, sorted by name.
	Groups []RestoredGroup
	// Queues lists the queues that read the topic in the backup.
	Queues []RestoredGroup
	// Existed is true if an earlier restore had created the topic.
	Existed bool

	isMarked bool // whether the cluster knows that a restore created the topic
}

// Renumbered describes a partition whose offsets were shifted by RestoreOptions.Renumber.
type Renumbered struct {
	Partition uint32
	By        int64 // the amount subtracted from every offset
}

// Restore verifies a backup, creates its topics and appends their records. It then restores
// committed offsets, compaction, queues, users and ACLs. Restore creates nothing until it has
// verified the selected topics, and checked that everything that belongs to them can be restored.
//
// To resume an interrupted restore, call Restore again with the same options. Repeating a completed
// restore appends nothing. On failure, the result lists the topics created so far.
//
// The error can match [ErrRefused], [ErrDamaged], [ErrOffsets], [ErrForeign], [ErrTooEarly],
// [ErrCompacted], [ErrStalled], or a [client.Reason] such as [client.TopicExists].
func Restore(ctx context.Context, c *client.Client, o RestoreOptions) ([]Restored, error) {
	a, err := openBackup(ctx, resolveBackupLocation(o.Dir, o.Place), o.Progress)
	if err != nil {
		return nil, err
	}

	r := &restoreRun{openedBackup: a, client: c, options: o}
	if r.options.Note == nil {
		r.options.Note = func(string) {}
	}

	r.warnAboutHoldback(ctx)
	whole := r.manifest
	if err := r.selectIntactState(ctx); err != nil {
		return nil, r.adviseOnDamage(fmt.Errorf("restore: %w", err))
	}
	if err := r.checkTopicsInOtherPoints(ctx, whole); err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}

	restored, err := r.run(ctx)
	return restored, r.adviseOnDamage(err)
}

// warnAboutHoldback repeats the latest run's warnings about open transactions. A restore does not
// need the file that holds them, so a failure to read it is only a warning too.
func (r *restoreRun) warnAboutHoldback(ctx context.Context) {
	held, err := LoadHoldback(ctx, r.backupLocation, r.manifest)
	if err != nil {
		r.options.Note(fmt.Sprintf("cannot check whether open transactions held back data: %v", err))
	}
	if held == nil || !r.options.Until.IsZero() && r.options.Until.Before(held.CompleteAt) {
		return
	}

	for _, warning := range held.Warnings() {
		r.options.Note(warning)
	}
}

// selectStateToRestore sets r.manifest to the state that is to be restored. That is the state at
// RestoreOptions.Until if it is set, and otherwise the latest one.
func (r *restoreRun) selectStateToRestore(ctx context.Context) error {
	if r.options.Until.IsZero() {
		latest, err := r.manifest.readLatest(ctx, r.backupLocation)
		if err != nil {
			return err
		}

		r.manifest = latest
		return nil
	}

	view, notes, err := r.manifestAt(ctx, &r.options)
	if err != nil {
		return err
	}

	warnings, err := r.checkBackupCoversTime(ctx, view, r.options.Until, r.options.Topics)
	if err != nil {
		return err
	}

	for _, n := range append(notes, warnings...) {
		r.options.Note(n)
	}

	r.manifest = view
	return nil
}

// restoreRun holds the state of one call to Restore.
type restoreRun struct {
	*openedBackup
	client  *client.Client
	options RestoreOptions
	times   timesPlan
}

func (r *restoreRun) run(ctx context.Context) ([]Restored, error) {
	topics, err := r.manifest.selectTopics(r.options.Topics)
	if err != nil {
		return nil, err
	}

	topics = r.withoutImpliedSchemasTopic(topics)
	if err := r.validateNewTopicName(topics); err != nil {
		return nil, err
	}

	status, err := r.readTargetStatus(ctx)
	if err != nil {
		return nil, err
	}

	found, err := r.verifyTopics(ctx, topics)
	if err != nil {
		return nil, err
	}
	if len(found.problems) > 0 {
		return nil, fmt.Errorf("restore: nothing was restored: %w", errors.Join(found.problems...))
	}

	fitOffsetRangesToRecords(topics, found.recordSummaryByPartition)

	ctx, stop := r.progress.startWatchdog(ctx, r.options.Timeout)
	defer stop()

	plan, err := r.plan(ctx, status, topics, found)
	if err != nil {
		return nil, cancellationCause(ctx, err)
	}

	if err := r.prepareCluster(ctx, plan); err != nil {
		return nil, cancellationCause(ctx, err)
	}

	restored, err := r.createTopics(ctx, plan)
	if err != nil {
		return restored, cancellationCause(ctx, fmt.Errorf("restore: %w", err))
	}
	if err := r.setTieringDefaults(ctx, plan); err != nil {
		return restored, cancellationCause(ctx, err)
	}
	if err := r.appendSchemasAndRecords(ctx, restored, plan); err != nil {
		return restored, cancellationCause(ctx, err)
	}
	if err := r.restoreCommittedOffsets(ctx, plan, restored); err != nil {
		return restored, cancellationCause(ctx, err)
	}
	if err := r.turnOnCompaction(ctx, restored); err != nil {
		return restored, cancellationCause(ctx, err)
	}
	if err := r.restoreQueues(ctx, plan, restored); err != nil {
		return restored, cancellationCause(ctx, err)
	}
	if err := r.restoreUsersAndACLs(ctx, plan); err != nil {
		return restored, cancellationCause(ctx, err)
	}

	r.noteExpiredRecords(restored)
	return restored, cancellationCause(ctx, r.finishRestore(ctx, plan, restored))
}

// validateNewTopicName validates RestoreOptions.As before any data is read.
func (r *restoreRun) validateNewTopicName(topics []*Topic) error {
	if as := r.options.As; as != "" {
		switch {
		case len(topics) != 1:
			return fmt.Errorf(
				"restore: restoring under a new name requires exactly one topic, but %d are selected; "+
					"choose one of %s", len(topics), formatTruncatedList(r.manifest.topicNames()))
		case !validTopicName(as):
			return fmt.Errorf("restore: %q is not a valid topic name; use 1 to 249 characters from a-z A-Z 0-9 . _ -",
				as)
		}
	}
	return nil
}

// offsetAmountToSubtract returns the amount that the restore subtracts from a partition's offsets.
// With RestoreOptions.Renumber it is the partition's start offset, so that the restored partition
// starts at 0. Without that option, offsets do not change.
func (r *restoreRun) offsetAmountToSubtract(p *Partition) int64 {
	if r.options.Renumber {
		return p.Start
	}
	return 0
}

// partitionStartOffsets returns the start offsets for the restored partitions of t, or nil if all
// are 0.
func (r *restoreRun) partitionStartOffsets(t *Topic) (all []int64) {
	for i := range t.Partitions {
		p := &t.Partitions[i]
		all = append(all, p.Start-r.offsetAmountToSubtract(p))
	}
	if slices.Max(all) == 0 {
		return nil
	}
	return all
}

func (r *restoreRun) restoredTopicName(t *Topic) string {
	if r.options.As != "" {
		return r.options.As
	}
	return t.Name
}

// topicCreationRequestID returns the idempotency key of the request that creates topic t. It is
// derived from the backup ID, the topic ID and the topic's new name. A repeated restore therefore
// sends the same key, and gets the topic that it created before.
func (r *restoreRun) topicCreationRequestID(t *Topic) (id [client.RequestIDBytes]byte) {
	text := fmt.Appendf(nil, "multiraftd restore\x00%s\x00%s\x00", r.manifest.ID, r.restoredTopicName(t))
	sum := sha256.Sum256(binary.BigEndian.AppendUint64(text, t.ID))
	copy(id[:], sum[:])
	return id
}

func (r *restoreRun) replicationFactor(t *Topic) uint32 {
	return cmp.Or(r.options.Replicas, t.Replicas)
}

// createTopics creates the topics, or finds those that an earlier restore of this backup created.
func (r *restoreRun) createTopics(ctx context.Context, p *restorePlan) (restored []Restored, err error) {
	r.progress.startPhase("creating topics", 0, 0)
	for _, t := range p.topics {
		topic := Restored{Topic: t, As: r.restoredTopicName(t)}
		if existing := p.targetTopics[topic.As]; existing != nil {
			topic.ID, topic.Existed = existing.GetTopicId(), true
		} else {
			topic.ID, err = r.createTopic(ctx, t)
		}

		if err == nil || mayHaveSucceeded(err) {
			restored = append(restored, topic)
		}
		if err != nil {
			return restored, err
		}
	}
	return restored, nil
}

func (r *restoreRun) createTopic(ctx context.Context, t *Topic) (id uint64, err error) {
	tieringErr, err := r.requestTopic(ctx, t, func(ctx context.Context, topic client.NewTopic) (err error) {
		// Ignore the second result, which reports whether the new partitions have leaders yet. The
		// Producer that appends the records waits for the leaders itself.
		id, _, err = r.client.CreateTopicOf(ctx, r.topicCreationRequestID(t), topic)
		return err
	})
	if err != nil {
		return 0, err
	}

	if tieringErr != nil {
		r.options.Note(fmt.Sprintf("topic %s is restored without tiered storage, so all its records stay on "+
			"the nodes. The cluster rejected tiered storage with: %v", r.restoredTopicName(t), tieringErr))
	}
	return id, nil
}

// topicSender sends a request that creates a topic, or only checks it.
type topicSender func(context.Context, client.NewTopic) error

// requestTopic sends the request for t, and adds a remedy to a rejection. tieringErr is set if the request had to
// be sent again without tiered storage.
func (r *restoreRun) requestTopic(ctx context.Context, t *Topic, send topicSender) (tieringErr, err error) {
	callCtx, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()

	replicas := r.replicationFactor(t)
	if t.RetentionMillis > math.MaxInt64/int64(time.Millisecond) {
		return nil, fmt.Errorf("topic %s: a retention of %d ms exceeds the maximum that the client supports",
			t.Name, t.RetentionMillis)
	}

	topic := client.NewTopic{
		Name:         r.restoredTopicName(t),
		Partitions:   uint32(len(t.Partitions)),
		Replicas:     replicas,
		Settings:     r.topicConfigs(t, replicas),
		Retention:    r.retentionToRestore(t),
		FirstOffsets: r.partitionStartOffsets(t),
		Compacting:   new(false),

		ExactReplicas: r.options.Replicas > 0,
	}

	err = r.requestMarkedTopic(callCtx, t, topic, send)
	if topic.Settings[topicsetting.RemoteStorageEnable] == "true" && errors.Is(err, client.InvalidArgument) {
		tieringErr = err
		topic.Settings[topicsetting.RemoteStorageEnable] = "false"
		err = r.requestMarkedTopic(callCtx, t, topic, send)
	}

	r.progress.progressEventCount.Add(1)
	switch {
	case errors.Is(err, client.ErrFirstOffsets):
		return nil, fmt.Errorf("%w: %w; delete the topic and restore again. "+
			"To resume an earlier restore instead, run it again, with --renumber only if all partitions of the "+
			"existing topic start at offset 0", ErrOffsets, err)
	case len(topic.Settings) > 0 && errors.Is(err, client.InvalidArgument):
		return nil, fmt.Errorf("%w; use --no-settings to restore without the topic configs", err)
	case errors.Is(err, client.TopicExists):
		return nil, fmt.Errorf(
			"%w; delete the existing topic, or restore under another name with --topic %s --as NAME",
			err, usertext.Word(t.Name))
	case errors.Is(err, client.NotEnoughNodes):
		return nil, fmt.Errorf("%w; use --replicas N to restore with a lower replication factor", err)
	case err != nil:
		return nil, err
	}

	return tieringErr, nil
}

// omitsSettings exempts the registry's topic, because the registry is read-only without its cleanup.policy.
func (r *restoreRun) omitsSettings(t *Topic) bool {
	return r.options.NoSettings && r.restoredTopicName(t) != registry.Topic
}

// topicConfigs returns the topic configs with which to restore t.
//
// If the restore changes the replication factor, min.insync.replicas may exceed a majority of the
// new replicas. The cluster could reject such a value, so topicConfigs omits it. Appends still wait
// for a majority of the replicas.
func (r *restoreRun) topicConfigs(t *Topic, replicas uint32) map[string]string {
	if r.omitsSettings(t) {
		return nil
	}

	set := maps.Clone(t.Settings)
	n, err := strconv.ParseUint(set[topicsetting.MinInsyncReplicas], 10, 32)
	if err == nil && replicas != t.Replicas && n > uint64(replicas/2+1) {
		delete(set, topicsetting.MinInsyncReplicas)
	}
	return set
}

// mayHaveSucceeded reports whether a call that failed with err may have taken effect anyway.
func mayHaveSucceeded(err error) bool {
	return slices.ContainsFunc(
		[]error{context.Canceled, context.DeadlineExceeded, client.OutcomeUnknown, client.ErrUnreachable},
		func(e error) bool { return errors.Is(err, e) })
}
