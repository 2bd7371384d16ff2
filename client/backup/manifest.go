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
	// objectBytesMin is less than any object of a manifest takes, a topic's settings counted with the topic. It bounds what decoding may
	// allocate.
	objectBytesMin = 64

	formatName = "multiraftd-backup"
	// formatVersion is the latest one. Version 2 has settings of topics, and batches that are compressed; version 3 has how far consumer
	// groups have come; version 4 has points in time, and users with their rules; version 5 has recovery numbers, and unique
	// segment names without points in time. A backup is of the earliest version that has what is in it, for builds that know nothing else.
	formatVersion = 5

	topicDirBegin = "topic-"
	segmentEnding = ".batches"
	endingBytes   = 4 // random ones in the names of segments, twice as many digits

	partitionsMax = 1000 // of a topic, as in the cluster
)

// Manifest describes the contents of a backup. It is stored as manifest.json.
type Manifest struct {
	// Format is always "multiraftd-backup".
	Format string `json:"format"`
	// Version is the lowest format version that can represent the backup.
	Version int `json:"version"`
	// ID identifies the backup with 32 hexadecimal digits. Incremental backups keep the same ID.
	ID string `json:"backup_id"`
	// Cluster is the ID of the cluster that was backed up.
	Cluster string `json:"cluster_id"`
	// Began and Ended are the start and end times of the run that wrote this manifest.
	Began time.Time `json:"began"`
	Ended time.Time `json:"ended"`
	// Topics is sorted by topic ID. In a backup with Points, it lists every segment that any point
	// needs. It can then include deleted topics, and several topics with the same name.
	Topics []Topic `json:"topics"`
	// Access holds the users, ACLs and quotas. In a backup with Points, each point has its own.
	Access *Access `json:"access,omitempty"`
	// Points lists the restore points, oldest first. A backup without points has a single state.
	Points []Point `json:"points,omitempty"`
	// Unused lists the files that no point needs but that a concurrent reader may still use.
	Unused []Unused `json:"unused,omitempty"`
	// Checksum is the SHA-256 of the manifest encoded with an empty Checksum.
	Checksum string `json:"checksum"`
}

// Topic describes a backed-up topic and its configuration.
type Topic struct {
	Name            string `json:"name"`
	ID              uint64 `json:"id"`
	Replicas        uint32 `json:"replicas"`
	RetentionMillis int64  `json:"retention_ms"`    // 0 means unlimited
	RetentionBytes  int64  `json:"retention_bytes"` // 0 means unlimited
	// Settings holds the Kafka topic configs that were set explicitly, by name. Format version 1
	// has none.
	Settings map[string]string `json:"settings,omitempty"`
	// Partitions is indexed by partition number.
	Partitions []Partition `json:"partitions"`
}

// Partition describes the backed-up offset range [Start, End) of one partition.
type Partition struct {
	Partition uint32    `json:"partition"`
	Start     int64     `json:"start_offset"`
	End       int64     `json:"end_offset"`
	Segments  []Segment `json:"segments"` // in offset order; empty if there are no records
	// Compressed reports whether any of the batches is compressed.
	Compressed bool `json:"compressed,omitempty"`
	// Positions holds the committed offsets at the time of the backup, sorted by consumer group.
	// Format versions 1 and 2 have none.
	Positions []Position `json:"positions,omitempty"`
	// Recovery is the number of the cluster's latest disaster recovery when the partition was last
	// copied. It is 0 if there was none, and before format version 5.
	Recovery uint64 `json:"recovery,omitempty"`
}

// Position is the committed offset of one consumer group in one partition.
type Position struct {
	Group  string `json:"group"`
	Offset int64  `json:"offset"` // next offset to consume, from Partition.Start to Partition.End
	// CommittedMillis is the time of the commit in Unix milliseconds.
	CommittedMillis int64 `json:"committed_ms"`
	// Metadata is the string that the consumer committed with the offset.
	Metadata string `json:"metadata,omitempty"`
}

// Segment describes one file of record batches, which holds the offsets [Start, End).
type Segment struct {
	// File is the file's path within the backup, derived from the topic ID, partition and Start. In
	// backups with Points and in object stores, the name has a suffix of eight hexadecimal digits.
	File   string `json:"file"`
	Start  int64  `json:"start_offset"`
	End    int64  `json:"end_offset"`
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
}

