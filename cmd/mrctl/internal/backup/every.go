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

// retryPause is how long it takes until a backup is tried again that has failed; then twice as long, and so on, up to the interval.
const retryPause = time.Minute

// keeper makes backups again and again.
type keeper struct {
	*backupOptions
	cmd   *cobra.Command
	every time.Duration
	where string
	place backup.Place
	now   func() time.Time
	wait  func(ctx context.Context, until time.Time) // it ends with ctx
}

// run ends when it is told to, or when there has never been a backup and the first one fails: then what was typed is wrong, or what it
// needs is not there.
func (k *keeper) run(ctx context.Context) error {
	last, err := k.lastPoint(ctx)
	if err != nil {
		return err
	}
	next, pause := last.Add(k.every), min(retryPause, k.every)
	if now := k.now(); next.After(now) {
		k.say("the latest backup started at %s; the next backup is due at %s", stamp(last), stamp(next))
	}
	for {
		if k.wait(ctx, next); ctx.Err() != nil {
			k.say("stopped running scheduled backups; the completed backups remain in %s", k.where)
			return nil
		}
		began := k.now()
		err := k.once(ctx)
		switch {
		case ctx.Err() != nil:
			continue
		case err != nil && last.IsZero():
			return err
		case err != nil:
			next = k.now().Add(pause)
			pause = min(2*pause, k.every)
			k.say("backup failed: %v; the latest successful backup started at %s; retrying at %s", err, stamp(last), stamp(next))
			continue
		}
		last, pause = began, min(retryPause, k.every)
		if next = next.Add(k.every); !next.After(k.now()) { // it has taken longer, or there was a pause
			next = began.Add(k.every)
		}
	}
}

// lastPoint is when the last backup that is there was begun; the zero time if there is none.
func (k *keeper) lastPoint(ctx context.Context) (time.Time, error) {
	ask, cancel := context.WithTimeout(ctx, k.Timeout)
	defer cancel()
	m, err := backup.LoadFrom(ask, k.place)
	if backup.IsNone(err) {
		return time.Time{}, nil
	}
	if err != nil {
		return time.Time{}, err
	}
	return m.Latest().Began, nil
}

func (k *keeper) once(ctx context.Context) error {
	began := k.now()
	res, err := k.make(ctx, k.cmd, k.place)
	if err != nil {
		return err
	}
	for _, n := range res.Notes {
		k.say("%s", n)
	}
	v := addedView(k.where, res)
	v.Seconds = k.now().Sub(began).Seconds()
	if k.Output == "json" {
		return k.Print(k.cmd.OutOrStdout(), v, nil)
	}
	var records, bytes int64
	for _, t := range v.Topics {
		records, bytes = records+t.NewRecords, bytes+t.NewBytes
	}
	_, err = fmt.Fprintf(k.cmd.OutOrStdout(), "%s  backed up %d new records (%.1f MB) in %.1fs; restore points: %d (the oldest was created at %s)\n", stamp(v.Ended), records, float64(bytes)/1e6,
		v.Seconds, v.Points, stamp(res.Manifest.Points[0].Ended))
	return err
}

func (k *keeper) say(format string, args ...any) {
	fmt.Fprintf(k.cmd.ErrOrStderr(), "mrctl: "+format+"\n", args...)
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// waitUntil waits, by the wall clock: after a machine has slept, what is due is done.
func waitUntil(ctx context.Context, t time.Time) {
	const lookAgain = time.Minute
	for {
		left := time.Until(t.Round(0))
		if left <= 0 {
			return
		}
		timer := time.NewTimer(min(left, lookAgain))
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return
		}
	}
}

// make makes one backup, with a client of its own: the cluster may have other addresses by the next one.
func (b *backupOptions) make(ctx context.Context, cmd *cobra.Command, place backup.Place) (*backup.Result, error) {
	c, err := b.Open(ctx)
	if err != nil {
		return nil, err
	}
	var progress backup.Progress
	began := time.Now()
	shown := io.Discard
	if b.every == "" {
		shown = cmd.ErrOrStderr()
	}
	done := showProgress(shown, &progress)
	o := b.config
	o.Place, o.Timeout, o.Progress = place, b.Timeout, &progress
	res, err := backup.Backup(ctx, c, o)
	done()
	if err = errors.Join(err, c.Close()); err != nil {
		return nil, err
	}
	saySpeed(shown, "backed up", progress.State(), began)
	return res, nil
}
