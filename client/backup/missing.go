package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
)

// fileProblems holds an error that matches ErrDamaged for each unusable file of a backup, by name.
type fileProblems map[string]error

// neededFiles returns the size of each file that a restore from m can need, by name.
func (m *Manifest) neededFiles() map[string]int64 {
	sizes := map[string]int64{}
	if m.index.File != "" {
		sizes[m.index.File] = m.index.Bytes
	}

	for i := range m.Topics {
		for _, p := range m.Topics[i].Partitions {
			for _, g := range p.allCopies() {
				for _, s := range g.Segments {
					sizes[s.File] = s.Bytes
				}
			}
		}
	}

	for _, p := range m.Points {
		if p.file != nil {
			sizes[p.file.File] = p.file.Bytes
		}
	}
	return sizes
}

// findMissingFiles returns the needed files that are missing or have the wrong size. It opens each file
// that listing does not confirm, because a listing can be older than the manifest.
func findMissingFiles(ctx context.Context, p Place, needed map[string]int64, listing []File) (fileProblems, error) {
	unconfirmed := maps.Clone(needed)
	for _, f := range listing {
		if needed[f.Name] == f.Bytes {
			delete(unconfirmed, f.Name)
		}
	}

	problems := fileProblems{}
	for name, want := range unconfirmed { // the order does not matter
		file, size, err := p.Get(ctx, name)
		if err == nil {
			err = file.Close()
		}
		Moving(ctx)

		switch {
		case errors.Is(err, ErrDamaged):
			problems[name] = err
		case errors.Is(err, fs.ErrNotExist):
			problems[name] = corruptBackupError(name, "the file is missing")
		case err != nil:
			return nil, fmt.Errorf("check %s: %w", name, err)
		case size != want:
			problems[name] = corruptBackupError(name, "the file has %d bytes instead of %d", size, want)
		}
	}
	return problems, nil
}

// affecting returns the problems of the files that m needs, sorted by name.
func (p fileProblems) affecting(m *Manifest) (all []error) {
	if len(p) == 0 {
		return nil
	}

	needed := m.neededFiles()
	for _, name := range slices.Sorted(maps.Keys(p)) {
		if _, ok := needed[name]; ok {
			all = append(all, p[name])
		}
	}
	return all
}

// MissingFiles compares the manifest with a listing of the backup location. Each problem wraps
// [ErrDamaged], and describes a file that is missing or has the wrong size. Unlike Verify, it does not
// read the files.
func (r *Reader) MissingFiles(ctx context.Context) (problems []error, err error) {
	listing, err := r.location.List(ctx)
	if err != nil {
		return nil, fmt.Errorf("backup: %s: %w", r.location, err)
	}

	found, err := findMissingFiles(ctx, r.location, r.manifest.neededFiles(), listing)
	if err != nil {
		return nil, fmt.Errorf("backup: %s: %w", r.location, err)
	}
	return found.affecting(r.manifest), nil
}
