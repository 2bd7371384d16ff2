package dircheck

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/test/testkit/decodetest"
)

// FuzzScanLog checks that scanning an arbitrary Pebble WAL file never panics or reports valid data
// past the end of the file.
func FuzzScanLog(f *testing.F) {
	chunk := func(log uint32, kind byte, payload []byte) []byte {
		b := make([]byte, walSyncHeaderBytes, walSyncHeaderBytes+len(payload))
		b[4], b[5], b[6] = byte(len(payload)), byte(len(payload)>>8), kind
		b[7] = byte(log)
		b = append(b, payload...)
		sum := walChecksum(b[6:])
		b[0], b[1], b[2], b[3] = byte(sum), byte(sum>>8), byte(sum>>16), byte(sum>>24)
		return b
	}

	noted := append(make([]byte, batchHeaderBytes), batchKindLogData, byte(SyncMarkerBytes))
	noted = WALSyncMarker{FileNumber: 3, SyncedBytes: 30}.Encode(noted)
	whole := append(chunk(3, walTypeSyncFull, []byte("batch of some twelve bytes")),
		chunk(3, walTypeSyncFull, noted)...)
	f.Add(uint32(3), whole)
	f.Add(uint32(3), append([]byte{9}, whole...))
	f.Add(uint32(3), append(slices.Clone(whole), 0, 0, 0, 0, 0, 0, walTypeFull, 4, 0, 0, 0))
	f.Fuzz(func(t *testing.T, log uint32, data []byte) {
		// Limit the size, because the scan tries every offset after corruption.
		data = data[:min(len(data), 4*walBlockBytes)]
		decodetest.Bounded(t, len(data), decodetest.PerByte, func() {
			s := &walScanResult{map[uint32]string{}, map[uint32]uint64{}, map[uint32]uint64{}}
			must(t, s.scanFile(log, "000003.log", bytes.NewReader(data)))
			if s.validBytes[log] > uint64(len(data)) {
				t.Errorf("scanFile() found %d valid bytes, want at most the file size %d", s.validBytes[log], len(data))
			}

			err := s.checkSyncedDataIsValid()
			if (err != nil) != (s.syncedBytes[log] > s.validBytes[log]) || err != nil &&
				!errors.Is(err, store.ErrDamaged) {
				t.Errorf(
					"checkSyncedDataIsValid(synced %v, valid %v) = %v, want ErrDamaged if synced > valid, else nil",
					s.syncedBytes, s.validBytes, err)
			}
		})
	})
}
