package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// backupCorruptor modifies the files of a backup to corrupt it.
type backupCorruptor struct {
	*testing.T
	dir string
}

func newBackupCorruptor(t *testing.T, r *fixture) *backupCorruptor {
	v := &backupCorruptor{t, newBackupDir(t)}
	r.mustBackUp(v.dir)
	convertToSingleFile(t, Folder(v.dir)) // so that the tests can edit all lists in manifest.json
	return v
}

func (v *backupCorruptor) pathInBackup(name string) string { return filepath.Join(v.dir, name) }

func (v *backupCorruptor) must(err error) {
	v.Helper()
	if err != nil {
		v.Fatal(err)
	}
}

// editSegment changes the segment file of topic "a", partition 0.
func (v *backupCorruptor) editSegment(change func(b []byte) []byte) {
	v.Helper()
	b, err := os.ReadFile(v.pathInBackup(topicASegmentFile))
	v.must(err)
	v.must(os.WriteFile(v.pathInBackup(topicASegmentFile), change(b), 0o600))
}

// editSegmentAndManifest changes the segment file of topic "a", partition 0. It updates the file's
// size and checksum in the manifest, so that only the batches themselves reveal the change.
func (v *backupCorruptor) editSegmentAndManifest(change func(b []byte) []byte) {
	v.Helper()
	v.editSegment(change)
	b, err := os.ReadFile(v.pathInBackup(topicASegmentFile))
	v.must(err)
	v.editManifest(func(m *Manifest) {
		sum := sha256.Sum256(b)
		s := &m.Topics[0].Partitions[0].Segments[0]
		s.Bytes = int64(len(b))
		s.SHA256 = hex.EncodeToString(sum[:])
	})
}

// editManifest changes the manifest and recomputes its checksum.
func (v *backupCorruptor) editManifest(change func(m *Manifest)) {
	v.Helper()
	m, err := Load(v.dir)
	v.must(err)
	change(m)
	b, err := m.encode()
	v.must(err)
	v.must(os.WriteFile(v.pathInBackup(manifestName), b, 0o600))
}

// setCommittedOffsets sets the committed offsets of topic "a", partition 0, in the manifest.
func (v *backupCorruptor) setCommittedOffsets(all ...Position) {
	v.Helper()
	v.editManifest(func(m *Manifest) {
		m.Version = 3
		m.Topics[0].Partitions[0].Positions = all
	})
}

// editManifestBytes changes the manifest file without recomputing its checksum.
func (v *backupCorruptor) editManifestBytes(change func(b []byte) []byte) {
	v.Helper()
	b, err := os.ReadFile(v.pathInBackup(manifestName))
	v.must(err)
	v.must(os.WriteFile(v.pathInBackup(manifestName), change(b), 0o600))
}

const (
	topicASegmentFile = "topic-1/00000-00000000000000000000.batches"
	topicBSegmentFile = "topic-2/00000-00000000000000000000.batches"
)

func flipBit(at int) func(b []byte) []byte {
	return func(b []byte) []byte {
		b[at] ^= 1
		return b
	}
}

func dropLastBytes(n int) func(b []byte) []byte { return func(b []byte) []byte { return b[:len(b)-n] } }

// fixFirstBatchChecksum recomputes the checksum of the first batch in b.
func fixFirstBatchChecksum(b []byte) []byte {
	size := 12 + int(binary.BigEndian.Uint32(b[8:]))
	info, err := recordbatch.ParseHeader(b[:size])
	if err == nil {
		recordbatch.SetProducer(b[:size], recordbatch.Producer{
			ID:       info.ProducerID,
			Epoch:    info.Epoch,
			Sequence: info.BaseSequence,
		})
	}
	return b
}

