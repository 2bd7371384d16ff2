package backup

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"regexp"
	"slices"
	"time"
)

const (
	// fullCheckpointsMax is how many checkpoints of all topics a run with fewer topics preserves:
	// the usable one and the oldest waiting one.
	fullCheckpointsMax = 2
	// checkpointsMax limits an offsetHistory. It adds space for the run's own usable checkpoint, its
	// oldest waiting one and the newest.
	checkpointsMax  = fullCheckpointsMax + 3
	historyBytesMax = checkpointsMax * manifestBytesMax
)

var historyNamePattern = regexp.MustCompile(`^offsets-[0-9a-f]{16}\.json$`)

// offsetHistory holds the committed offsets of recent runs. If transactions overlap, every run
// finds one open and cannot store the offsets that it has read. A later run stores them, once it
// has copied the records that were missing.
//
// The history is a separate file, because earlier builds reject a manifest with unknown fields. The
// file is named after the manifest's checksum, so replacing the manifest switches both atomically.
// A backup without the file has no holdback, and its manifest is the only checkpoint.
type offsetHistory struct {
	Holdback    *Holdback          `json:"held_back,omitempty"`
	Checkpoints []offsetCheckpoint `json:"checkpoints"` // oldest first
}

// historyFile is the stored form of an offsetHistory.
type historyFile struct {
	SHA256  string          `json:"sha256"`
	History json.RawMessage `json:"history"`
}

// offsetCheckpoint holds the committed offsets that one run read, and the records that it lacked.
type offsetCheckpoint struct {
	Began   time.Time          `json:"began"`
	Offsets []partitionOffsets `json:"offsets,omitempty"`
	Blocked []BlockedPartition `json:"blocked,omitempty"`
	// UnselectedTopics lists the IDs of the topics whose high watermarks the run did not read.
	UnselectedTopics []uint64 `json:"unselected_topics,omitempty"`
}

type partitionOffsets struct {
	TopicID   uint64     `json:"topic_id"`
	Partition uint32     `json:"partition"`
	Positions []Position `json:"positions"`
}

func (c *offsetCheckpoint) addOffsets(key topicPartition, positions []Position) {
	if len(positions) > 0 {
		c.Offsets = append(c.Offsets, partitionOffsets{key.topicID, key.partition, slices.Clone(positions)})
	}
}

func (c *offsetCheckpoint) offsetsByPartition() map[topicPartition][]Position {
	all := map[topicPartition][]Position{}
	for _, p := range c.Offsets {
		all[topicPartition{p.TopicID, p.Partition}] = p.Positions
	}

	return all
}

// advance adds the current run's checkpoint, and returns the newest checkpoint whose records in
// the run's topics are all in the backup. It returns the zero value if there is none.
func (h *offsetHistory) advance(current offsetCheckpoint) (usable offsetCheckpoint) {
	// Only the partitions that are blocked now can lack records of an earlier checkpoint.
	blockedAt := map[topicPartition]int64{}
	blockedTopics := map[uint64]bool{}
	for _, p := range current.Blocked {
		blockedAt[p.key()] = p.End
		blockedTopics[p.TopicID] = true
	}

	isMissing := func(p BlockedPartition) bool {
		end, ok := blockedAt[p.key()]
		return ok && end < p.HighWatermark
	}
	isUnselected := func(p BlockedPartition) bool { return slices.Contains(current.UnselectedTopics, p.TopicID) }

	var kept []offsetCheckpoint
	for _, c := range append(h.Checkpoints, current) {
		switch {
		case slices.ContainsFunc(c.UnselectedTopics, func(id uint64) bool { return blockedTopics[id] }):
			// The records that this checkpoint needs are unknown.
		case slices.ContainsFunc(c.Blocked, isUnselected):
			// Only a later run with more topics can complete this checkpoint.
			if len(kept) < fullCheckpointsMax {
				kept = append(kept, c)
			}
		case slices.ContainsFunc(c.Blocked, isMissing):
			// Evict the newest checkpoint. Evicting the oldest would freeze the offsets if every
			// transaction outlasts checkpointsMax runs.
			kept = append(kept[:min(len(kept), checkpointsMax-1)], c)
		case isPartial(c):
			// A later run with more topics may need the checkpoints that cover all topics.
			usable = c
			kept = slices.DeleteFunc(kept, isPartial)
			kept = append(kept[:min(len(kept), fullCheckpointsMax)], c)
		default:
			usable = c
			kept = []offsetCheckpoint{c}
		}
	}

	h.Checkpoints = kept

	return usable
}

