package backup

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

const (
	manifestName     = "manifest.json"
	manifestBytesMax = 64 << 20
	// jsonObjectBytesMin is a lower bound on the average size of a JSON object in a valid manifest.
	// A manifest with fewer bytes per object is rejected before it is decoded, which limits the
	// memory that decoding needs.
	jsonObjectBytesMin = 64

	formatName = "multiraftd-backup"
	// latestFormatVersion is the format version that Backup writes. All earlier versions can be
	// read. Each version added these features:
	//
	//   - 2: topic configs and compressed batches
	//   - 3: committed offsets
	//   - 4: restore points, users and ACLs
	//   - 5: disaster recovery numbers, and random suffixes on segment file names in backups
	//     without restore points
	//   - 6: batches of the timestamp type LogAppendTime, ACLs for CIDR ranges, the setting that
	//     requires authentication, compacted topics, and gaps between offsets
	//   - 7: queues
	//   - 8: topics that only the Kafka consumers of a queue read, unapproved dead letters, chosen
	//     delays, and reasons of failures
	//   - 9: an index file, and a file for each restore point; client quotas, groups of users, and
	//     ACLs for distinguished names
	latestFormatVersion = 9

	topicDirPrefix     = "topic-"
	segmentExtension   = ".batches"
	segmentSuffixBytes = 4 // random bytes in a unique segment name, written in hex

	partitionsMax = 1000 // per topic; the same limit as the cluster's
)

// Manifest describes the contents of a backup. It is stored in manifest.json and, since format
// version 9, in the files that manifest.json names.
type Manifest struct {
	// Format is always "multiraftd-backup".
	Format string `json:"format"`
	// Version is the format version in which the backup is stored. Backup writes version 9.
	Version int `json:"version"`
	// ID identifies the backup with 32 hexadecimal digits. Incremental backups keep the same ID.
	ID string `json:"backup_id"`
	// Cluster is the ID of the cluster that was backed up.
	Cluster string `json:"cluster_id"`
	// Began and Ended are the start and end times of the call to [Backup] that wrote this manifest.
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended"`
	// Topics lists the backed-up topics, sorted by ID. In a backup with restore points, it holds
	// the segment files of all restore points. It can then include deleted topics, and several
	// topics with the same name.
	Topics []Topic `json:"topics"`
	// Access holds the users, ACLs and quotas. In a backup with restore points, Point.Access holds
	// them instead.
	Access *Access `json:"access,omitempty"`
	// Defaults holds the cluster-wide defaults that were set. In a backup with restore points, Point.Defaults
	// holds them instead.
	Defaults map[string]string `json:"defaults,omitempty"`
	// Points lists the restore points, oldest first. A restore point is the state of the cluster at
	// one backup run. If Points is empty, the backup holds only the state at its latest run.
	Points []Point `json:"points,omitempty"`
	// Unused lists the files that no restore point needs. They are deleted later, because a
	// concurrent restore may still be reading them.
	Unused []Unused `json:"unused,omitempty"`
	// Checksum is the SHA-256 of manifest.json encoded with an empty Checksum.
	Checksum string `json:"checksum"`

	index fileRef // set in indexFormatVersion
}

// Topic describes a backed-up topic and its configuration.
type Topic struct {
	Name            string `json:"name"`
	ID              uint64 `json:"id"`
	Replicas        uint32 `json:"replicas"`
	RetentionMillis int64  `json:"retention_ms"`    // 0 means unlimited
	RetentionBytes  int64  `json:"retention_bytes"` // 0 means unlimited
	// Settings holds the Kafka topic configs that were set explicitly, by name. It is empty in
	// backup format version 1.
	Settings map[string]string `json:"settings,omitempty"`
	// Compacting reports whether the cluster was compacting the topic. In backup format versions
	// below 6 it is always false, whatever the cleanup policy.
	Compacting bool `json:"compacting,omitempty"`
	// CopyStartMillis is the time, in Unix milliseconds, at which a restore or a mirror began to copy records
	// into the topic, or 0. Those records can have earlier append times.
	CopyStartMillis int64 `json:"copy_start_ms,omitempty"`
	// Partitions is indexed by partition number.
	Partitions []Partition `json:"partitions"`
	// Queues lists the queues that read the topic, sorted by name. In a backup with restore points,
	// only the topics of a Point have them.
	Queues []Queue `json:"queues,omitempty"`
}