// segmentCorruptions returns functions that each corrupt a segment file. The map key is a substring
// of the error that the corruption must cause. Some keys end in a space only to make them unique.
func segmentCorruptions(t *testing.T) map[string]func(v *backupCorruptor) {
	outside := filepath.Join(t.TempDir(), "outside")
	if err := os.WriteFile(outside, []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}

	return map[string]func(v *backupCorruptor){
		topicASegmentFile + ": the file is missing": func(v *backupCorruptor) {
			v.must(os.Remove(v.pathInBackup(topicASegmentFile)))
		},
		topicASegmentFile + ": the file has ": func(v *backupCorruptor) { v.editSegment(dropLastBytes(1)) },
		"but the manifest specifies 203288": func(v *backupCorruptor) {
			v.editSegment(func(b []byte) []byte { return append(b, 0) })
		},
		"at byte 0: invalid batch length of ": func(v *backupCorruptor) { v.editSegment(flipBit(8)) },
		"records from offset 1":               func(v *backupCorruptor) { v.editSegment(flipBit(7)) },
		"record batch: malformed: magic":      func(v *backupCorruptor) { v.editSegment(flipBit(16)) },
		"record batch: checksum":              func(v *backupCorruptor) { v.editSegment(flipBit(17)) },
		"offset 0: record batch: checksum":    func(v *backupCorruptor) { v.editSegment(flipBit(62)) },
		// Byte 12 is in the leader epoch, which only the file's SHA-256 covers, not the batch CRC.
		"the file's sha256 is ": func(v *backupCorruptor) { v.editSegment(flipBit(12)) },
		": not a regular file": func(v *backupCorruptor) {
			v.must(os.Remove(v.pathInBackup(topicASegmentFile)))
			v.must(os.Mkdir(v.pathInBackup(topicASegmentFile), 0o700))
		},
		"not a regular file ": func(v *backupCorruptor) {
			v.must(os.Remove(v.pathInBackup(topicASegmentFile)))
			v.must(os.Symlink(outside, v.pathInBackup(topicASegmentFile)))
		},
		"regular file ": func(v *backupCorruptor) {
			v.must(os.Remove(v.pathInBackup(topicASegmentFile)))
			v.must(syscall.Mkfifo(v.pathInBackup(topicASegmentFile), 0o600))
		},
		"manifest specifies ": func(v *backupCorruptor) {
			v.editSegment(func([]byte) []byte { return []byte(readAllFiles(v.T, v.dir)["/"+topicBSegmentFile]) })
		},
		// The following cases also update the segment's size and checksum in the manifest, so that
		// only the batches reveal the corruption.
		"at byte 0: invalid batch length of 2147483659": func(v *backupCorruptor) {
			v.editSegmentAndManifest(overwriteUint32(8, 1<<31-1))
		},
		"at byte 0: invalid batch length of -2147483636": func(v *backupCorruptor) {
			v.editSegmentAndManifest(overwriteUint32(8, 1<<31))
		},
		"at byte 0: invalid batch length of 12 bytes": func(v *backupCorruptor) {
			v.editSegmentAndManifest(overwriteUint32(8, 0))
		},
		"at byte 0: the remaining 5 bytes": func(v *backupCorruptor) {
			v.editSegmentAndManifest(func(b []byte) []byte { return b[:5] })
		},
		"malformed: record count": func(v *backupCorruptor) {
			v.editSegmentAndManifest(overwriteUint32(57, 1<<31-1))
		},
		"malformed: attributes": func(v *backupCorruptor) {
			v.editSegmentAndManifest(flipBit(21))
		},
		"malformed: producer id": func(v *backupCorruptor) {
			v.editSegmentAndManifest(overwriteUint32(43, 1<<31))
		},
		"malformed: records: the size of record 0 does": func(v *backupCorruptor) {
			v.editSegmentAndManifest(func(b []byte) []byte {
				b[61] = 0
				return fixFirstBatchChecksum(b)
			})
		},
		"at byte 0 has unexpected offsets (1 records from offset 512)": func(v *backupCorruptor) {
			v.editSegmentAndManifest(func(b []byte) []byte {
				b[6] = 2
				return b
			})
		},
	}
}

