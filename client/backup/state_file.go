package backup

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"reflect"
	"regexp"
	"strings"
)

const (
	indexPrefix         = "index-"
	pointPrefix         = "point-"
	compressedExtension = ".jsonl.gz"

	// stateValueBytesMin is a lower bound on the average size of a JSON value in a valid line. The
	// densest line is a list of users such as {"name":"u"}.
	stateValueBytesMin = 6
)

// stateNamePattern matches the names of index files and restore point files.
var stateNamePattern = regexp.MustCompile(`^(index|point)-[0-9a-f]{16}\.jsonl\.gz$`)

// fileRef identifies an index file or a restore point file, and its exact contents.
type fileRef struct {
	File   string `json:"file"`
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
}

func (r fileRef) validate(prefix string) error {
	if !stateNamePattern.MatchString(r.File) || !strings.HasPrefix(r.File, prefix) || r.Bytes < 1 ||
		!sha256Pattern.MatchString(r.SHA256) {
		return corruptBackupError(manifestName, "file %.100q has an invalid name, size or sha256", r.File)
	}
	return nil
}

// state is the contents of an index file or a restore point file. Only an index has points and
// unused files.
type state struct {
	topics   []Topic
	access   *Access
	defaults map[string]string
	points   []*pointFile
	unused   []Unused
}

// stateLine is one line of a state file, and has one field set. A partition or queue belongs to the
// preceding topic. Separate lines avoid holding the encoded form of a whole cluster in memory.
type stateLine struct {
	Topic     *Topic     `json:"topic,omitempty"`
	Partition *Partition `json:"partition,omitempty"`
	Queue     *Queue     `json:"queue,omitempty"`
	Access    *Access    `json:"access,omitempty"`
	Point     *pointFile `json:"point,omitempty"`
	Unused    *Unused    `json:"unused,omitempty"`
	// Defaults shares the line of Access, because mrctl 0.6.0 ignores an unknown field but rejects an unknown line.
	Defaults map[string]string `json:"defaults,omitempty"`
}

func (s *state) encode(w io.Writer) error { return encodeLines(w, s.lines) }

func (s *state) lines(yield func(stateLine) bool) {
	for _, t := range s.topics {
		header := t
		header.Partitions, header.Queues = nil, nil
		if !yield(stateLine{Topic: &header}) {
			return
		}

		for i := range t.Partitions {
			if !yield(stateLine{Partition: &t.Partitions[i]}) {
				return
			}
		}
		for i := range t.Queues {
			if !yield(stateLine{Queue: &t.Queues[i]}) {
				return
			}
		}
	}

	if s.access != nil || len(s.defaults) > 0 {
		if !yield(stateLine{Access: cmp.Or(s.access, &Access{}), Defaults: s.defaults}) {
			return
		}
	}
	for _, p := range s.points {
		if !yield(stateLine{Point: p}) {
			return
		}
	}
	for i := range s.unused {
		if !yield(stateLine{Unused: &s.unused[i]}) {
			return
		}
	}
}

func (s *state) decode(r io.Reader) error {
	s.topics = []Topic{}
	groups := groupNames{}

	return decodeLines(r, stateValueBytesMin, func(line *stateLine) error {
		last := len(s.topics) - 1
		switch {
		case line.Topic != nil:
			s.topics = append(s.topics, *line.Topic)
		case line.Partition != nil && last >= 0:
			groups.intern(line.Partition.Positions)
			s.topics[last].Partitions = append(s.topics[last].Partitions, *line.Partition)
		case line.Queue != nil && last >= 0:
			s.topics[last].Queues = append(s.topics[last].Queues, *line.Queue)
		case line.Access != nil && s.access == nil && s.defaults == nil:
			s.defaults = line.Defaults
			if s.defaults == nil || !reflect.ValueOf(*line.Access).IsZero() {
				s.access = line.Access
			}
		case line.Point != nil:
			s.points = append(s.points, line.Point)
		case line.Unused != nil:
			s.unused = append(s.unused, *line.Unused)
		default:
			return errUnexpectedLine
		}
		return nil
	})
}

// groupNames holds one copy of each consumer group's name, which every partition repeats.
type groupNames map[string]string

func (g groupNames) intern(positions []Position) {
	for i := range positions {
		name := &positions[i].Group
		if known, ok := g[*name]; ok {
			*name = known
		} else {
			g[*name] = *name
		}
	}
}

// readStateFile reads an index file or a restore point file, and verifies its checksum.
func readStateFile(ctx context.Context, p Place, ref fileRef) (s state, err error) {
	file, size, err := p.Get(ctx, ref.File)
	if errors.Is(err, fs.ErrNotExist) {
		return state{}, corruptBackupError(ref.File, "the file is missing")
	}
	if err != nil {
		return state{}, fmt.Errorf("read %s: %w", ref.File, err)
	}
	defer func() { err = errors.Join(err, file.Close()) }()

	if size != ref.Bytes {
		return state{}, corruptBackupError(ref.File, "the file has %d bytes instead of %d", size, ref.Bytes)
	}

	sum := sha256.New()
	if err := decompress(ctx, ref.File, io.TeeReader(io.LimitReader(file, size), sum), s.decode); err != nil {
		return state{}, err
	}
	if hex.EncodeToString(sum.Sum(nil)) != ref.SHA256 {
		return state{}, corruptBackupError(ref.File, "the checksum does not match the contents")
	}
	return s, nil
}

// writeStateFile stores s under a random name, so that concurrent runs never write the same file.
func (t *backupDestination) writeStateFile(ctx context.Context, prefix string, s *state) (fileRef, error) {
	var id [8]byte
	if _, err := rand.Read(id[:]); err != nil {
		return fileRef{}, fmt.Errorf("generate a file name: %w", err)
	}

	name := prefix + hex.EncodeToString(id[:]) + compressedExtension
	t.trackCreatedFile(name)
	return t.putCompressed(ctx, name, s.encode)
}
