package backup

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client/schemacopy"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

// exampleManifest returns a manifest with topic configs, several segments and empty partitions.
func exampleManifest() *Manifest {
	sum := strings.Repeat("0123456789abcdef", 4)
	at := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	m := &Manifest{
		Format:  formatName,
		ID:      sum[:32],
		Cluster: "6f1b0a52-6f0d-4d5e-9d6c-000000000001",
		Began:   at,
		Ended:   at,
		Topics: []Topic{
			{
				Name:            "a",
				ID:              1,
				Replicas:        3,
				RetentionMillis: 1000,
				Settings:        map[string]string{"segment.ms": "1000", "cleanup.policy": "delete"},
				Partitions: []Partition{
					{
						Start: 7,
						End:   9,
						Segments: []Segment{
							{segmentName(1, 0, 7, ""), 7, 8, 70, sum, 0},
							{segmentName(1, 0, 8, ""), 8, 9, 80, sum, 0},
						},
					},
					{Partition: 1, Start: 5, End: 5, Segments: []Segment{}, Compressed: true}},
			},
			{Name: "b", ID: 9, Replicas: 1, RetentionBytes: 5, Partitions: []Partition{{Segments: []Segment{}}}},
		},
	}

	m.Version = m.requiredFormatVersion()
	return m
}

// manifestWithRestorePoints returns an example manifest with a restore point, users and ACLs.
func manifestWithRestorePoints() *Manifest {
	m := exampleManifest()
	p := &m.Topics[0].Partitions[0]
	p.Segments[1] = Segment{segmentName(1, 0, 20, "0123abcd"), 20, 25, 80, p.Segments[0].SHA256, 0}
	p.End = 30

	was := m.Topics[0]
	was.Partitions = []Partition{{Start: 21, End: 24, Positions: []Position{{Group: "g", Offset: 22}}}}
	m.Points = []Point{{Began: m.Began, Ended: m.Ended, Topics: []Topic{was}, Access: &Access{Authorization: true,
		Users: []User{{
			Name:  "u",
			Keys:  []Keys{{"SCRAM-SHA-256", []byte("salt"), 4096, []byte("stored"), []byte("server")}},
			Quota: &Quota{AppendBytes: 5},
		}},
		Rules: []Rule{{Principal: "User:u", Operation: "read", Kind: "topic", Name: "a", Prefixed: true}}}}}

	m.Unused = []Unused{{File: segmentName(1, 0, 5, ""), Since: m.Began}}
	m.Version = m.requiredFormatVersion()
	return m
}

// manifestWithRecopiedPartition returns an example manifest in which a compacted partition has been
// copied again from its start. The restore point refers to the earlier copy.
func manifestWithRecopiedPartition() *Manifest {
	m := manifestWithRestorePoints()
	p := &m.Topics[0].Partitions[0]
	segment := Segment{
		File:   segmentName(1, 0, 0, "89abcdef"),
		End:    40,
		Bytes:  90,
		SHA256: p.Segments[0].SHA256,
		Gaps:   37,
	}

	*p = Partition{
		End:                40,
		Segments:           []Segment{segment},
		Gaps:               37,
		Horizon:            35,
		Generation:         2,
		FullCopyBytes:      90,
		EarlierGenerations: []Partition{*p},
	}

	m.Topics[0].Compacting = true
	m.Version = m.requiredFormatVersion()
	return m
}

