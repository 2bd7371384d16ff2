package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Staging receives a snapshot into the generation after the group's own. Nothing of it is in force, or can be read,
// until the Log appends a message with that snapshot; what is not in force is deleted when the log opens, when
// another snapshot comes, and by Drop. It belongs to its Log, and only the latest of a Log is of use.
//
// It checks that the content is one state with its log and says what was announced; that the leader who sent it
// told the truth, nobody can check.
type Staging struct {
	log  *Log
	at   raftcore.Position
	conf *raftpb.ConfState

	state    State
	expected raftcore.Index // the next entry; 0 before the state has come
	lastKey  []byte         // its suffix: they ascend
	lastTerm uint64         // of the last entry
	rest     []byte         // the beginning of a record that is not complete
	complete bool
}

// Stage begins to receive the snapshot at a position, with its membership, and adds to b what deletes any other
// that was being received. The batches of a Staging are committed in their order, like those of its Log.
func (l *Log) Stage(b *Batch, at raftcore.Position, conf *raftpb.ConfState) *Staging {
	l.DropStaging(b)
	l.staging = &Staging{log: l, at: at, conf: conf}
	return l.staging
}

// DropStaging adds to b what deletes a snapshot that is not in force, complete or not.
func (l *Log) DropStaging(b *Batch) {
	lo, hi := generationsAfter(l.group, l.generation)
	b.DeleteRange(lo, hi)
	l.staging = nil
}

// DropStrays adds to b what deletes the other generations, of which a crash may have left keys. It
// returns false when there is nothing to delete.
func (l *Log) DropStrays(b *Batch) bool {
	dropped := l.dropReplaced(b)
	if !l.strays || l.staging != nil {
		return dropped
	}
	l.strays = false
	b.DeleteRange(generationsAfter(l.group, l.generation))
	return true
}

// dropReplaced deletes the data of the replica that this one replaces, once this one is a voter.
// It has then stored every entry up to its promotion, including all that the old one acknowledged.
func (l *Log) dropReplaced(b *Batch) bool {
	if !l.replaced || !slices.Contains(l.state.ConfState.GetVoters(), uint64(l.replica)) {
		return false
	}
	l.replaced = false
	b.DeleteRange(generationsBefore(l.group, l.generation))
	return true
}

// otherGenerations reports whether there are keys of generations before gen, and after it.
func otherGenerations(v View, g raftcore.GroupID, gen uint64) (before, after bool, err error) {
	lo, hi := generationsBefore(g, gen)
	earlier, errBefore := edgeKey(v, lo, hi, false)
	lo, hi = generationsAfter(g, gen)
	later, errAfter := edgeKey(v, lo, hi, false)
	if Damage(g, errBefore) != nil { // the replaced replica was corrupt; this one is not
		return true, later != nil, errAfter
	}
	return earlier != nil, later != nil, errors.Join(errBefore, errAfter)
}

// generationsBefore returns the range of the keys of all generations of g before gen.
func generationsBefore(g raftcore.GroupID, gen uint64) (lo, hi []byte) {
	lo, _ = groupData(g)
	return lo, dataKey(g, gen, 0)[:dataKeyBytes-1]
}

// generationsAfter returns the range of the keys of all generations of g after gen.
func generationsAfter(g raftcore.GroupID, gen uint64) (lo, hi []byte) {
	_, hi = groupData(g)
	return dataKey(g, gen+1, 0)[:dataKeyBytes-1], hi
}

// Add takes the next chunk and adds to b what stores its complete records. last says that it is the last chunk.
// After an error, which wraps ErrSnapshotContent, drop the staging. data is copied where it is kept.
func (s *Staging) Add(b *Batch, data []byte, last bool) error {
	if s.complete {
		return content("unexpected data after the end of the snapshot")
	}
	rest := append(s.rest, data...)
	for {
		suffix, value, n, err := splitRecord(rest)
		if err != nil {
			return err
		}
		if n == 0 {
			break
		}
		if err := s.record(b, suffix, value); err != nil {
			return err
		}
		rest = rest[n:]
	}
	s.rest = append([]byte(nil), rest...) // b keeps slices of the old one
	if !last {
		return nil
	}
	return s.end()
}

// splitRecord returns the first record of data and its size, 0 when it is not complete.
func splitRecord(data []byte) (suffix, value []byte, n int, err error) {
	suffix, n, err = splitBytes(data, suffixBytesMax)
	if n == 0 || err != nil {
		return nil, nil, 0, err
	}
	value, m, err := splitBytes(data[n:], valueBytesMax)
	if m == 0 || err != nil {
		return nil, nil, 0, err
	}
	return suffix, value, n + m, nil
}

func splitBytes(data []byte, bytesMax uint64) (field []byte, n int, err error) {
	size, n := binary.Uvarint(data)
	if n < 0 || n > 0 && size > bytesMax {
		return nil, 0, content("a key or value in the snapshot has %d bytes, but the limit is %d", size, bytesMax)
	}
	if n == 0 || uint64(len(data)-n) < size {
		return nil, 0, nil
	}
	end := n + int(size)
	return data[n:end:end], end, nil
}

