package load

import (
	"encoding/binary"
	"math/rand/v2"
)

// newRandomBytes returns size pseudorandom bytes, seeded by the run ID and the size.
func newRandomBytes(runID uint32, size int) []byte {
	noise := make([]byte, size)
	rng := rand.New(rand.NewPCG(uint64(runID), uint64(size)))
	for i := range noise {
		noise[i] = byte(rng.Uint32())
	}
	return noise
}

// fillWithMaskedRandomBytes cheaply generates an incompressible record value. It copies randomBytes
// into value and XORs each 8-byte block with mask, at the cost of a memory copy. Values made with
// different masks differ in every block, so a batch of them does not compress either.
func fillWithMaskedRandomBytes(value, randomBytes []byte, mask uint64) {
	randomBytes = randomBytes[:len(value)]
	whole := len(value) &^ 7
	for i := 0; i < whole; i += 8 {
		binary.LittleEndian.PutUint64(value[i:i+8], binary.LittleEndian.Uint64(randomBytes[i:i+8])^mask)
	}
	for i := whole; i < len(value); i++ {
		value[i] = randomBytes[i] ^ byte(mask>>(8*(i&7)))
	}
}

// matchesMaskedRandomBytes reports whether value equals the output of fillWithMaskedRandomBytes for
// randomBytes and mask.
func matchesMaskedRandomBytes(value, randomBytes []byte, mask uint64) bool {
	randomBytes = randomBytes[:len(value)]
	whole := len(value) &^ 7
	differ := uint64(0)
	for i := 0; i < whole; i += 8 {
		differ |= binary.LittleEndian.Uint64(value[i:i+8]) ^ binary.LittleEndian.Uint64(randomBytes[i:i+8]) ^ mask
	}

	for i := whole; i < len(value); i++ {
		differ |= uint64(value[i] ^ randomBytes[i] ^ byte(mask>>(8*(i&7))))
	}
	return differ == 0
}

// invertibleHash64 is the SplitMix64 finalizer. Consecutive inputs give unrelated
// outputs.
func invertibleHash64(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// invertHash64 is the inverse of invertibleHash64.
func invertHash64(x uint64) uint64 {
	x = (x ^ x>>31 ^ x>>62) * 0x319642b2d24d8ec3
	x = (x ^ x>>27 ^ x>>54) * 0x96de1b173f119089
	return x ^ x>>30 ^ x>>60
}

// makeHeaderIncompressible reversibly scrambles the 16-byte header of a record value. Unscrambled
// headers would compress well, because the run ID repeats in every record and the record IDs barely
// differ. Corruption stays detectable, because a flipped bit still changes the unscrambled header.
func makeHeaderIncompressible(header []byte) {
	sum := binary.BigEndian.Uint32(header[12:])
	binary.BigEndian.PutUint32(header, binary.BigEndian.Uint32(header)^sum)
	binary.BigEndian.PutUint64(header[4:], invertibleHash64(binary.BigEndian.Uint64(header[4:])))
}

// restoreOriginalHeader decodes, in place, a record value's header that makeHeaderIncompressible
// has scrambled.
func restoreOriginalHeader(header []byte) {
	sum := binary.BigEndian.Uint32(header[12:])
	binary.BigEndian.PutUint32(header, binary.BigEndian.Uint32(header)^sum)
	binary.BigEndian.PutUint64(header[4:], invertHash64(binary.BigEndian.Uint64(header[4:])))
}
