package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// errRecoveredDuringBackup means that a topic which disappeared during the run may have been lost, not deleted.
var errRecoveredDuringBackup = errors.New("backup: a topic disappeared while the cluster underwent a disaster " +
	"recovery; run the backup again")

// checkNoTopicLost returns an error if the new restore point would omit a backed-up topic that may not have been
// deleted. The topic's only copy would otherwise expire with the older restore points.
func (b *backupRun) checkNoTopicLost(ctx context.Context, chosen []*multiraftv1.TopicSummary) error {
	omitted := b.omittedTopics(chosen)
	if len(omitted) == 0 {
		return nil
	}
	if b.isTopicListStale {
		return fmt.Errorf("backup of %s: a node without a metadata leader lists another topic with this name, "+
			"which may be older than the backed-up one; keep this backup, and use another location until the "+
			"metadata has a leader", omitted[0].Name)
	}
	if err := b.checkNoRecoveryDuringRun(ctx); err != nil {
		return err
	}

	// A deletion does not rule out a loss: the recovery may have truncated the topic, or lost its undeletion.
	for _, t := range omitted {
		if slices.ContainsFunc(t.Partitions, func(p Partition) bool { return p.Recovery != b.recoveryAtStart }) {
			return fmt.Errorf("backup of %s: %w: the backed-up topic no longer exists, and a disaster recovery may "+
				"have removed it or its records; keep this backup and start a new backup in another location",
				t.Name, ErrShorter)
		}
	}
	return nil
}

// omittedTopics returns the topics of the latest restore point that the new one would not have.
func (b *backupRun) omittedTopics(chosen []*multiraftv1.TopicSummary) (omitted []*Topic) {
	if !b.hasRestorePoints || b.oldManifest == nil {
		return nil
	}

	isIDChosen, isNameChosen := map[uint64]bool{}, map[string]bool{}
	for _, t := range chosen {
		isIDChosen[t.GetTopicId()], isNameChosen[t.GetName()] = true, true
	}

	for _, t := range b.oldManifest.Latest().Topics {
		stored, ok := b.oldManifest.topicByID(t.ID) // a restore point has no recovery numbers
		if ok && !isIDChosen[t.ID] && (isNameChosen[t.Name] || b.copiesAllTopics()) {
			omitted = append(omitted, stored)
		}
	}
	return omitted
}

// checkNoRecoveryDuringRun must succeed before the run treats a missing topic as deleted.
func (b *backupRun) checkNoRecoveryDuringRun(ctx context.Context) error {
	ctx, cancel := withTimeout(ctx, b.options.Timeout)
	defer cancel()
	defer b.progress.progressEventCount.Add(1)

	status, err := b.client.ClusterStatus(ctx)
	if err == nil && status.GetRecovery() != b.recoveryAtStart {
		return errRecoveredDuringBackup
	}
	return err
}

// checkNoPartitionLost returns ErrShorter if a topic has fewer partitions than its backup.
func (b *backupRun) checkNoPartitionLost(m *Manifest, t *multiraftv1.TopicSummary) error {
	stored, ok := m.topicByID(t.GetTopicId())
	if !ok || b.isTopicListStale || len(stored.Partitions) <= int(t.GetPartitions()) {
		return nil
	}
	return fmt.Errorf("backup of %s: %w: the backup has %d partitions, but the topic has only %d; "+
		"keep this backup and start a new backup in another location",
		t.GetName(), ErrShorter, len(stored.Partitions), t.GetPartitions())
}