// Partition describes the backed-up offset range [Start, End) of one partition.
type Partition struct {
	Partition uint32    `json:"partition"`
	Start     int64     `json:"start_offset"`
	End       int64     `json:"end_offset"`
	Segments  []Segment `json:"segments"` // in offset order; empty if there are no records
	// Compressed reports whether any of the batches is compressed.
	Compressed bool `json:"compressed,omitempty"`
	// LogAppendTime reports whether any of the batches has the timestamp type LogAppendTime.
	LogAppendTime bool `json:"log_append_time,omitempty"`
	// Positions holds the committed offsets at the time of the backup, sorted by consumer group. It
	// is empty in backup format versions 1 and 2.
	Positions []Position `json:"positions,omitempty"`
	// Recovery is the number of the cluster's latest disaster recovery at the time when the
	// partition was last copied. It is 0 if the cluster had never been recovered. In backup format
	// versions below 5 it is always 0.
	Recovery uint64 `json:"recovery,omitempty"`
	// Gaps is the number of offsets in [Start, End) that have no record, for example after
	// compaction. For a restore point that starts in the middle of a segment file, the number can
	// be too low, because the manifest does not record where a segment's gaps are.
	Gaps int64 `json:"gaps,omitempty"`
	// TrailingGap is the number of offsets, starting at End, that are known to have no record, such
	// as the offsets of transaction markers. The next backup starts reading at End+TrailingGap
	// instead of at End. By then retention may have deleted the offset End, so a read from there
	// could fail although no record was lost.
	TrailingGap int64 `json:"trailing_gap,omitempty"`
	// Horizon is the lowest offset at which a point-in-time restore of a compacted partition may
	// end. Compaction removes a key's old value once the key has a newer one. If a restore ended
	// between the two, it would hold neither value. For every removed value, the newer one is below
	// Horizon.
	Horizon int64 `json:"horizon,omitempty"`
	// Generation counts how often Backup has copied the partition again from its start. That is
	// necessary for a compacted topic if a tombstone expires before it is copied, or if the copy
	// grows too large. Segments holds the latest full copy and the records that incremental backups
	// have added to it.
	Generation int64 `json:"generation,omitempty"`
	// FullCopyBytes is the size of the partition's latest full copy, without the records that
	// incremental backups have added. It is 0 unless the topic was being compacted.
	FullCopyBytes int64 `json:"full_copy_bytes,omitempty"`
	// EarlierGenerations holds older copies of the partition, oldest first. A new full copy has
	// replaced each of them, but some restore point still needs it.
	EarlierGenerations []Partition `json:"earlier_generations,omitempty"`
}

// Position is the committed offset of one consumer group in one partition.
type Position struct {
	Group string `json:"group"`
	// Next offset to consume; between Partition.Start and Partition.End.
	Offset int64 `json:"offset"`
	// CommittedMillis is the time of the commit in Unix milliseconds.
	CommittedMillis int64 `json:"committed_ms"`
	// Metadata is the string that the consumer committed with the offset.
	Metadata string `json:"metadata,omitempty"`
}

// Segment describes one file of record batches, which holds the offsets [Start, End). The last of
// those offsets always has a record.
type Segment struct {
	// File is the file's path within the backup, derived from the topic ID, the partition and
	// Start. The name also has a random suffix of eight hexadecimal digits in any of these cases:
	//
	//   - The backup has restore points.
	//   - The backup is in an object store.
	//   - The partition has been copied again from its start.
	File   string `json:"file"`
	Start  int64  `json:"start_offset"`
	End    int64  `json:"end_offset"`
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
	// Gaps is the number of offsets in the range that have no record.
	Gaps int64 `json:"gaps,omitempty"`
}

// requiredFormatVersion returns the lowest format version that can represent m in a single file.
// A manifest below version 9 always declares that version.
func (m *Manifest) requiredFormatVersion() int {
	for _, t := range m.topicsWithQueues() {
		if slices.ContainsFunc(t.Queues, Queue.needsFormatVersion8) {
			return 8
		}
	}
	if len(m.topicsWithQueues()) > 0 {
		return 7
	}
	if slices.ContainsFunc(m.Topics, func(t Topic) bool { return t.needsFormatVersion6() }) {
		return 6
	}
	if m.Access.needsFormatVersion6() ||
		slices.ContainsFunc(m.Points, func(p Point) bool { return p.needsFormatVersion6() }) {
		return 6
	}
	if slices.ContainsFunc(m.Topics, func(t Topic) bool { return t.needsFormatVersion5(len(m.Points) > 0) }) {
		return 5
	}
	if m.Access != nil || len(m.Points)+len(m.Unused) > 0 {
		return 4
	}

	version := 1
	for i := range m.Topics {
		t := &m.Topics[i]
		if len(t.Settings) > 0 {
			version = max(version, 2)
		}

		for j := range t.Partitions {
			if t.Partitions[j].Compressed {
				version = max(version, 2)
			}
			if len(t.Partitions[j].Positions) > 0 {
				version = 3
			}
		}
	}

	return version
}