// FuzzManifest checks that decoding a manifest neither panics nor allocates excessively. An
// accepted manifest must re-encode to the same bytes and name only files inside the backup
// directory.
//
// The fuzzer's boolean argument selects whether the input first gets canonical formatting and a
// valid checksum, which random mutation would never produce.
func FuzzManifest(f *testing.F) {
	b, err := exampleManifest().encode()
	if err != nil {
		f.Fatal(err)
	}

	f.Add(b, false)
	f.Add(b, true)
	points, err := manifestWithRestorePoints().encode()
	if err != nil {
		f.Fatal(err)
	}

	f.Add(points, false)
	f.Add(points, true)
	queues, err := manifestWithQueues(exampleQueue("q")).encode()
	if err != nil {
		f.Fatal(err)
	}

	f.Add(queues, true)
	generations, err := manifestWithRecopiedPartition().encode()
	if err != nil {
		f.Fatal(err)
	}

	f.Add(generations, true)
	f.Add(bytes.Replace(b, []byte("topic-1/"), []byte("../../topic-1/"), 1), true)
	f.Add([]byte(`{"format":"multiraftd-backup","version":1,"topics":[{},{}]}`), false)
	f.Add([]byte(`{"format":"multiraftd-backup","version":2}`), false)
	f.Add(bytes.Replace(b, []byte(`"segments"`),
		[]byte(`"positions":[{"group":"g","offset":1,"committed_ms":5,"metadata":"<"}],"segments"`), 1), true)
	f.Add([]byte(`{"began":"9999-12-31T23:59:59.999999999+23:59"`), true)
	f.Fuzz(func(t *testing.T, b []byte, sealed bool) {
		if sealed {
			b = fixManifestChecksum(b)
		}

		decodetest.Bounded(t, len(b), decodetest.PerByte, func() {
			m, err := decodeManifest(b)
			if err != nil {
				if !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrNewer) {
					t.Errorf("decodeManifest() = %v, want ErrDamaged or ErrNewer", err)
				}
				return
			}

			again, err := m.encode()
			if err != nil || !bytes.Equal(again, b) {
				t.Errorf("encode(decoded manifest) = %s, %v, want the input bytes", again, err)
			}

			checkManifestNames(t, m)
			for i := range m.Points {
				checkManifestNames(t, m.At(&m.Points[i]))
			}
		})
	})
}

// fixManifestChecksum re-encodes b with canonical formatting and a valid checksum, if b can be
// parsed.
func fixManifestChecksum(b []byte) []byte {
	var m Manifest
	if json.Unmarshal(b, &m) != nil {
		return b
	}
	if sealed, err := m.encode(); err == nil {
		return sealed
	}
	return b
}

func checkManifestNames(t *testing.T, m *Manifest) {
	for i := range m.Topics {
		topic := &m.Topics[i]
		if !validTopicName(topic.Name) {
			t.Errorf("accepted manifest has topic name %q, want a valid name", topic.Name)
		}

		for j := range topic.Partitions {
			var segments []Segment
			for _, g := range topic.Partitions[j].allCopies() {
				segments = append(segments, g.Segments...)
			}

			for _, s := range segments {
				begin := strings.TrimSuffix(segmentName(topic.ID, topic.Partitions[j].Partition, s.Start, ""),
					segmentExtension)
				if !strings.HasPrefix(s.File, begin) || !filepath.IsLocal(s.File) || filepath.Clean(s.File) != s.File ||
					!segmentPathPattern.MatchString(s.File) {
					t.Errorf("accepted manifest names file %q, want a clean, local segment path starting with %q",
						s.File, begin)
				}
			}
		}
	}
}

