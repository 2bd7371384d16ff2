package backup

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/multiraftd/multiraftd/internal/async"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// checkOutsideRemoteStorage rejects a backup location that overlaps with the cluster's remote storage,
// which may be "". The cluster and the backup each delete the files that they do not need.
func checkOutsideRemoteStorage(p Place, remote string) error {
	location := p.String()
	if _, isDir := p.(directoryBackupLocation); isDir {
		var err error
		if location, err = filepath.Abs(location); err != nil {
			return err
		}
	}

	if filepath.IsAbs(location) && filepath.IsAbs(remote) {
		location, remote = resolveLinks(location), resolveLinks(remote)
	}

	asPrefix := func(path string) string { return strings.TrimSuffix(filepath.ToSlash(path), "/") + "/" }
	a, b := asPrefix(location), asPrefix(remote)
	if remote != "" && (strings.HasPrefix(a, b) || strings.HasPrefix(b, a)) {
		return fmt.Errorf("the backup location %s overlaps with the cluster's remote storage %s; "+
			"choose another location, preferably in another bucket", location, remote)
	}
	return nil
}

// resolveLinks resolves the symbolic links in the part of an absolute path that exists on this machine.
func resolveLinks(path string) string {
	if resolved, err := filepath.EvalSymlinks(path); err == nil {
		return resolved
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(resolveLinks(parent), filepath.Base(path))
	}
	return path
}

// countUploadsAsProgress keeps the watchdog from ending a restore while the cluster frees its disks by
// moving the topic's records to the bucket.
func (r *restoreRun) countUploadsAsProgress(ctx context.Context, topic string) (stop func()) {
	// A smaller backlog may wait for more records, and does not pause a restore.
	const backlogBytesMin = 1 << 20
	isUploading := func(p *multiraftv1.PartitionInfo) bool {
		return p.GetTiering().GetBacklogBytes() >= backlogBytesMin && p.GetTiering().GetProblem() == ""
	}

	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for async.Sleep(ctx, r.options.Timeout/watchdogChecksPerTimeout) {
			// An error is no progress, which the watchdog reports.
			if d, err := r.client.Describe(ctx, topic, true); err == nil &&
				slices.ContainsFunc(d.GetPartitions(), isUploading) {
				r.progress.progressEventCount.Add(1)
			}
		}
	})

	return func() {
		cancel()
		watcher.Wait()
	}
}