func (t *Topic) needsFormatVersion6() bool {
	return t.hasCompactionFields() ||
		slices.ContainsFunc(t.Partitions, func(p Partition) bool { return p.LogAppendTime })
}

func (t *Topic) needsFormatVersion5(hasRestorePoints bool) bool {
	return slices.ContainsFunc(t.Partitions, func(p Partition) bool {
		unique := func(s Segment) bool {
			return s.File != segmentName(t.ID, p.Partition, s.Start, "") && s.hasValidName(t.ID, p.Partition)
		}
		return p.Recovery != 0 || !hasRestorePoints && slices.ContainsFunc(p.Segments, unique)
	})
}

// Records returns the number of records in the partition's offset range. For a restore point that
// starts in the middle of a segment file, the result can be too high, because the manifest does not
// record which offsets within a segment lack a record.
func (p *Partition) Records() int64 { return p.End - p.Start - p.Gaps }

// Bytes returns the total size of p.Segments. It does not count p.EarlierGenerations.
func (p *Partition) Bytes() (n int64) {
	for i := range p.Segments {
		n += p.Segments[i].Bytes
	}
	return n
}

// Records returns the number of records in all partitions of the topic.
func (t *Topic) Records() (n int64) {
	for i := range t.Partitions {
		n += t.Partitions[i].Records()
	}
	return n
}

// Bytes returns the total size of the topic's segments.
func (t *Topic) Bytes() (n int64) {
	for i := range t.Partitions {
		n += t.Partitions[i].Bytes()
	}
	return n
}

// topicDir returns the name of a topic's directory. It uses the topic ID, because a topic name may
// be too long for a file name or differ from another name only in case.
func topicDir(topic uint64) string { return fmt.Sprintf("%s%d", topicDirPrefix, topic) }

// segmentName returns the path of a segment file. A non-empty suffix makes the name unique when
// several backup runs may write segments that start at the same offset.
func segmentName(topic uint64, partition uint32, start int64, suffix string) string {
	if suffix != "" {
		suffix = "-" + suffix
	}
	return fmt.Sprintf("%s/%05d-%020d%s%s", topicDir(topic), partition, start, suffix, segmentExtension)
}

// hasValidName reports whether s.File is the expected file name for the segment's topic, partition
// and start offset, with or without a random suffix.
func (s *Segment) hasValidName(topic uint64, partition uint32) bool {
	name := segmentName(topic, partition, s.Start, "")
	if s.File == name {
		return true
	}
	suffix, ok := strings.CutPrefix(strings.TrimSuffix(s.File, segmentExtension),
		strings.TrimSuffix(name, segmentExtension)+"-")
	return ok && segmentSuffixPattern.MatchString(suffix) && s.File == segmentName(topic, partition, s.Start, suffix)
}

// encodeWithChecksum returns the contents of a manifest file. It sets checksum, which points to a
// field of manifest.
func encodeWithChecksum(manifest any, checksum *string) ([]byte, error) {
	*checksum = ""
	b, err := json.MarshalIndent(manifest, "", " ")
	if err != nil {
		return nil, fmt.Errorf("backup: encode manifest: %w", err)
	}

	sum := sha256.Sum256(b)
	*checksum = hex.EncodeToString(sum[:])
	b, err = json.MarshalIndent(manifest, "", " ")
	if err != nil {
		return nil, fmt.Errorf("backup: encode manifest: %w", err)
	}
	return append(b, '\n'), nil
}

