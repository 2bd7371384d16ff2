package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/clusterversion"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// concurrentPartitionsMax is how many partitions are copied or restored concurrently.
	concurrentPartitionsMax = 4
	// startOffsetUnset is the value of Partition.Start for a partition that has not been copied
	// yet.
	startOffsetUnset = -1
	// copyTriesMax limits the attempts to copy one partition. A copy starts over if retention
	// deletes records, or compaction removes a tombstone, before they have been copied.
	copyTriesMax = 5
	// metadataLeaderTimeout limits the wait for the metadata leader's list of topics.
	metadataLeaderTimeout = 15 * time.Second
)

// Options configures [Backup].
type Options struct {
	// Dir is the backup directory. If Incremental or Keep is set, it may hold an earlier backup of
	// the same cluster. Otherwise it must be empty or not exist.
	Dir string
	// Place is the backup location. If it is nil, Dir is used.
	Place Place
	// Topics lists the topics to back up. The default is all topics.
	Topics []string
	// Incremental adds new records to the existing backup, or creates the backup if none exists.
	Incremental bool
	// Keep is the number of restore points to keep, including the one that this call creates. A
	// restore point is the state of the cluster at one backup run. Data that no remaining restore
	// point needs is deleted. [KeepAll] keeps every restore point.
	//
	// If Keep is 0, the behavior depends on the existing backup:
	//
	//   - If it has restore points, Backup adds one and deletes nothing.
	//   - Otherwise, Backup creates no restore point. It deletes data only when a new full copy of
	//     a compacted partition replaces the old copy.
	Keep int
	// NoConsumers omits queues, and the committed offsets of consumer groups.
	NoConsumers bool
	// NoSchemas omits the schema registry's topic, _schemas, unless Topics names it. Otherwise every
	// backup has that topic, if the cluster does.
	NoSchemas bool
	// NoUsers omits users, ACLs and quotas, except the deny ACLs that protect topics.
	NoUsers bool
	// StaleMetadata allows a backup while the metadata leader does not respond. It can then lack the
	// newest topics, partitions and queues, including records that belong to its committed offsets.
	StaleMetadata bool
	// Timeout limits each request to the cluster, and the wait for open transactions. The backup
	// also fails with [ErrStalled] if it makes no progress for twice this long. 0 means no timeout.
	Timeout time.Duration
	// Progress, if not nil, is updated while the backup runs.
	Progress *Progress
	// NoManifest leaves Result.Manifest nil. Filling it reads every restore point into memory, so
	// set NoManifest if Result.Latest and Result.Points are enough.
	NoManifest bool
}

// KeepAll is the value of Options.Keep that keeps every restore point.
const KeepAll = -1

// Result describes a completed backup.
type Result struct {
	Manifest *Manifest         // the new manifest with all restore points; see Options.NoManifest
	Added    map[uint64]Amount // what this call to Backup copied, by topic ID
	Notes    []string          // warnings to show to the user
	// Holdback describes what the backup lacks because transactions stayed open for longer than
	// Options.Timeout. It is nil if nothing was held back.
	Holdback *Holdback
	// Latest is the state that this call to Backup stored, as [Manifest.Latest] returns it.
	Latest *Manifest
	// Points lists the restore points, oldest first.
	Points []PointSummary
}

// Amount is a number of records and their size in bytes.
type Amount struct{ Records, Bytes int64 }

// Backup copies topics, committed offsets, users and ACLs from a cluster to a backup location. If
// it fails, any existing backup stays intact. It then removes the files that it wrote, unless the
// location may still store the new manifest.
//
// If the existing backup lacks a file, Backup copies its records again. If that is impossible, it
// still stores the new records, and returns the Result together with an error that matches
// [ErrDamaged]. After any other error, the Result is nil.
//
// The error can match [ErrNotEmpty], [ErrOtherCluster], [ErrRetired], [ErrShorter], [ErrStalled],
// [ErrChanged] or a [client.Reason].
func Backup(ctx context.Context, c *client.Client, o Options) (*Result, error) {
	if o.Progress == nil {
		o.Progress = &Progress{}
	}

	ctx, stop := o.Progress.startWatchdog(o.Progress.attachToContext(ctx), o.Timeout)
	defer stop()

	t, old, err := openBackupDestination(ctx, resolveBackupLocation(o.Dir, o.Place),
		o.Incremental || o.Keep != 0, o.Progress)
	if err != nil {
		return nil, cancellationCause(ctx, err)
	}

	b := &backupRun{
		client:           c,
		options:          o,
		destination:      t,
		oldManifest:      old,
		lostFiles:        fileProblems{},
		progress:         o.Progress,
		hasRestorePoints: o.Keep != 0 || old != nil && len(old.Points) > 0,
	}

	m, outcome, err := b.backUpAndCommitManifest(ctx)
	if err != nil {
		err = t.cleanUpAfter(ctx, outcome, err)
	}

	if unlockErr := t.unlock(outcome != commitRefused); err == nil && unlockErr != nil {
		err = fmt.Errorf("backup: %w", unlockErr)
	}
	if err != nil {
		return nil, err
	}

	err = b.checkNoFileLost(m)
	m.dropUnreadPoints()
	return &b.result, err
}

