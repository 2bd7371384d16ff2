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

	// inlinePointsBytesMax is the largest manifest.json that is written with restore points inside
	// it. Earlier releases can read such a manifest, but every run has to rewrite all its points.
	inlinePointsBytesMax = 4 << 20
	// indexMinClusterVersion is the version from which inlinePointsBytesMax applies. An earlier cluster
	// may still be rolled back, together with the mrctl that continues its backup.
	indexMinClusterVersion = 11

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
	m.Topics, m.Access, m.Unused = s.topics, s.access, s.unused
	for _, file := range s.points {
		if err := file.validate(pointPrefix); err != nil {
			return err
		}
		m.Points = append(m.Points, Point{Began: file.Began, Ended: file.Ended, file: file, isUnread: true})
	}
	return m.validate()
}

// encodeManifest chooses the format version of the finished manifest m, stores the files that this
// version needs, and returns the contents of manifest.json. A backup that has an index keeps it.
func (b *backupRun) encodeManifest(ctx context.Context, m *Manifest) ([]byte, error) {
	bytesMax := manifestBytesMax
	if b.hasRestorePoints && b.clusterVersion >= indexMinClusterVersion {
		bytesMax = inlinePointsBytesMax
	}

	hadIndex := b.oldManifest != nil && b.oldManifest.hasIndex()
	if !hadIndex && !m.accessNeedsIndex() && m.encodedBytesMin() <= bytesMax && b.history.fitsPlainFile() {
		m.Version = m.requiredFormatVersion()
		content, err := m.encode()
		if err != nil || len(content) <= bytesMax {
			return content, err
		}
	}

	return b.destination.storeIndex(ctx, m)
}

// storeIndex stores the restore points that have no file yet, and then the index of m. It returns
// the contents of manifest.json.
func (t *backupDestination) storeIndex(ctx context.Context, m *Manifest) (content []byte, err error) {
	index := state{topics: m.Topics, access: m.Access, unused: m.Unused}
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

// encodedBytesMin returns a lower bound on the size of m as a single file. It avoids encoding
// gigabytes only to find that they do not fit.
func (m *Manifest) encodedBytesMin() int {
	n := topicBytesMin(m.Topics) + jsonObjectBytesMin*len(m.Unused)
	for i := range m.Points {
		n += topicBytesMin(m.Points[i].Topics)
	}
	return n
}

func topicBytesMin(topics []Topic) (n int) {
	for _, t := range topics {
		for _, p := range t.Partitions {
			n += positionBytesMin(p.Positions)
			for _, g := range p.allCopies() {
				n += jsonObjectBytesMin * (1 + len(g.Segments))
			}
		}

		for _, q := range t.Queues {
			for _, p := range q.Partitions {
				n += jsonObjectBytesMin + len(p.Ranges) + len(p.Details)
			}
		}
	}
	return n
}

func positionBytesMin(positions []Position) (n int) {
	for _, at := range positions {
		n += jsonObjectBytesMin + len(at.Group) + len(at.Metadata)
	}
	return n
}
