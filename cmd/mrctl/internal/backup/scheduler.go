package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client/backup"
)

// retryBackoffMin is the delay before a failed backup is retried. The delay doubles with each
// failure, up to the --every interval.
const retryBackoffMin = time.Minute

// backupScheduler runs a backup at the interval given with --every.
type backupScheduler struct {
	*backupOptions
	cmd         *cobra.Command
	interval    time.Duration
	location    string
	destination backup.Place
	now         func() time.Time
	waitUntil   func(ctx context.Context, until time.Time) // returns early if ctx ends
}

// run makes backups until ctx ends, and retries failed backups. The very first backup to a
// destination is not retried: run returns its error, because the command line or setup is probably
// wrong.
func (k *backupScheduler) run(ctx context.Context) error {
	last, err := k.lastBackupTime(ctx)
	if err != nil {
		return err
	}

	next := last.Add(k.interval)
	backoff := min(retryBackoffMin, k.interval)
	if now := k.now(); next.After(now) {
		k.logf("the latest backup started at %s; the next backup is due at %s", formatUTC(last), formatUTC(next))
	}

	for {
		k.waitUntil(ctx, next)
		if ctx.Err() != nil {
			k.logf("stopped running scheduled backups; the completed backups remain in %s", k.location)
			return nil
		}

		began := k.now()
		err := k.runOnce(ctx)
		switch {
		case ctx.Err() != nil:
			continue
		case err != nil && last.IsZero():
			return err
		case err != nil:
			next = k.now().Add(backoff)
			backoff = min(2*backoff, k.interval)
			k.logf("backup failed: %v; the latest successful backup started at %s; retrying at %s",
				err, formatUTC(last), formatUTC(next))
			continue
		}

		last = began
		backoff = min(retryBackoffMin, k.interval)

		// If the next backup is already overdue, schedule it one interval after the start of the
		// backup that just finished.
		next = next.Add(k.interval)
		if !next.After(k.now()) {
			next = began.Add(k.interval)
		}
	}
}

// lastBackupTime returns when the latest backup at the destination started, or the zero time if
// there is none.
func (k *backupScheduler) lastBackupTime(ctx context.Context) (time.Time, error) {
	loadCtx, cancel := context.WithTimeout(ctx, k.Timeout)
	defer cancel()

	began, err := backup.LastBegan(loadCtx, k.destination)
	if backup.IsNone(err) {
		return time.Time{}, nil
	}
	return began, err
}

func (k *backupScheduler) runOnce(ctx context.Context) error {
	began := k.now()
	res, err := k.runBackup(ctx, k.cmd, k.destination)
	if res == nil {
		return err
	}

	// The run has added a restore point, so an early retry would only push out an older one.
	if err != nil {
		k.logf("backup failed: %v", err)
	}

	for _, n := range res.Notes {
		k.logf("%s", n)
	}

	v := newBackupRunJSON(k.location, res)
	v.ElapsedSeconds = k.now().Sub(began).Seconds()
	if k.OutputFormat == "json" {
		return k.PrintJSONOrText(k.cmd.OutOrStdout(), v, nil)
	}

	var records, bytes int64
	for _, t := range v.Topics {
		records = records + t.NewRecords
		bytes = bytes + t.NewBytes
	}

	_, err = fmt.Fprintf(k.cmd.OutOrStdout(),
		"%s  backed up %d new records (%.1f MB) in %.1fs; restore points: %d (the oldest was created at %s)\n",
		formatUTC(v.FinishedAt), records, float64(bytes)/1e6,
		v.ElapsedSeconds, v.RestorePointCount, formatRestoreTime(res.Points[0].Ended))
	return err
}

func (k *backupScheduler) logf(format string, args ...any) {
	fmt.Fprintf(k.cmd.ErrOrStderr(), "mrctl: "+format+"\n", args...)
}

func formatUTC(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// waitUntil blocks until the wall clock reaches t or ctx ends. It checks the wall clock every
// minute, so that an overdue backup starts soon after the machine resumes from sleep.
func waitUntil(ctx context.Context, t time.Time) {
	const recheckInterval = time.Minute
	for {
		left := time.Until(t.Round(0))
		if left <= 0 {
			return
		}

		timer := time.NewTimer(min(left, recheckInterval))
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return
		}
	}
}

// runBackup makes one backup. It opens a new client each time, because the cluster's addresses may
// change between scheduled backups.
func (b *backupOptions) runBackup(
	ctx context.Context, cmd *cobra.Command, destination backup.Place,
) (*backup.Result, error) {
	c, err := b.OpenClient(ctx)
	if err != nil {
		return nil, err
	}

	var progress backup.Progress
	began := time.Now()
	shown := io.Discard
	if b.intervalFlag == "" {
		shown = cmd.ErrOrStderr()
	}

	done := showProgress(shown, &progress)
	o := b.clientBackupOptions
	o.Place = destination
	o.Timeout = b.Timeout
	o.Progress = &progress
	o.NoManifest = true

	res, err := backup.Backup(ctx, c, o)
	done()
	if err = errors.Join(err, c.Close()); res == nil {
		return nil, err
	}

	printThroughput(shown, "backed up", progress.State(), began)
	return res, err
}