// manifestCorruptions returns functions that corrupt the manifest, keyed by a substring of the
// expected error.
func manifestCorruptions() map[string]func(v *backupCorruptor) {
	return map[string]func(v *backupCorruptor){
		manifestName + ": the manifest's checksum": func(v *backupCorruptor) {
			v.editManifestBytes(replaceFirst(`"replicas": 3`, `"replicas": 1`))
		},
		manifestName + ": the manifest's checksum does": func(v *backupCorruptor) {
			v.editManifestBytes(replaceFirst(`"checksum": "`, `"checksum": "0`))
		},
		manifestName + ": the file was edited": func(v *backupCorruptor) {
			v.editManifestBytes(replaceFirst(`"version": 1`, `"version":  1`))
		},
		manifestName + ": the file was edited or": func(v *backupCorruptor) {
			v.editManifestBytes(replaceFirst(`"format"`, `"FORMAT"`))
		},
		manifestName + ": the file was edited or r": func(v *backupCorruptor) {
			v.editManifestBytes(replaceFirst(`"format"`, `"more": 1, "format"`))
		},
		manifestName + ": unexpected end": func(v *backupCorruptor) {
			v.editManifestBytes(dropLastBytes(100))
		},
		manifestName + ": unexpected end of": func(v *backupCorruptor) {
			v.editManifestBytes(func([]byte) []byte { return nil })
		},
		manifestName + ": the manifest declares format": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { m.Format = "tar" })
		},
		`backup_id ""`: func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { m.ID = "" })
		},
		`cluster_id ""`: func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { m.Cluster = "" })
		},
		`"../../etc" is not a valid topic name`: func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { m.Topics[0].Name = "../../etc" })
		},
		`".." is not a valid topic name`: func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { m.Topics[0].Name = ".." })
		},
		"topic b is listed twice": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { m.Topics[0].Name = "b" })
		},
		"topic ID 1 follows topic ID 1": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { m.Topics[1].ID = 1 })
		},
		"topic ID 0 follows topic ID 0": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { m.Topics[0].ID = 0 })
		},
		"has 0 partitions": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { m.Topics[0].Partitions = nil })
		},
		"has 1001 partitions": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { m.Topics[0].Partitions = make([]Partition, 1001) })
		},
		"has a replication factor of 0": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { m.Topics[0].Replicas = 0 })
		},
		"has a negative retention": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { m.Topics[0].RetentionBytes = -1 })
		},
		"partition 2 where partition 1 is expected": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { m.Topics[0].Partitions[1].Partition = 2 })
		},
		"offsets -1 to -1": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) {
				m.Topics[0].Partitions[1] = Partition{Partition: 1, Start: -1, End: -1, Segments: []Segment{}}
			})
		},
		"offsets 0 to 999, but its segment files": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { m.Topics[0].Partitions[0].End = 999 })
		},
		"0 to 0; expected a non-empty range that starts at offset 0": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { firstSegment(m).End = 0 })
		},
		"5 to 313; expected a non-empty range that starts at offset 0": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { firstSegment(m).Start = 5 })
		},
		`"../../../etc/passwd" is not a valid`: func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { firstSegment(m).File = "../../../etc/passwd" })
		},
		`"/etc/passwd" is not a valid file name`: func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { firstSegment(m).File = "/etc/passwd" })
		},
		"invalid size (0 bytes)": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { firstSegment(m).Bytes = 0 })
		},
		`sha256 ("x")`: func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { firstSegment(m).SHA256 = "x" })
		},
		"the manifest specifies 9223372036854775807": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { firstSegment(m).Bytes = 1<<63 - 1 })
		},
		"end at offset 313, but the manifest": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { firstSegment(m).End, m.Topics[0].Partitions[0].End = 999, 999 })
		},
		`consumer group "" has an invalid name`: func(v *backupCorruptor) { v.setCommittedOffsets(Position{}) },
		"is too large (4097 bytes)": func(v *backupCorruptor) {
			v.setCommittedOffsets(Position{Group: "g", Metadata: strings.Repeat("x", 4097)})
		},
		`"g" is listed after "g"`: func(v *backupCorruptor) {
			v.setCommittedOffsets(Position{Group: "g"}, Position{Group: "g"})
		},
		`"g" has committed offset 314`: func(v *backupCorruptor) {
			v.setCommittedOffsets(Position{Group: "g", Offset: 314})
		},
		`"g" has committed offset -1`: func(v *backupCorruptor) {
			v.setCommittedOffsets(Position{Group: "g", Offset: -1})
		},
		"version 1; expected format": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { m.Topics[0].Partitions[0].Positions = []Position{{Group: "g"}} })
		},
		"should hold offsets 311 to 311": func(v *backupCorruptor) {
			v.editManifest(func(m *Manifest) { firstSegment(m).End, m.Topics[0].Partitions[0].End = 312, 312 })
		},
	}
}

