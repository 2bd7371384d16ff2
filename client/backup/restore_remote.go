package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/multiraftd/multiraftd/client"
)

// RemoteOptions configures [RestoreFromRemote].
type RemoteOptions struct {
	// RestoreOptions.Dir or Place is the location of the tiered storage, optionally followed by the old
	// cluster's ID. A Place must be a [PrefixLister]. Until must be zero.
	RestoreOptions
	// SkipDamaged has the same effect as RestoreOptions.SkipDamaged.
	SkipDamaged bool
}

// PrefixLister is a [Place] that can list a part of its files.
type PrefixLister interface {
	// ListPrefix calls each for every file under a prefix that is empty or ends in a slash. It returns the first
	// error of each.
	ListPrefix(ctx context.Context, prefix string, each func(name string) error) error
}

var _ PrefixLister = directoryBackupLocation{}

// RestoreFromRemote rebuilds the tiered topics of another cluster from its bucket alone, with their names,
// settings, offsets and ACLs. It only reads that bucket, and leaves out aborted and deleted records. Consumer
// groups continue at or before where they were, and queues deliver every record again. Each Partition.End of
// the result is where the rebuilt partition ends.
//
// It verifies, resumes and fails like [Restore].
func RestoreFromRemote(ctx context.Context, c *client.Client, o RemoteOptions) ([]Restored, error) {
	if !o.Until.IsZero() {
		return nil, errors.New("restore: tiered storage has no earlier states, so it cannot be restored up to a time")
	}
	o.SkipDamaged = o.SkipDamaged || o.RestoreOptions.SkipDamaged
	o.RestoreOptions.SkipDamaged = o.SkipDamaged
	if o.Note == nil {
		o.Note = func(string) {}
	}

	// Unlike a backup, the source is watched while it is listed and checked too.
	o.Progress = cmp.Or(o.Progress, new(Progress))
	ctx, stop := o.Progress.startWatchdog(ctx, o.Timeout)
	defer stop()

	a, err := openRemote(ctx, c, &o)
	var restored []Restored
	if err == nil {
		restored, err = (&restoreRun{openedBackup: a, client: c, options: o.RestoreOptions}).run(ctx)
	}
	if errors.Is(err, ErrDamaged) && !o.SkipDamaged && !errors.Is(err, errCatalog) {
		err = fmt.Errorf("%w\nrestore the files from an earlier version of the bucket, select other topics with "+
			"--topic, or restore only the intact records with --skip-damaged", err)
	}
	return restored, cancellationCause(ctx, err)
}

func openRemote(ctx context.Context, c *client.Client, o *RemoteOptions) (*openedBackup, error) {
	location := resolveBackupLocation(o.Dir, o.Place)
	lister, ok := location.(PrefixLister)
	if !ok {
		return nil, fmt.Errorf("restore: %s cannot list its files by prefix", location)
	}

	callCtx, cancel := withTimeout(ctx, o.Timeout)
	status, err := c.ClusterStatus(callCtx)
	cancel()
	if err != nil {
		return nil, err
	}

	s := newRemoteSource(location, lister, o)
	if err := s.loadCatalog(ctx, status.GetClusterId()); err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	o.Note(fmt.Sprintf("restoring the tiered topics that cluster %s had at %s",
		s.catalog.Cluster, s.catalog.WrittenAt.Format(time.RFC3339)))

	a := &openedBackup{backupLocation: location, progress: o.Progress, remote: s}
	a.isProtectionUnknown = s.catalog.Access == nil
	if a.manifest, err = s.buildManifest(ctx, o.Topics, a.progress); err != nil {
		return nil, fmt.Errorf("restore: nothing was restored: %w", err)
	}
	return a, nil
}
