package backup

import (
	"cmp"
	"context"
	"fmt"
	"time"
)

// Reader reads a backup one restore point at a time. Unlike [LoadFrom], it does not hold all
// restore points in memory. It describes the backup as it was when [Open] was called, and needs no
// cleanup.
type Reader struct {
	// ID, Cluster, Began and Ended have the same meaning as in [Manifest].
	ID, Cluster  string
	Began, Ended time.Time
	// Points lists the restore points, oldest first.
	Points []PointSummary

	location Place
	manifest *Manifest
}

// PointSummary describes a restore point without its contents.
type PointSummary struct {
	Began   time.Time `json:"began"`
	Ended   time.Time `json:"ended"`
	Topics  int       `json:"topics"`
	Records int64     `json:"records"`
}

// Open reads and validates the manifest of a backup. It reads no restore point that has its own
// file.
func Open(ctx context.Context, p Place) (*Reader, error) {
	a, err := openBackup(ctx, p, nil)
	if err != nil {
		return nil, err
	}

	m := a.manifest
	return &Reader{
		ID: m.ID, Cluster: m.Cluster, Began: m.Began, Ended: m.Ended, Points: m.pointSummaries(),
		location: p, manifest: m,
	}, nil
}

// Point returns the restore point that r.Points[i] describes.
func (r *Reader) Point(ctx context.Context, i int) (*Point, error) {
	if i < 0 || i >= len(r.manifest.Points) {
		return nil, fmt.Errorf("backup: %s: restore point %d does not exist; the backup has %d",
			r.location, i, len(r.manifest.Points))
	}

	p, err := r.manifest.readPoint(ctx, r.location, i)
	if err != nil {
		return nil, fmt.Errorf("backup: %s: %w", r.location, err)
	}
	return p, nil
}

// Latest returns the state at the latest backup run, as [Manifest.Latest] does.
func (r *Reader) Latest(ctx context.Context) (*Manifest, error) {
	m, err := r.manifest.readLatest(ctx, r.location)
	if err != nil {
		return nil, fmt.Errorf("backup: %s: %w", r.location, err)
	}
	return m, nil
}

// Holdback is like [LoadHoldback].
func (r *Reader) Holdback(ctx context.Context) (*Holdback, error) {
	return LoadHoldback(ctx, r.location, r.manifest)
}

// Verify checks every file of the backup, as [VerifyIn] does. progress may be nil.
func (r *Reader) Verify(ctx context.Context, progress *Progress) (problems []error, err error) {
	a := &openedBackup{backupLocation: r.location, manifest: r.manifest, progress: cmp.Or(progress, &Progress{})}
	return a.verifyAll(ctx, func(i int) error {
		_, err := r.manifest.readPoint(ctx, r.location, i)
		return err
	})
}

// LastBegan returns the start time of the latest backup run. It reads only manifest.json, so it is
// fast for a backup of any size.
func LastBegan(ctx context.Context, p Place) (time.Time, error) {
	m, err := readManifest(ctx, p)
	if err != nil {
		return time.Time{}, err
	}
	return m.Began, nil
}

// Load reads and validates the manifest of the backup in dir, with all its restore points. It does
// not check the segment files. [Open] needs less time and memory if there are many restore points.
func Load(dir string) (*Manifest, error) { return LoadFrom(context.Background(), Folder(dir)) }

// LoadFrom is like [Load], but reads from any [Place].
func LoadFrom(ctx context.Context, p Place) (*Manifest, error) {
	a, err := openBackup(ctx, p, nil)
	if err != nil {
		return nil, err
	}

	for i := range a.manifest.Points {
		if err := a.manifest.loadPoint(ctx, p, i); err != nil {
			return nil, fmt.Errorf("backup: %s: %w", p, err)
		}
	}
	return a.manifest, nil
}