// backupRun holds the state of one call to Backup.
type backupRun struct {
	client      *client.Client
	options     Options
	destination *backupDestination
	oldManifest *Manifest
	oldPoints   []Point // unlike oldManifest.Points, includes the latest points if they are damaged
	lostFiles   fileProblems
	progress    *Progress
	result      Result
	// Whether the state at each backup run is kept, so that it can be restored.
	hasRestorePoints bool

	committedOffsets   committedOffsetSnapshot
	queuesByTopic      map[uint64][]Queue
	restorePointTopics []Topic // topics of the restore point that this run creates

	unselectedTopics       []uint64 // IDs of the cluster's topics that Options.Topics omits
	isTopicListStale       bool     // the list of topics is not the metadata leader's
	recoveryAtStart        uint64   // number of the cluster's latest disaster recovery when the run started
	knownRecoveries        []uint64 // disaster recoveries that were certainly not undone
	startedWithoutRegistry bool     // the cluster had no topic _schemas when the topics were chosen
	unstablePartitions     map[topicPartition]BlockedPartition
	history                offsetHistory
}

func (b *backupRun) backUpAndCommitManifest(ctx context.Context) (*Manifest, commitOutcome, error) {
	m, err := b.copyClusterData(ctx)
	if err != nil {
		return nil, commitRefused, cancellationCause(ctx, err)
	}

	// With whole seconds, a restore could not tell this point's time from the start of that second.
	m.Ended = time.Now().UTC().Truncate(time.Millisecond)
	if !b.hasRestorePoints {
		m.dropReplacedPartitionCopies()
	} else if err := b.addRestorePoint(ctx, m); err != nil {
		return nil, commitRefused, cancellationCause(ctx, err)
	}

	if b.oldManifest != nil && b.oldManifest.hasIndex() {
		m.Unused = append(m.Unused, Unused{File: b.oldManifest.index.File, Since: m.Ended})
	}

	var gone []string
	m.Unused, gone = splitExpiredFiles(m.Unused, m.Ended)
	var outcome commitOutcome
	err = b.destination.trackWriteIO(func() (err error) {
		outcome, err = b.storeManifest(ctx, m)
		return err
	})
	if err != nil {
		return nil, outcome, fmt.Errorf("backup: %w", cancellationCause(ctx, err))
	}

	b.removeUnusedFiles(ctx, m, gone)
	b.result.Latest, b.result.Points = m.Latest(), m.pointSummaries()
	if !b.options.NoManifest {
		b.loadAllPoints(ctx, m)
		b.result.Manifest = m
	}
	return m, commitDone, nil
}

// storeManifest stores the files that describe the backup, and manifest.json last.
func (b *backupRun) storeManifest(ctx context.Context, m *Manifest) (commitOutcome, error) {
	content, err := b.destination.storeIndex(ctx, m)
	if err != nil {
		return commitRefused, err
	}
	if err := m.validate(); err != nil {
		return commitRefused, fmt.Errorf("the new manifest failed validation: %w", err)
	}
	if err := b.storeHistory(ctx, m); err != nil {
		return commitRefused, err
	}
	return b.destination.commitManifest(ctx, m, content)
}

