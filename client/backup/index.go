package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"time"
)

const (
	// indexFormatVersion is the format version in which manifest.json only names an index file, and
	// each restore point has its own file.
	indexFormatVersion = 9

	// unusedIndexGracePeriod replaces unusedFileGracePeriod for an index file, which a reader opens
	// immediately after the manifest.
	unusedIndexGracePeriod = time.Hour
)

// rootManifest is manifest.json in indexFormatVersion.
type rootManifest struct {
	Format   string    `json:"format"`
	Version  int       `json:"version"`
	ID       string    `json:"backup_id"`
	Cluster  string    `json:"cluster_id"`
	Began    time.Time `json:"began"`
	Ended    time.Time `json:"ended"`
	Index    fileRef   `json:"index"`
	Checksum string    `json:"checksum"`
}

// encode sets r.Checksum and returns the contents of the manifest file.
func (r *rootManifest) encode() ([]byte, error) { return encodeWithChecksum(r, &r.Checksum) }

// decodeRootManifest returns a manifest whose index has not been read yet. It accepts only the
// exact output of rootManifest.encode.
func decodeRootManifest(b []byte) (*Manifest, error) {
	var r rootManifest
	if err := json.Unmarshal(b, &r); err != nil {
		return nil, corruptBackupError(manifestName, "%v", err)
	}
	if err := checkCanonical(b, &r, &r.Checksum); err != nil {
		return nil, err
	}
	if err := r.Index.validate(indexPrefix); err != nil {
		return nil, err
	}

	m := &Manifest{
		Format: r.Format, Version: r.Version, ID: r.ID, Cluster: r.Cluster, Began: r.Began, Ended: r.Ended,
		Checksum: r.Checksum, index: r.Index,
	}
	if err := m.validate(); err != nil {
		return nil, err
	}
	return m, nil
}

func (m *Manifest) hasIndex() bool { return m.Version == indexFormatVersion }

// loadIndex completes a decoded manifest from its index file, if it has one. It does not read the
// files of restore points.
func (m *Manifest) loadIndex(ctx context.Context, p Place) error {
	if !m.hasIndex() {
		return nil
	}

	s, err := readStateFile(ctx, p, m.index)
	if err != nil {
		return err
	}
	if err := m.setIndexState(&s); err != nil {
		return fmt.Errorf("%s: %w", m.index.File, err)
	}
	return nil
}

func (m *Manifest) setIndexState(s *state) error {
	m.Topics, m.Access, m.Defaults, m.Unused = s.topics, s.access, s.defaults, s.unused
	for _, file := range s.points {
		if err := file.validate(pointPrefix); err != nil {
			return err
		}
		m.Points = append(m.Points, Point{Began: file.Began, Ended: file.Ended, file: file, isUnread: true})
	}
	return m.validate()
}

// storeIndex stores the restore points that have no file yet, and then the index of m. It returns
// the contents of manifest.json.
func (t *backupDestination) storeIndex(ctx context.Context, m *Manifest) (content []byte, err error) {
	index := state{topics: m.Topics, access: m.Access, defaults: m.Defaults, unused: m.Unused}
	for i := range m.Points {
		if m.Points[i].file == nil {
			if err := t.storePoint(ctx, m.Points, i); err != nil {
				return nil, err
			}
		}
		index.points = append(index.points, m.Points[i].file)
	}

	m.Version = indexFormatVersion
	m.index, err = t.writeStateFile(ctx, indexPrefix, &index)
	if err != nil {
		return nil, err
	}

	root := rootManifest{
		Format: m.Format, Version: m.Version, ID: m.ID, Cluster: m.Cluster, Began: m.Began, Ended: m.Ended,
		Index: m.index,
	}
	content, err = root.encode()
	m.Checksum = root.Checksum
	return content, err
}