// FuzzSegment checks that the decoder either rejects a segment file as corrupt, or returns exactly
// the batches in the file, with contiguous offsets. A large length field must not cause an
// allocation larger than the file.
func FuzzSegment(f *testing.F) {
	var two []byte
	for i, base := range []int64{5, 8} {
		b, err := recordbatch.Encode(nil, recordbatch.Producer{ID: 3, Sequence: int32(i)}, variedRecords(3, i))
		if err != nil {
			f.Fatal(err)
		}
		recordbatch.SetBase(b, base, 1)
		two = append(two, b...)
	}

	f.Add(two, int64(len(two)), int64(5), int64(11), false)
	f.Add(two, int64(len(two)), int64(5), int64(12), false)
	f.Add(two[:len(two)-1], int64(len(two)), int64(5), int64(11), true)
	f.Add([]byte("\x00\x00\x00\x00\x00\x00\x00\x05\x7f\xff\xff\xff"), int64(1)<<62, int64(5), int64(11), false)
	f.Add([]byte{}, int64(0), int64(5), int64(5), false)
	f.Fuzz(func(t *testing.T, file []byte, claimedBytes, start, end int64, seal bool) {
		if seal {
			file = fixBatchHeaders(file, start)
		}

		decodetest.Bounded(t, len(file), decodetest.PerByte, func() {
			// Limit the segment size that the manifest claims to the real file size. Outside this
			// test, openSegment rejects a file whose size differs from the manifest's.
			d := segmentDecoder{
				segmentInput:   bufio.NewReaderSize(bytes.NewReader(file), 4096),
				fileName:       "x",
				bytesRemaining: max(0, min(claimedBytes, int64(len(file)))),
				nextOffset:     start,
				endOffset:      end,
			}

			all, next := d.bytesRemaining, start
			var whole []byte
			for {
				b, info, err := d.nextBatch()
				if errors.Is(err, io.EOF) {
					break
				}

				if err != nil {
					if !errors.Is(err, ErrDamaged) {
						t.Errorf("nextBatch() = %v, want ErrDamaged or io.EOF", err)
					}
					return
				}

				if info.BaseOffset != next || info.Count < 1 {
					t.Fatalf("nextBatch() = %d records at offset %d, want at least 1 at offset %d",
						info.Count, info.BaseOffset, next)
				}

				next += int64(info.Count)
				whole = append(whole, b...)
				if info.Compression != 0 {
					// Skip compressed batches. FuzzInflate in package recordbatch covers
					// decompression.
					continue
				}

				_, err = measureBatch(b, new(schemacopy.Scanner))
				if err != nil && !errors.Is(err, recordbatch.ErrMalformed) {
					t.Errorf("measureBatch() = %v, want nil or ErrMalformed", err)
				}
			}

			if !bytes.Equal(whole, file[:all]) || next != end {
				t.Errorf("decoder returned %d bytes up to offset %d, want the file's %d bytes up to offset %d",
					len(whole), next, all, end)
			}
		})
	})
}

// FuzzSegmentWithGaps checks that an accepted segment has ascending offsets within its range, and
// exactly the expected number of records. Trimming a batch must not change offsets.
func FuzzSegmentWithGaps(f *testing.F) {
	var two []byte
	for _, offsets := range [][2]int64{{7, 9}, {20, 21}} {
		var err error
		two, err = recordbatch.EncodeWithOffsets(two, recordbatch.None, []recordbatch.Record{
			{Offset: offsets[0]},
			{Offset: offsets[1]},
		})
		if err != nil {
			f.Fatal(err)
		}
	}

	f.Add(two, int64(5), int64(22), int64(13), int64(8))
	f.Add(two, int64(5), int64(22), int64(14), int64(0))
	f.Add(two, int64(8), int64(math.MaxInt64), int64(math.MaxInt64), int64(21))
	f.Fuzz(func(t *testing.T, file []byte, start, end, gaps, trimAt int64) {
		if start < 0 {
			// Manifest validation rejects a negative start offset before any segment is read.
			return
		}

		file = fixBatchChecksums(file)
		d := segmentDecoder{
			segmentInput:        bufio.NewReaderSize(bytes.NewReader(file), 4096),
			fileName:            "x",
			bytesRemaining:      int64(len(file)),
			nextOffset:          start,
			endOffset:           end,
			gapOffsetsRemaining: gaps,
		}

		for next, count := start, int64(0); ; {
			b, info, err := d.nextBatch()
			if errors.Is(err, io.EOF) && (next != end || count != end-start-gaps) {
				t.Errorf("decoder returned %d records up to offset %d, want %d up to offset %d",
					count, next, end-start-gaps, end)
			}
			if errors.Is(err, io.EOF) || errors.Is(err, ErrDamaged) {
				return
			}
			if err != nil || info.BaseOffset < next || info.EndOffset() <= info.BaseOffset || info.EndOffset() > end {
				t.Fatalf("nextBatch() = %+v, %v, want a non-empty offset range within [%d, %d)", info, err, next, end)
			}

			next = info.EndOffset()
			count = count + int64(info.Count)
			if info.Compression == 0 {
				// Trim only uncompressed batches. recordbatch.FuzzInflate already tests
				// decompression.
				checkTrimKeepsOffsets(t, b, trimAt)
			}
		}
	})
}