// copyClusterData copies the cluster's data to the backup location and returns the new manifest,
// without storing the manifest.
func (b *backupRun) copyClusterData(ctx context.Context) (*Manifest, error) {
	if err := b.findLostFiles(ctx); err != nil {
		return nil, err
	}
	if err := b.loadLatestPoint(ctx); err != nil {
		return nil, err
	}

	m, chosen, err := b.prepareManifestAndTopics(ctx)
	if err != nil {
		return nil, err
	}
	if err := b.repairSegments(ctx, m); err != nil {
		return nil, err
	}
	if err := b.mergeSegments(ctx, m); err != nil {
		return nil, err
	}
	if err := b.readUsersAndACLs(ctx, m); err != nil {
		return nil, err
	}
	if err := b.readDefaults(ctx, m); err != nil {
		return nil, err
	}
	if err := b.loadHistory(ctx); err != nil {
		return nil, err
	}
	if err := b.awaitOpenTransactions(ctx, chosen); err != nil {
		return nil, err
	}
	return m, b.copyAllPartitions(ctx, m, chosen)
}

// splitExpiredFiles splits the files that no restore point needs into two lists. A file is expired,
// and can be deleted, once it has been unused for its grace period. The other files must be kept.
func splitExpiredFiles(unused []Unused, now time.Time) (keep []Unused, expired []string) {
	for _, u := range unused {
		gracePeriod := unusedFileGracePeriod
		if strings.HasPrefix(u.File, indexPrefix) {
			gracePeriod = unusedIndexGracePeriod
		}

		if now.Sub(u.Since) < gracePeriod {
			keep = append(keep, u)
		} else {
			expired = append(expired, u.File)
		}
	}
	return keep, expired
}

// removeUnusedFiles deletes the files that the backup no longer needs. A failure only wastes space,
// so it adds a warning to Result.Notes instead of failing the backup.
func (b *backupRun) removeUnusedFiles(ctx context.Context, m *Manifest, expired []string) {
	if b.oldManifest == nil {
		expired = append(expired, unfinishedBackupFileName)
	}

	expired = append(expired, b.destination.orphanedFiles(m)...)
	expired = append(expired, b.obsoleteHistoryFiles()...)
	err := b.destination.trackWriteIO(func() error {
		var errs []error
		for _, name := range expired {
			errs = append(errs, b.destination.Remove(ctx, name))
			Moving(ctx)
		}
		return errors.Join(append(errs, b.destination.abortAbandonedUploads(ctx))...)
	})
	if err != nil {
		b.addWarning("unused backup files could not be removed: %v", err)
	}
}

// cancellationCause returns the cause of the cancellation of ctx if err is context.Canceled, and
// otherwise err.
func cancellationCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil && errors.Is(err, context.Canceled) {
		return cause
	}
	return err
}

// prepareManifestAndTopics returns the initial version of the new manifest, and the topics to copy.
// The manifest starts as a copy of the previous one, updated with the current configuration of
// those topics. It also reads the committed offsets and the queues.
func (b *backupRun) prepareManifestAndTopics(ctx context.Context) (*Manifest, []*multiraftv1.TopicSummary, error) {
	callCtx, cancel := withTimeout(ctx, b.options.Timeout)
	defer cancel()

	st, err := b.client.ClusterStatus(callCtx)
	if err != nil {
		return nil, nil, err
	}

	if err := clusterversion.Check(st.GetVersion(), client.UpgradeIncomplete); err != nil {
		return nil, nil, fmt.Errorf("backup: %w", err)
	}
	if err := checkOutsideRemoteStorage(b.destination.Place, st.GetRemoteStorage()); err != nil {
		return nil, nil, err
	}

	b.recoveryAtStart, b.knownRecoveries = st.GetRecovery(), st.GetPartitionRecoveries()
	m, err := b.newManifest(st.GetClusterId())
	if err != nil {
		return nil, nil, err
	}

	// Read the offsets first, so that the list includes every topic and partition with records that
	// were committed with them.
	err = b.readCommittedOffsets(ctx)
	if err != nil {
		return nil, nil, err
	}

	err = b.readQueues(ctx)
	if err != nil {
		return nil, nil, err
	}

	topics, mayBeStale, err := b.listTopics(ctx)
	if err != nil {
		return nil, nil, err
	}

	warnIfResponseNearLimit(b, topics, "the descriptions of the topics", "delete unused topics")
	b.isTopicListStale = mayBeStale
	if mayBeStale && !b.options.StaleMetadata {
		return nil, nil, fmt.Errorf("backup: %w: the metadata leader did not list the topics, and another node's "+
			"list can lack the newest topics, partitions and queues; run the backup again when mrctl cluster health "+
			"passes, or pass --stale-metadata to give those up", ErrRefused)
	}
	if mayBeStale {
		b.addWarning("the metadata leader did not list the topics, so the backup can lack new topics and " +
			"partitions, including records that were committed with the stored offsets")
	}

	chosen, err := b.selectTopics(topics)
	if err == nil {
		chosen, err = b.chooseSchemasTopic(ctx, topics, chosen)
	}
	if err != nil {
		return nil, nil, err
	}

	if err := b.checkUnselectedTopicsUnchanged(ctx, topics, chosen); err != nil {
		return nil, nil, err
	}

	if err := b.checkNoTopicLost(ctx, chosen); err != nil {
		return nil, nil, err
	}

	if err := b.addOrUpdateTopics(m, chosen); err != nil {
		return nil, nil, err
	}

	b.warnAboutDeletedTopics(topics)
	return m, chosen, nil
}