func firstSegment(m *Manifest) *Segment { return &m.Topics[0].Partitions[0].Segments[0] }

func overwriteUint32(at int, n uint32) func(b []byte) []byte {
	return func(b []byte) []byte {
		binary.BigEndian.PutUint32(b[at:], n)
		return b
	}
}

func replaceFirst(old, with string) func(b []byte) []byte {
	return func(b []byte) []byte { return bytes.Replace(b, []byte(old), []byte(with), 1) }
}

func TestCorruptBackupIsNotRestored(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	from := newFixtureWithRecords(t)
	to := newFixture(t)
	damages := segmentCorruptions(t)
	maps.Copy(damages, manifestCorruptions())

	for wantText, damage := range damages {
		t.Run(wantText, func(t *testing.T) {
			v := newBackupCorruptor(t, from)
			damage(v)
			_, problems, err := Verify(t.Context(), v.dir, nil)
			if err == nil && len(problems) == 1 {
				err = problems[0]
			} else if len(problems) > 0 {
				t.Fatalf("Verify() = %d problems %v, error %v, want either one problem or an error",
					len(problems), problems, err)
			}

			wantError(t, err, ErrDamaged, strings.TrimSpace(wantText))
			_, err = Restore(to.ctx(), to.client, RestoreOptions{Dir: v.dir})
			wantError(t, err, ErrDamaged, strings.TrimSpace(wantText))
		})
	}

	topics, err := to.client.ListTopics(to.ctx())
	if err != nil || len(topics) > 0 {
		t.Errorf("ListTopics() after the rejected restores = %d topics, %v, want 0", len(topics), err)
	}
}

func TestVerifyListsEveryCorruptFile(t *testing.T) {
	v := newBackupCorruptor(t, newFixtureWithRecords(t))
	v.editSegment(flipBit(100))
	v.must(os.Remove(v.pathInBackup(topicBSegmentFile)))
	_, problems, err := Verify(t.Context(), v.dir, nil)
	if err != nil || len(problems) != 2 {
		t.Errorf("Verify() with one corrupt and one missing file = %v, %v, want 2 problems", problems, err)
	}
}

// Verify detects a flipped bit in any byte of a segment file or of the manifest.
func TestVerifyDetectsBitFlips(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := newFixture(t)
	r.cluster.CreateTopic("a", 1)
	r.appendBatches("a", 0, 3, 2)

	v := newBackupCorruptor(t, r)
	for _, name := range []string{topicASegmentFile, manifestName} {
		whole, err := os.ReadFile(v.pathInBackup(name))
		v.must(err)
		for i := range whole {
			changed := bytes.Clone(whole)
			changed[i] ^= 1 << (i % 8)
			v.must(os.WriteFile(v.pathInBackup(name), changed, 0o600))
			if _, problems, err := Verify(t.Context(), v.dir, nil); err == nil && len(problems) == 0 {
				t.Errorf("Verify() accepted %s with a flipped bit in byte %d, want a problem or an error", name, i)
			}
		}
		v.must(os.WriteFile(v.pathInBackup(name), whole, 0o600))
	}

	mustVerify(t, v.dir)
}