func checkTrimKeepsOffsets(t *testing.T, batch []byte, start int64) {
	records, err := decodeBatch(batch)
	if err != nil {
		return // Skip a malformed batch. Verification rejects it before it could be trimmed.
	}

	want := slices.DeleteFunc(records, func(r recordbatch.Record) bool { return r.Offset < start })
	var got []recordbatch.Record
	batch, _, err = trimBatch(batch, start, math.MaxInt64)
	if batch != nil {
		got, err = decodeBatch(batch)
	}

	if err != nil ||
		!slices.EqualFunc(got, want, func(a, b recordbatch.Record) bool {
			return a.Offset == b.Offset && sameRecord(&a, &b)
		}) {
		t.Errorf("trimBatch(start offset %d) = %+v, %v, want %+v", start, got, err, want)
	}
}

// fixBatchChecksums fixes the checksum of each batch in file that has a valid header.
func fixBatchChecksums(file []byte) []byte {
	file = bytes.Clone(file)
	for rest := file; ; {
		size, ok := recordbatch.Size(rest)
		if !ok {
			return file
		}

		if info, err := recordbatch.ParseStoredHeader(rest[:size]); err == nil {
			recordbatch.SetProducer(rest[:size], recordbatch.Producer{
				ID:       info.ProducerID,
				Epoch:    info.Epoch,
				Sequence: info.BaseSequence,
			})
		}

		rest = rest[size:]
	}
}

// fixBatchHeaders gives the batches in file consecutive offsets, starting at next, and correct
// checksums. It stops at the first invalid batch header.
func fixBatchHeaders(file []byte, next int64) []byte {
	file = bytes.Clone(file)
	for rest := file; len(rest) >= recordbatch.HeaderBytes; {
		size := batchPrefixBytes +
			int(int32(uint32(rest[8])<<24|uint32(rest[9])<<16|uint32(rest[10])<<8|uint32(rest[11])))
		if size < recordbatch.HeaderBytes || size > len(rest) {
			return file
		}

		b := rest[:size]
		rest = rest[size:]
		info, err := recordbatch.ParseHeader(b)
		if err != nil {
			return file
		}

		recordbatch.SetBase(b, next, 0)
		recordbatch.SetProducer(b, recordbatch.Producer{
			ID:       info.ProducerID,
			Epoch:    info.Epoch,
			Sequence: info.BaseSequence,
		})
		next += int64(info.Count)
	}
	return file
}

// FuzzFolder checks that Verify terminates for any segment and manifest entry, and reports a
// segment that does not match the manifest.
func FuzzFolder(f *testing.F) {
	segment, err := recordbatch.Encode(nil, recordbatch.None, variedRecords(2, 0))
	if err != nil {
		f.Fatal(err)
	}

	f.Add(segment, int64(len(segment)), int64(0), int64(2), true)
	f.Add(segment, int64(len(segment)), int64(1), int64(3), true)
	f.Add(segment[:20], int64(20), int64(0), int64(2), false)
	f.Fuzz(func(t *testing.T, segment []byte, size, start, end int64, rightSum bool) {
		dir := t.TempDir()
		m := exampleManifest()
		m.Topics = m.Topics[1:]
		m.Version = 1

		sum := strings.Repeat("00", 32)
		if rightSum {
			sum = sha256Hex(segment)
		}

		name := segmentName(9, 0, start, "")
		m.Topics[0].Partitions[0] = Partition{
			Start:    start,
			End:      end,
			Segments: []Segment{{name, start, end, size, sum, 0}},
		}

		b, err := m.encode()
		if err != nil {
			t.Fatal(err)
		}

		for file, content := range map[string][]byte{
			manifestName: b,
			"topic-9/00000-00000000000000000000.batches": segment,
			name: segment,
		} {
			err := errors.Join(os.MkdirAll(filepath.Join(dir, filepath.Dir(file)), 0o700),
				os.WriteFile(filepath.Join(dir, file), content, 0o600))
			if err != nil {
				t.Fatal(err)
			}
		}

		got, problems, err := Verify(t.Context(), dir, nil)
		if err != nil && !errors.Is(err, ErrDamaged) {
			t.Errorf("Verify() = %v, want nil or ErrDamaged", err)
		}
		if err == nil && len(problems) == 0 && (got.Topics[0].Bytes() != int64(len(segment)) || !rightSum) {
			t.Errorf("Verify() accepted a %d-byte segment listed as %d bytes (checksum correct: %v), want a problem",
				len(segment), got.Topics[0].Bytes(), rightSum)
		}
	})
}

func sha256Hex(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}