// listTopics returns the metadata leader's list of topics. It falls back to any node's list,
// because a cluster whose metadata has lost its quorum must still be able to make a backup.
func (b *backupRun) listTopics(ctx context.Context) (topics []*multiraftv1.TopicSummary, mayBeStale bool, err error) {
	defer b.progress.progressEventCount.Add(1)

	timeout := metadataLeaderTimeout
	if b.options.Timeout > 0 {
		timeout = min(timeout, b.options.Timeout)
	}

	leaderCtx, cancelLeader := context.WithTimeout(ctx, timeout)
	defer cancelLeader()

	topics, leaderErr := b.client.ListTopicsFromLeader(leaderCtx)
	if leaderErr == nil {
		return topics, false, nil
	}

	b.progress.progressEventCount.Add(1)
	callCtx, cancel := withTimeout(ctx, b.options.Timeout)
	defer cancel()

	topics, err = b.client.ListTopics(callCtx)
	if err == nil && len(topics) == 0 {
		// A node has no metadata after it has joined, or after a disaster recovery, until it reaches the leader.
		err = fmt.Errorf("backup: the node that responded knows no topics, and the metadata leader did not "+
			"confirm that: %w", leaderErr)
	}
	return topics, true, err
}

func (b *backupRun) newManifest(cluster string) (*Manifest, error) {
	began := time.Now().UTC().Truncate(time.Second)
	m := &Manifest{Format: formatName, Cluster: cluster, Began: began, Topics: []Topic{}}
	if b.oldManifest == nil {
		id := make([]byte, 16)
		if _, err := rand.Read(id); err != nil {
			return nil, fmt.Errorf("backup: generate backup ID: %w", err)
		}
		m.ID = hex.EncodeToString(id)
		return m, nil
	}

	if b.oldManifest.Cluster != cluster {
		return nil, fmt.Errorf(
			"backup: %s: %w: the backup's cluster ID is %s, but this cluster's ID is %s; choose another location",
			b.destination.displayName, ErrOtherCluster, b.oldManifest.Cluster, cluster)
	}

	m.ID = b.oldManifest.ID
	m.Topics = slices.Clone(b.oldManifest.Topics)
	m.Points = b.oldPoints
	m.Unused = slices.Clone(b.oldManifest.Unused)
	for i := range m.Topics { // deep copy, so that the old manifest stays unchanged
		m.Topics[i].Partitions = slices.Clone(m.Topics[i].Partitions)
	}

	if b.hasRestorePoints && len(m.Points) == 0 {
		m.convertToFirstRestorePoint(b.oldManifest)
	}
	return m, nil
}

func (b *backupRun) selectTopics(topics []*multiraftv1.TopicSummary) ([]*multiraftv1.TopicSummary, error) {
	if len(b.options.Topics) == 0 {
		return slices.DeleteFunc(slices.Clone(topics), (*multiraftv1.TopicSummary).GetInternal), nil
	}

	var chosen []*multiraftv1.TopicSummary
	for _, name := range dedupeNames(b.options.Topics) {
		i := slices.IndexFunc(topics, func(t *multiraftv1.TopicSummary) bool { return t.GetName() == name })
		if i < 0 {
			return nil, fmt.Errorf("backup: topic %s does not exist in the cluster", name)
		}
		if topics[i].GetInternal() {
			return nil, fmt.Errorf("backup: topic %s is internal, and the nodes rebuild it from the committed "+
				"offsets; leave it out", name)
		}
		chosen = append(chosen, topics[i])
	}

	for _, t := range topics {
		if !slices.Contains(chosen, t) {
			b.unselectedTopics = append(b.unselectedTopics, t.GetTopicId())
		}
	}

	return chosen, nil
}