// decodeManifest parses and validates a manifest. It accepts only the exact output of
// encodeWithChecksum: unknown or duplicate fields, different whitespace or a wrong checksum mean
// that the file was modified. If the manifest has an index, call loadIndex next.
func decodeManifest(b []byte) (*Manifest, error) {
	if len(b) > manifestBytesMax {
		return nil, corruptBackupError(manifestName, "the file is larger than the limit of %d bytes", manifestBytesMax)
	}
	if n := countOutsideStrings(b, "{"); n > 1+len(b)/jsonObjectBytesMin {
		return nil, corruptBackupError(manifestName,
			"too many JSON objects: found %d, which is impossible for a valid manifest of %d bytes", n, len(b))
	}

	var version struct {
		Format  string `json:"format"`
		Version int    `json:"version"`
	}
	if err := json.Unmarshal(b, &version); err != nil {
		return nil, corruptBackupError(manifestName, "%v", err)
	}

	if version.Format == formatName && version.Version > latestFormatVersion {
		return nil, fmt.Errorf(
			"%w: the backup has version %d, and the highest supported version is %d; use a newer mrctl",
			ErrNewer, version.Version, latestFormatVersion)
	}

	if version.Version == indexFormatVersion {
		return decodeRootManifest(b)
	}

	var m Manifest
	if err := json.Unmarshal(b, &m); err != nil {
		return nil, corruptBackupError(manifestName, "%v", err)
	}
	if err := m.validate(); err != nil {
		return nil, err
	}
	if err := checkCanonical(b, &m, &m.Checksum); err != nil {
		return nil, err
	}
	return &m, nil
}

// checkCanonical checks that encodeWithChecksum reproduces b, from which manifest was decoded.
func checkCanonical(b []byte, manifest any, checksum *string) error {
	claimed := *checksum
	canonical, err := encodeWithChecksum(manifest, checksum)
	switch {
	case err != nil:
		return corruptBackupError(manifestName, "%v", err)
	case *checksum != claimed:
		return corruptBackupError(manifestName, "the manifest's checksum does not match the contents")
	case !bytes.Equal(canonical, b):
		return corruptBackupError(manifestName, "the file was edited or reformatted after it was written")
	}
	return nil
}

var (
	backupIDPattern      = regexp.MustCompile(`^[0-9a-f]{32}$`)
	sha256Pattern        = regexp.MustCompile(`^[0-9a-f]{64}$`)
	clusterIDPattern     = regexp.MustCompile(`^[0-9A-Za-z-]{1,64}$`)
	topicNamePattern     = regexp.MustCompile(`^[a-zA-Z0-9._-]{1,249}$`)
	segmentSuffixPattern = regexp.MustCompile(`^[0-9a-f]{8}$`)

	segmentPathPattern = regexp.MustCompile(`^topic-[1-9][0-9]{0,19}/[0-9]{5}-[0-9]{20}(-[0-9a-f]{8})?\.batches$`)
)

// validTopicName reports whether a cluster accepts name as a topic name.
func validTopicName(name string) bool {
	return topicNamePattern.MatchString(name) && name != "." && name != ".."
}

func (m *Manifest) validate() error {
	switch {
	case m.Format != formatName || !m.hasIndex() && m.Version != m.requiredFormatVersion():
		return corruptBackupError(manifestName,
			"the manifest declares format %.80q version %d; expected format %q version %d",
			m.Format, m.Version, formatName, m.requiredFormatVersion())
	case !backupIDPattern.MatchString(m.ID):
		return corruptBackupError(manifestName, "backup_id %.80q is not 32 hexadecimal digits", m.ID)
	case !clusterIDPattern.MatchString(m.Cluster):
		return corruptBackupError(manifestName, "cluster_id %.80q is not a valid cluster ID", m.Cluster)
	}

	points := len(m.Points) > 0
	if err := checkTopics(m.Topics, points, func(p *Partition, t *Topic) error {
		return p.validateAllCopies(t, points)
	}); err != nil {
		return err
	}

	if err := m.Access.validate(); err != nil {
		return err
	}
	return m.checkRestorePoints()
}

// checkTopics validates a list of topics, and calls the check function for each of their
// partitions. If allowDuplicates is true, several topics may have the same name.
func checkTopics(topics []Topic, allowDuplicates bool, check func(*Partition, *Topic) error) error {
	names := map[string]bool{}
	last := uint64(0)
	for i := range topics {
		t := &topics[i]
		switch {
		case !validTopicName(t.Name):
			return corruptBackupError(manifestName, "%.260q is not a valid topic name", t.Name)
		case names[t.Name] && !allowDuplicates:
			return corruptBackupError(manifestName, "topic %s is listed twice", t.Name)
		case t.ID <= last:
			return corruptBackupError(manifestName, "topics are not sorted by ID: topic ID %d follows topic ID %d",
				t.ID, last)
		}

		names[t.Name] = true
		last = t.ID
		if err := t.validate(check); err != nil {
			return err
		}
	}
	return nil
}