func TestMissingManifestIsReported(t *testing.T) {
	r := newFixtureWithRecords(t)
	dir := newBackupDir(t)
	r.mustBackUp(dir)
	r.must(os.Rename(filepath.Join(dir, manifestName), filepath.Join(dir, partialManifestName)))

	_, _, err := Verify(t.Context(), dir, nil)
	wantError(t, err, ErrNoManifest)
	_, err = Restore(r.ctx(), r.client, RestoreOptions{Dir: dir})
	wantError(t, err, ErrNoManifest)
	_, err = Load(dir + "no")
	wantError(t, err, os.ErrNotExist)
}

func TestLoadRejectsNewerFormat(t *testing.T) {
	v := newBackupCorruptor(t, newFixtureWithRecords(t))
	v.editManifest(func(m *Manifest) { m.Version = latestFormatVersion + 1 })
	_, err := Load(v.dir)
	wantError(t, err, ErrNewer, fmt.Sprint("version ", latestFormatVersion+1))
}

// Reading a backup must fail if a topic directory or the manifest is a symlink to a path outside
// the backup.
func TestSymlinksOutOfDirAreNotFollowed(t *testing.T) {
	r := newFixtureWithRecords(t)
	v := newBackupCorruptor(t, r)
	other := newBackupCorruptor(t, r)
	v.must(os.RemoveAll(v.pathInBackup("topic-1")))
	v.must(os.Symlink(other.pathInBackup("topic-1"), v.pathInBackup("topic-1")))

	_, problems, err := Verify(t.Context(), v.dir, nil)
	if err == nil && len(problems) == 0 || err != nil && !strings.Contains(err.Error(), "escapes") {
		t.Errorf("Verify() with a symlink out of the backup = %v, %v, want a problem or an \"escapes\" error",
			problems, err)
	}

	v.must(os.Remove(v.pathInBackup(manifestName)))
	v.must(os.Symlink(other.pathInBackup(manifestName), v.pathInBackup(manifestName)))
	_, err = Load(v.dir)
	wantError(t, err, ErrDamaged, "not a regular file")

	// A backup must not write through a symlink either.
	v.must(os.Remove(v.pathInBackup(manifestName)))
	v.must(os.WriteFile(v.pathInBackup(manifestName), []byte(readAllFiles(t, other.dir)["/"+manifestName]), 0o600))
	before := readAllFiles(t, other.dir)
	r.appendBatches("a", 0, 3)
	if _, err := r.backupIncremental(v.dir); err == nil {
		t.Error("incremental backup through a symlink succeeded, want an error")
	}
	if now := readAllFiles(t, other.dir); fmt.Sprint(now) != fmt.Sprint(before) {
		t.Error("incremental backup modified the symlink's target, want it unchanged")
	}
}

func TestManifestSizeLimits(t *testing.T) {
	b := []byte(`{"format":"multiraftd-backup","version":1,"topics":[` + strings.Repeat("{},", 1<<20) + "{}]}")
	_, err := decodeManifest(b)
	wantError(t, err, ErrDamaged, "too many JSON objects")
	_, err = decodeManifest(make([]byte, manifestBytesMax+1))
	wantError(t, err, ErrDamaged, "larger than the limit")
	var empty Manifest

	if smallest, err := json.MarshalIndent(Topic{Partitions: []Partition{{Segments: []Segment{{}}}}}, "",
		" "); err != nil || len(smallest) < 3*jsonObjectBytesMin {
		t.Errorf("MarshalIndent(3 minimal objects) = %d bytes, %v, want at least %d",
			len(smallest), err, 3*jsonObjectBytesMin)
	}

	if _, err := empty.encode(); err != nil {
		t.Error(err)
	}
}