// addOrUpdateTopics calls addOrUpdateTopic for each chosen topic that can continue the backup.
func (b *backupRun) addOrUpdateTopics(m *Manifest, chosen []*multiraftv1.TopicSummary) error {
	isStoredName := map[string]bool{}
	for _, name := range m.topicNames() {
		isStoredName[name] = true
	}

	// In ID order, new topics are appended to m.Topics instead of being inserted.
	byID := func(a, b *multiraftv1.TopicSummary) int { return cmp.Compare(a.GetTopicId(), b.GetTopicId()) }
	for _, t := range slices.SortedFunc(slices.Values(chosen), byID) {
		if err := b.checkNoPartitionLost(m, t); err != nil {
			return err
		}
		if _, ok := m.topicByID(t.GetTopicId()); !ok && isStoredName[t.GetName()] && !b.hasRestorePoints {
			return fmt.Errorf("backup: topic %s was deleted and re-created since the last backup; "+
				"start a new backup in another location", t.GetName())
		}
		if err := m.addOrUpdateTopic(t, b.hasRestorePoints); err != nil {
			return err
		}
	}
	return nil
}

// addOrUpdateTopic adds topic t to the manifest, without any records. If the manifest already has
// the topic, it updates the topic's configuration.
func (m *Manifest) addOrUpdateTopic(t *multiraftv1.TopicSummary, hasRestorePoints bool) error {
	at, ok := m.topicIndex(t.GetTopicId())
	if !ok {
		m.Topics = slices.Insert(m.Topics, at, Topic{ID: t.GetTopicId()})
	}

	entry := &m.Topics[at]
	had := uint32(len(entry.Partitions))
	if ok && had != t.GetPartitions() && !hasRestorePoints {
		return fmt.Errorf("backup: topic %s has %d partitions in the cluster but %d in the backup; "+
			"start a new backup in another location", t.GetName(), t.GetPartitions(), had)
	}

	for p := had; p < t.GetPartitions(); p++ {
		entry.Partitions = append(entry.Partitions, Partition{
			Partition: p,
			Start:     startOffsetUnset,
			Segments:  []Segment{},
		})
	}

	entry.Name = t.GetName()
	entry.Replicas = t.GetReplicas()
	entry.Compacting = t.GetCompacting()
	entry.CopyStartMillis = t.GetCopyStartMs()
	entry.RetentionMillis = t.GetRetention().GetRetentionMs()
	entry.RetentionBytes = t.GetRetention().GetRetentionBytes()
	entry.Settings = map[string]string{}
	for _, s := range t.GetSettings() {
		entry.Settings[s.GetName()] = s.GetValue()
	}
	return nil
}

// warnAboutDeletedTopics warns about topics that are in the previous backup but no longer in the
// cluster.
func (b *backupRun) warnAboutDeletedTopics(topics []*multiraftv1.TopicSummary) {
	if b.oldManifest == nil {
		return
	}

	isListed := map[uint64]bool{}
	for _, t := range topics {
		isListed[t.GetTopicId()] = true
	}

	var gone []string
	for _, t := range b.oldManifest.Latest().Topics {
		if !isListed[t.ID] {
			gone = append(gone, t.Name)
		}
	}

	if len(gone) > 0 && b.isTopicListStale {
		b.addWarning("these topics were not listed, so they keep the state of the previous backup: %s",
			formatTruncatedList(gone))
	} else if len(gone) > 0 {
		keptIn := "the backup"
		if b.hasRestorePoints {
			keptIn = "earlier restore points"
		}
		b.addWarning("these topics were deleted from the cluster but remain in %s: %s",
			keptIn, formatTruncatedList(gone))
	}
}

func (b *backupRun) addWarning(format string, args ...any) {
	b.result.Notes = append(b.result.Notes, fmt.Sprintf(format, args...))
}

func withTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if d <= 0 {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, d)
}