func (t *Topic) validate(check func(*Partition, *Topic) error) error {
	switch n := len(t.Partitions); {
	case n < 1 || n > partitionsMax:
		return corruptBackupError(manifestName, "topic %s has %d partitions, but must have 1 to %d",
			t.Name, n, partitionsMax)
	case t.Replicas < 1:
		return corruptBackupError(manifestName, "topic %s has a replication factor of 0", t.Name)
	case t.RetentionMillis < 0 || t.RetentionBytes < 0:
		return corruptBackupError(manifestName, "topic %s has a negative retention time or size", t.Name)
	}

	for i := range t.Partitions {
		if p := &t.Partitions[i]; int(p.Partition) != i {
			return corruptBackupError(manifestName,
				"the partitions of topic %s are out of order: found partition %d where partition %d is expected",
				t.Name, p.Partition, i)
		} else if err := check(p, t); err != nil {
			return err
		}
	}

	return t.checkQueues()
}

// validate checks that the partition's segments are valid and have contiguous offset ranges. A
// backup with restore points may skip offsets, because retention may have deleted records between
// two backup runs.
func (p *Partition) validate(t *Topic, hasRestorePoints bool) error {
	next := p.Start
	for i := range p.Segments {
		s := &p.Segments[i]
		if s.Start < next || s.Start > next && !hasRestorePoints || s.End <= s.Start {
			return corruptBackupError(manifestName,
				"partition %s/%d: a segment has the invalid offset range %d to %d; "+
					"expected a non-empty range that starts at offset %d", t.Name, p.Partition, s.Start, s.End, next)
		}

		if !s.hasValidName(t.ID, p.Partition) {
			return corruptBackupError(manifestName,
				"partition %s/%d: %.100q is not a valid file name for the segment at offset %d",
				t.Name, p.Partition, s.File, s.Start)
		}

		if s.Bytes < 1 || !sha256Pattern.MatchString(s.SHA256) {
			return corruptBackupError(manifestName,
				"partition %s/%d: the segment at offset %d has an invalid size (%d bytes) or sha256 (%.80q)",
				t.Name, p.Partition, s.Start, s.Bytes, s.SHA256)
		}

		if s.Gaps < 0 || s.Gaps >= s.End-s.Start {
			return corruptBackupError(manifestName,
				"partition %s/%d: the segment with the offsets %d to %d cannot have %d offsets without a record",
				t.Name, p.Partition, s.Start, s.End, s.Gaps)
		}
		next = s.End
	}

	if p.Start < 0 || p.End < next || p.End > next && !hasRestorePoints {
		return corruptBackupError(manifestName,
			"the manifest lists partition %s/%d with offsets %d to %d, but its segment files end at offset %d",
			t.Name, p.Partition, p.Start, p.End, next)
	}
	return p.checkCommittedOffsets(t)
}

// topicByName returns the first topic with the given name.
func (m *Manifest) topicByName(name string) (*Topic, bool) {
	for i := range m.Topics {
		if m.Topics[i].Name == name {
			return &m.Topics[i], true
		}
	}
	return nil, false
}

func (m *Manifest) topicByID(id uint64) (*Topic, bool) {
	i, ok := m.topicIndex(id)
	if !ok {
		return nil, false
	}
	return &m.Topics[i], true
}

// topicIndex returns the index in m.Topics of the topic with the given ID, and true. If there is no
// such topic, it returns the index at which to insert the topic, and false.
func (m *Manifest) topicIndex(id uint64) (int, bool) {
	return slices.BinarySearchFunc(m.Topics, id, func(t Topic, id uint64) int { return cmp.Compare(t.ID, id) })
}

// selectTopics returns the topics with the given names, or all topics if names is empty.
func (m *Manifest) selectTopics(names []string) ([]*Topic, error) {
	var chosen []*Topic
	if len(names) == 0 {
		for i := range m.Topics {
			chosen = append(chosen, &m.Topics[i])
		}
		return chosen, nil
	}

	for _, name := range dedupeNames(names) {
		t, ok := m.topicByName(name)
		if !ok {
			return nil, fmt.Errorf("topic %s is not in the backup; the backup contains these topics: %s",
				name, formatTruncatedList(m.topicNames()))
		}
		chosen = append(chosen, t)
	}

	return chosen, nil
}

func (m *Manifest) topicNames() (names []string) {
	for i := range m.Topics {
		names = append(names, m.Topics[i].Name)
	}
	return names
}

// formatTruncatedList joins the first ten names for a message and counts the rest.
func formatTruncatedList(names []string) string {
	const listedMax = 10
	if n := len(names); n > listedMax {
		names = append(names[:listedMax:listedMax], fmt.Sprintf("and %d more", n-listedMax))
	}
	return strings.Join(names, ", ")
}