// needs is the earliest version that has what is in m.
func (m *Manifest) needs() int {
	if slices.ContainsFunc(m.Topics, func(t Topic) bool { return t.needsVersion5(len(m.Points) > 0) }) {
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

func (t *Topic) needsVersion5(points bool) bool {
	return slices.ContainsFunc(t.Partitions, func(p Partition) bool {
		unique := func(s Segment) bool {
			return s.File != segmentName(t.ID, p.Partition, s.Start, "") && s.isNamed(t.ID, p.Partition)
		}
		return p.Recovery != 0 || !points && slices.ContainsFunc(p.Segments, unique)
	})
}

// Records returns the number of records in the partition's offset range.
func (p *Partition) Records() int64 { return p.End - p.Start }

// Bytes returns the total size of the partition's segments.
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

// topicDir and segmentName make names of numbers. A topic's own name may be too long for a file, or differ from
// another one's in case only.
func topicDir(topic uint64) string { return fmt.Sprintf("%s%d", topicDirBegin, topic) }

// segmentName has an ending where several runs may write segments that begin at the same offset; "" = none.
func segmentName(topic uint64, partition uint32, start int64, ending string) string {
	if ending != "" {
		ending = "-" + ending
	}
	return fmt.Sprintf("%s/%05d-%020d%s%s", topicDir(topic), partition, start, ending, segmentEnding)
}

// isNamed says whether a segment has a name that segmentName makes, with or without an ending.
func (s *Segment) isNamed(topic uint64, partition uint32) bool {
	name := segmentName(topic, partition, s.Start, "")
	if s.File == name {
		return true
	}
	ending, ok := strings.CutPrefix(strings.TrimSuffix(s.File, segmentEnding), strings.TrimSuffix(name, segmentEnding)+"-")
	return ok && hexEnding.MatchString(ending) && s.File == segmentName(topic, partition, s.Start, ending)
}

// encode sets the checksum and returns the file.
func (m *Manifest) encode() ([]byte, error) {
	m.Checksum = ""
	b, err := json.MarshalIndent(m, "", " ")
	if err != nil {
		return nil, fmt.Errorf("backup: encode manifest: %w", err)
	}
	sum := sha256.Sum256(b)
	m.Checksum = hex.EncodeToString(sum[:])
	if b, err = json.MarshalIndent(m, "", " "); err != nil {
		return nil, fmt.Errorf("backup: encode manifest: %w", err)
	}
	if b = append(b, '\n'); len(b) > manifestBytesMax {
		return nil, fmt.Errorf("backup: the manifest would be %d bytes, which exceeds the limit of %d bytes; select fewer topics, use --no-consumers, or start a new backup", len(b), manifestBytesMax)
	}
	return b, nil
}

// decodeManifest takes only what encode makes: with unknown or doubled fields, other spaces or another checksum, it
// has been changed by somebody.
func decodeManifest(b []byte) (*Manifest, error) {
	if len(b) > manifestBytesMax {
		return nil, damaged(manifestName, "the file is larger than the limit of %d bytes", manifestBytesMax)
	}
	if n := bytes.Count(b, []byte("{")); n > 1+len(b)/objectBytesMin {
		return nil, damaged(manifestName, "too many JSON objects: found %d, which is impossible for a valid manifest of %d bytes", n, len(b))
	}
	var version struct {
		Format  string `json:"format"`
		Version int    `json:"version"`
	}
	if err := json.Unmarshal(b, &version); err != nil {
		return nil, damaged(manifestName, "%v", err)
	}
	if version.Format == formatName && version.Version > formatVersion {
		return nil, fmt.Errorf("%w: the backup has version %d, and the highest supported version is %d; use a newer mrctl", ErrNewer, version.Version, formatVersion)
	}
	var m Manifest
	if err := json.Unmarshal(b, &m); err != nil {
		return nil, damaged(manifestName, "%v", err)
	}
	if err := m.check(); err != nil {
		return nil, err
	}
	claimed := m.Checksum
	canonical, err := m.encode()
	if err != nil {
		return nil, damaged(manifestName, "%v", err)
	}
	if m.Checksum != claimed {
		return nil, damaged(manifestName, "the manifest's checksum does not match the contents")
	}
	if !bytes.Equal(canonical, b) {
		return nil, damaged(manifestName, "the file was edited or reformatted after it was written")
	}
	return &m, nil
}

var (
	hexID       = regexp.MustCompile(`^[0-9a-f]{32}$`)
	hexSHA256   = regexp.MustCompile(`^[0-9a-f]{64}$`)
	clusterText = regexp.MustCompile(`^[0-9A-Za-z-]{1,64}$`)
	topicName   = regexp.MustCompile(`^[a-zA-Z0-9._-]{1,249}$`)
	hexEnding   = regexp.MustCompile(`^[0-9a-f]{8}$`)

	segmentPattern = regexp.MustCompile(`^topic-[1-9][0-9]{0,19}/[0-9]{5}-[0-9]{20}(-[0-9a-f]{8})?\.batches$`)
)

// validName says whether a cluster takes it as a topic's name.
func validName(name string) bool { return topicName.MatchString(name) && name != "." && name != ".." }

func (m *Manifest) check() error {
	switch {
	case m.Format != formatName || m.Version != m.needs():
		return damaged(manifestName, "the manifest declares format %.80q version %d; expected format %q version %d", m.Format, m.Version, formatName, m.needs())
	case !hexID.MatchString(m.ID):
		return damaged(manifestName, "backup_id %.80q is not 32 hexadecimal digits", m.ID)
	case !clusterText.MatchString(m.Cluster):
		return damaged(manifestName, "cluster_id %.80q is not a valid cluster ID", m.Cluster)
	}
	points := len(m.Points) > 0
	if err := checkTopics(m.Topics, points, func(p *Partition, t *Topic) error { return p.check(t, points) }); err != nil {
		return err
	}
	if err := m.Access.check(); err != nil {
		return err
	}
	return m.checkPoints()
}

// checkTopics checks a list of topics, and each partition with check. In some lists several may have the same name.
func checkTopics(topics []Topic, again bool, check func(*Partition, *Topic) error) error {
	names, last := map[string]bool{}, uint64(0)
	for i := range topics {
		t := &topics[i]
		switch {
		case !validName(t.Name):
			return damaged(manifestName, "%.260q is not a valid topic name", t.Name)
		case names[t.Name] && !again:
			return damaged(manifestName, "topic %s is listed twice", t.Name)
		case t.ID <= last:
			return damaged(manifestName, "topics are not sorted by ID: topic ID %d follows topic ID %d", t.ID, last)
		}
		names[t.Name], last = true, t.ID
		if err := t.check(check); err != nil {
			return err
		}
	}
	return nil
}

func (t *Topic) check(check func(*Partition, *Topic) error) error {
	switch n := len(t.Partitions); {
	case n < 1 || n > partitionsMax:
		return damaged(manifestName, "topic %s has %d partitions, but must have 1 to %d", t.Name, n, partitionsMax)
	case t.Replicas < 1:
		return damaged(manifestName, "topic %s has a replication factor of 0", t.Name)
	case t.RetentionMillis < 0 || t.RetentionBytes < 0:
		return damaged(manifestName, "topic %s has a negative retention time or size", t.Name)
	}
	for i := range t.Partitions {
		if p := &t.Partitions[i]; int(p.Partition) != i {
			return damaged(manifestName, "the partitions of topic %s are out of order: found partition %d where partition %d is expected", t.Name, p.Partition, i)
		} else if err := check(p, t); err != nil {
			return err
		}
	}
	return nil
}

// check wants segments that follow each other. In backups with Points there may be gaps: records that had gone before they were copied.
func (p *Partition) check(t *Topic, points bool) error {
	next := p.Start
	for i := range p.Segments {
		s := &p.Segments[i]
		if s.Start < next || s.Start > next && !points || s.End <= s.Start {
			return damaged(manifestName, "partition %s/%d: a segment has the invalid offset range %d to %d; expected a non-empty range that starts at offset %d", t.Name, p.Partition, s.Start, s.End, next)
		}
		if !s.isNamed(t.ID, p.Partition) {
			return damaged(manifestName, "partition %s/%d: %.100q is not a valid file name for the segment at offset %d", t.Name, p.Partition, s.File, s.Start)
		}
		if s.Bytes < 1 || !hexSHA256.MatchString(s.SHA256) {
			return damaged(manifestName, "partition %s/%d: the segment at offset %d has an invalid size (%d bytes) or sha256 (%.80q)", t.Name, p.Partition, s.Start, s.Bytes, s.SHA256)
		}
		next = s.End
	}
	if p.Start < 0 || p.End < next || p.End > next && !points {
		return damaged(manifestName, "the manifest lists partition %s/%d with offsets %d to %d, but its segment files end at offset %d", t.Name, p.Partition, p.Start, p.End, next)
	}
	return p.checkPositions(t)
}

// topic finds a topic by name, and topicOf by id.
func (m *Manifest) topic(name string) (*Topic, bool) {
	for i := range m.Topics {
		if m.Topics[i].Name == name {
			return &m.Topics[i], true
		}
	}
	return nil, false
}

func (m *Manifest) topicOf(id uint64) (*Topic, bool) {
	i, ok := m.search(id)
	if !ok {
		return nil, false
	}
	return &m.Topics[i], true
}

// search finds where a topic is, or belongs.
func (m *Manifest) search(id uint64) (int, bool) {
	return slices.BinarySearchFunc(m.Topics, id, func(t Topic, id uint64) int { return cmp.Compare(t.ID, id) })
}

// choose lists the topics with these names, all without names.
func (m *Manifest) choose(names []string) ([]*Topic, error) {
	var chosen []*Topic
	if len(names) == 0 {
		for i := range m.Topics {
			chosen = append(chosen, &m.Topics[i])
		}
		return chosen, nil
	}
	for _, name := range dedupe(names) {
		t, ok := m.topic(name)
		if !ok {
			return nil, fmt.Errorf("topic %s is not in the backup; the backup contains these topics: %s", name, some(m.names()))
		}
		chosen = append(chosen, t)
	}
	return chosen, nil
}

func (m *Manifest) names() (names []string) {
	for i := range m.Topics {
		names = append(names, m.Topics[i].Name)
	}
	return names
}

// some lists the first few.
func some(names []string) string {
	const toldMax = 10
	if n := len(names); n > toldMax {
		names = append(names[:toldMax:toldMax], fmt.Sprintf("and %d more", n-toldMax))
	}
	return strings.Join(names, ", ")
}