// record checks one record against those before it and stores it.
func (s *Staging) record(b *Batch, suffix, value []byte) error {
	if len(suffix) == 0 || string(suffix) <= string(s.lastKey) {
		return content("snapshot keys are not in ascending order: key %x follows key %x", suffix, s.lastKey)
	}
	if (suffix[0] == kindApplied) != (s.lastKey == nil) {
		return content("snapshot key %x is out of place: a snapshot must start with exactly one header record (applied index and membership)", suffix)
	}
	var err error
	switch suffix[0] {
	case kindApplied:
		err = s.takeState(suffix, value)
		b.Require(s.state.Version)
	case kindEntry:
		err = s.takeEntry(suffix, value)
	case kindMachine:
	default:
		err = content("key %x has a type that is not allowed in a snapshot", suffix)
	}
	if err != nil {
		return err
	}
	s.lastKey = bytes.Clone(suffix)
	key := dataKey(s.log.group, s.log.generation+1, suffix[0])
	b.Set(append(key, suffix[1:]...), value)
	return nil
}

func (s *Staging) takeState(suffix, value []byte) error {
	state, err := decodeState(value)
	if err != nil {
		return content("%v", err)
	}
	if len(suffix) != 1 {
		return content("the snapshot's header record has the invalid key %x", suffix)
	}
	if at := (raftcore.Position{Index: state.Applied, Term: state.AppliedTerm}); at != s.at {
		return content("the snapshot's last applied Raft entry is %+v, but the leader announced %+v", at, s.at)
	}
	if err := s.conf.Equivalent(state.ConfState); err != nil {
		return content("the Raft group membership in the snapshot differs from the membership that the leader announced: %v", err)
	}
	for _, ids := range [...][]uint64{state.ConfState.GetVoters(), state.ConfState.GetLearners(), state.ConfState.GetVotersOutgoing()} {
		for _, id := range ids {
			if state.Members[raftcore.ReplicaID(id)] == 0 {
				return content("the snapshot does not name the node that hosts replica %d", id)
			}
		}
	}
	s.state, s.expected, s.lastTerm = state, state.Truncated.Index+1, state.Truncated.Term
	return nil
}

func (s *Staging) takeEntry(suffix, value []byte) error {
	if len(suffix) != entryKeyBytes-dataKeyBytes+1 {
		return content("a Raft log entry in the snapshot has the invalid key %x", suffix)
	}
	i := raftcore.Index(binary.BigEndian.Uint64(suffix[1:]))
	if i != s.expected || i > s.at.Index {
		return content("the snapshot contains Raft entry %d, but the next expected index is %d and the last allowed index is %d", i, s.expected, s.at.Index)
	}
	_, term, _, err := splitEntryValue(value)
	if err != nil {
		return content("cannot decode Raft entry %d in the snapshot: %v", i, err)
	}
	if term < s.lastTerm || term > s.at.Term {
		return content("Raft entry %d in the snapshot has term %d, outside the expected range %d to %d", i, term, s.lastTerm, s.at.Term)
	}
	s.expected, s.lastTerm = i+1, term
	return nil
}

// end checks that nothing is missing.
func (s *Staging) end() error {
	switch {
	case len(s.rest) > 0:
		return content("the snapshot ends in the middle of a record")
	case s.expected == 0:
		return content("the snapshot is missing its header record (applied index and membership)")
	case s.expected != s.at.Index+1:
		return content("the snapshot is incomplete: Raft entries %d to %d are missing", s.expected, s.at.Index)
	case s.lastTerm != s.at.Term:
		return content("the last Raft entry in the snapshot has term %d, but the leader announced term %d", s.lastTerm, s.at.Term)
	}
	s.complete = true
	return nil
}

// Complete says that the whole snapshot was added without an error.
func (s *Staging) Complete() bool { return s.complete }

// Position returns what was announced.
func (s *Staging) Position() raftcore.Position { return s.at }

// activate puts the staged snapshot in the place of the log and the state. The batch holds all of it: what was
// staged is already in the store, or on its way there before this batch.
func (l *Log) activate(b *Batch, at raftcore.Position) {
	s := l.staging
	if s == nil || !s.complete || s.at != at || at.Index <= l.state.Applied {
		panic(fmt.Sprintf("Raft group %d: cannot install the snapshot at log position %+v: it is already applied or was not fully received (received: %+v)", l.group, at, s))
	}
	old := dataKey(l.group, l.generation, 0)[:dataKeyBytes-1]
	identity := StoredGroup{Group: l.group, Replica: l.replica, Generation: l.generation + 1}
	b.Set(groupKey(l.group, kindIdentity), identity.encode())
	b.DeleteRange(old, prefixEnd(old))
	l.setGeneration(l.generation + 1)
	l.state, l.last = s.state, at.Index
	l.staging, l.memo = nil, raftcore.Position{}
	l.cache.drop()
	l.dropReplaced(b)
}

func content(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrSnapshotContent, fmt.Sprintf(format, args...))
}
