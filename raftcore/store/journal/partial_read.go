package journal

import "fmt"

// ReadUnverified fills dst with a part of the value that s locates, starting offset bytes into the
// value. The checksum in s covers only the whole value, so the caller must verify the bytes itself.
// The caller must have called Pin.
func (j *Journal) ReadUnverified(dst []byte, s ValueSpan, offset int) error {
	if err := s.checkRange(offset, len(dst)); err != nil {
		return err
	}

	j.pageCacheBypass.recordRead(s)
	return j.readAtPosition(dst, s.Position+Position(offset))
}

func (s ValueSpan) checkRange(offset, length int) error {
	if offset < 0 || offset+length > int(s.Length) {
		return fmt.Errorf("journal: cannot read %d bytes at offset %d of a value of %d bytes", length, offset, s.Length)
	}
	return nil
}