func isPartial(c offsetCheckpoint) bool { return len(c.UnselectedTopics) > 0 }

// needsFile reports whether the next run needs more than the manifest m.
func (h *offsetHistory) needsFile(m *Manifest) bool {
	return h.Holdback != nil || slices.ContainsFunc(h.Checkpoints, isPartial) && len(m.Latest().ConsumerGroups()) > 0
}

func historyName(m *Manifest) string { return fmt.Sprintf("offsets-%.16s.json", m.Checksum) }

// LoadHoldback returns what the latest run of a backup lacks because transactions were open, or
// nil. m must be the manifest that [LoadFrom] returned for p.
func LoadHoldback(ctx context.Context, p Place, m *Manifest) (*Holdback, error) {
	h, err := readHistory(ctx, p, m)
	if err != nil {
		return nil, fmt.Errorf("backup: %s: %w", p, err)
	}

	return h.Holdback, nil
}

// readHistory returns the history that belongs to the stored manifest m.
func readHistory(ctx context.Context, p Place, m *Manifest) (offsetHistory, error) {
	f, _, err := p.Get(ctx, historyName(m))
	if errors.Is(err, fs.ErrNotExist) {
		return historyFromManifest(m.Latest()), nil
	}
	if err != nil {
		return offsetHistory{}, err
	}

	content, readErr := io.ReadAll(io.LimitReader(f, historyBytesMax))
	err = errors.Join(readErr, f.Close())
	if err != nil {
		return offsetHistory{}, err
	}

	h, err := decodeHistory(content)
	if err != nil {
		return offsetHistory{}, corruptBackupError(historyName(m), "%v", err)
	}

	return h, nil
}

func historyFromManifest(m *Manifest) offsetHistory {
	c := offsetCheckpoint{Began: m.Began}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			c.addOffsets(topicPartition{t.ID, p.Partition}, p.Positions)
		}
	}

	return offsetHistory{Checkpoints: []offsetCheckpoint{c}}
}

func decodeHistory(content []byte) (h offsetHistory, err error) {
	var file historyFile
	err = json.Unmarshal(content, &file)
	if err != nil {
		return h, err
	}
	if file.SHA256 != fmt.Sprintf("%x", sha256.Sum256(file.History)) {
		return h, errors.New("the checksum does not match the contents")
	}

	err = json.Unmarshal(file.History, &h)
	return h, err
}

func (h *offsetHistory) encode() ([]byte, error) {
	content, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}

	return json.Marshal(historyFile{SHA256: fmt.Sprintf("%x", sha256.Sum256(content)), History: content})
}

// loadHistory sets b.history. A corrupt file must not stop all further backups, so the run then
// continues without checkpoints.
func (b *backupRun) loadHistory(ctx context.Context) (err error) {
	if b.oldManifest == nil {
		return nil
	}

	b.history, err = readHistory(ctx, b.destination.Place, b.oldManifest)
	if errors.Is(err, ErrDamaged) {
		b.addWarning("the committed offsets of earlier runs were ignored: %v", err)
	} else if err != nil {
		return fmt.Errorf("backup: read the committed offsets of earlier runs: %w", err)
	}

	return nil
}

// storeHistory writes the history for the finished manifest m, if m needs one. Call it before
// storing m.
func (b *backupRun) storeHistory(ctx context.Context, m *Manifest) error {
	if !b.history.needsFile(m) {
		return nil
	}

	_, err := m.encode() // sets m.Checksum
	if err != nil {
		return err
	}

	content, err := b.history.encode()
	if err != nil {
		return fmt.Errorf("encode %s: %w", historyName(m), err)
	}

	// Two runs in the same second can have the same manifest.
	if b.oldManifest == nil || b.oldManifest.Checksum != m.Checksum {
		b.destination.trackCreatedFile(historyName(m))
	}

	return b.destination.Put(ctx, historyName(m), bytes.NewReader(content))
}

// obsoleteHistoryFiles returns the history files that the stored manifest m has superseded.
func (b *backupRun) obsoleteHistoryFiles(m *Manifest) (names []string) {
	for _, f := range b.destination.existingFiles {
		if historyNamePattern.MatchString(f.Name) && (f.Name != historyName(m) || !b.history.needsFile(m)) {
			names = append(names, f.Name)
		}
	}

	return names
}
