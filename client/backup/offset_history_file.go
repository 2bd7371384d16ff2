package backup

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"regexp"
	"slices"
)

// historyBytesMax limits the uncompressed history file of a backup below format version 9.
const historyBytesMax = checkpointsMax * manifestBytesMax

var historyNamePattern = regexp.MustCompile(`^offsets-[0-9a-f]{16}\.(json|jsonl\.gz)$`)

// historyFile is the uncompressed form of an offsetHistory.
type historyFile struct {
	SHA256  string          `json:"sha256"`
	History json.RawMessage `json:"history"`
}

// historyLine is one line of a compressed history file, and has one field set. Offsets belong to
// the preceding checkpoint.
type historyLine struct {
	Holdback   *Holdback         `json:"held_back,omitempty"`
	Checkpoint *offsetCheckpoint `json:"checkpoint,omitempty"`
	Offsets    *partitionOffsets `json:"offsets,omitempty"`
}

// needsFile reports whether the next run needs more than the manifest m.
func (h *offsetHistory) needsFile(m *Manifest) bool {
	return h.Holdback != nil || slices.ContainsFunc(h.Checkpoints, isPartial) &&
		len(m.Latest().ConsumerGroups())+len(m.Latest().QueueNames()) > 0
}

func historyName(m *Manifest) string {
	if m.hasIndex() {
		return fmt.Sprintf("offsets-%.16s%s", m.Checksum, compressedExtension)
	}
	return fmt.Sprintf("offsets-%.16s.json", m.Checksum)
}

// LoadHoldback returns what the latest run of a backup lacks because transactions were open, or
// nil. m must be the manifest that [LoadFrom] returned for p.
func LoadHoldback(ctx context.Context, p Place, m *Manifest) (*Holdback, error) {
	h, err := readHistory(ctx, p, m)
	if err != nil {
		return nil, fmt.Errorf("backup: %s: %w", p, err)
	}
	if h == nil {
		return nil, nil
	}

	return h.Holdback, nil
}

// readHistory returns the history file of the stored manifest m, or nil if there is none.
func readHistory(ctx context.Context, p Place, m *Manifest) (_ *offsetHistory, err error) {
	f, _, err := p.Get(ctx, historyName(m))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	var h offsetHistory
	if m.hasIndex() {
		if err := decompress(ctx, historyName(m), f, h.decodeLines); err != nil {
			return nil, err
		}
		return &h, nil
	}

	content, err := io.ReadAll(io.LimitReader(f, historyBytesMax))
	if err != nil {
		return nil, err
	}

	h, err = decodeHistory(content)
	if err != nil {
		return nil, corruptBackupError(historyName(m), "%v", err)
	}

	return &h, nil
}

func historyFromManifest(m *Manifest) offsetHistory {
	c := offsetCheckpoint{Began: m.Began}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			c.addOffsets(topicPartition{t.ID, p.Partition}, p.Positions, t.Queues)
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

func (h *offsetHistory) lines(yield func(historyLine) bool) {
	if h.Holdback != nil && !yield(historyLine{Holdback: h.Holdback}) {
		return
	}

	for _, c := range h.Checkpoints {
		header := c
		header.Offsets = nil
		if !yield(historyLine{Checkpoint: &header}) {
			return
		}

		for i := range c.Offsets {
			if !yield(historyLine{Offsets: &c.Offsets[i]}) {
				return
			}
		}
	}
}

func (h *offsetHistory) encodeLines(w io.Writer) error { return encodeLines(w, h.lines) }

func (h *offsetHistory) decodeLines(r io.Reader) error {
	const valueBytesMin = 2 // a topic ID in a list
	groups := groupNames{}

	return decodeLines(r, valueBytesMin, func(line *historyLine) error {
		last := len(h.Checkpoints) - 1
		switch {
		case line.Holdback != nil:
			h.Holdback = line.Holdback
		case line.Checkpoint != nil:
			h.Checkpoints = append(h.Checkpoints, *line.Checkpoint)
		case line.Offsets != nil && last >= 0:
			groups.intern(line.Offsets.Positions)
			h.Checkpoints[last].Offsets = append(h.Checkpoints[last].Offsets, *line.Offsets)
		default:
			return errUnexpectedLine
		}
		return nil
	})
}

// loadHistory sets b.history. A corrupt file must not stop all further backups, so the run then
// continues without checkpoints.
func (b *backupRun) loadHistory(ctx context.Context) error {
	if b.oldManifest == nil {
		return nil
	}

	stored, err := readHistory(ctx, b.destination.Place, b.oldManifest)
	switch {
	case errors.Is(err, ErrDamaged):
		b.addWarning("the committed offsets of earlier runs were ignored: %v", err)
	case err != nil:
		return fmt.Errorf("backup: read the committed offsets of earlier runs: %w", err)
	case stored != nil:
		b.history = *stored
	default:
		b.history = historyFromManifest(b.oldManifest.Latest())
	}

	return nil
}

// storeHistory writes the history for the encoded manifest m, if m needs one. Call it before
// storing m.
func (b *backupRun) storeHistory(ctx context.Context, m *Manifest) error {
	if !b.history.needsFile(m) {
		return nil
	}

	b.destination.trackCreatedFile(historyName(m))
	_, err := b.destination.putCompressed(ctx, historyName(m), b.history.encodeLines)
	return err
}

// obsoleteHistoryFiles returns the history file of the previous manifest, if it has one. Any other
// history file may belong to a manifest that has yet to arrive, so orphanedFiles removes it later.
func (b *backupRun) obsoleteHistoryFiles() (names []string) {
	for _, f := range b.destination.existingFiles {
		if b.oldManifest != nil && f.Name == historyName(b.oldManifest) {
			names = append(names, f.Name)
		}
	}

	return names
}
