package load

import (
	"encoding/binary"
	"math/rand/v2"
)

// newRandomBytes returns size pseudorandom bytes, seeded by the run ID and the size.
func newRandomBytes(run uint32, size int) []byte {
	noise := make([]byte, size)
	rng := rand.New(rand.NewPCG(uint64(run), uint64(size)))
	for i := range noise {
		noise[i] = byte(rng.Uint32())
	}
	return noise
}

// xorNoise fills value with the bytes of noise, each 8-byte block XORed with word. Values made with
// different words differ in every block, so they do not compress, and filling is as cheap as a
// copy.
func xorNoise(value, noise []byte, word uint64) {
	noise = noise[:len(value)]
	whole := len(value) &^ 7
	for i := 0; i < whole; i += 8 {
		binary.LittleEndian.PutUint64(value[i:i+8], binary.LittleEndian.Uint64(noise[i:i+8])^word)
	}
	for i := whole; i < len(value); i++ {
		value[i] = noise[i] ^ byte(word>>(8*(i&7)))
	}
}

// matchesNoise reports whether value is what xorNoise produces from noise and word.
func matchesNoise(value, noise []byte, word uint64) bool {
	noise = noise[:len(value)]
	whole, differ := len(value)&^7, uint64(0)
	for i := 0; i < whole; i += 8 {
		differ |= binary.LittleEndian.Uint64(value[i:i+8]) ^ binary.LittleEndian.Uint64(noise[i:i+8]) ^ word
	}
	for i := whole; i < len(value); i++ {
		differ |= uint64(value[i] ^ noise[i] ^ byte(word>>(8*(i&7))))
	}
	return differ == 0
}

// mix64 is an invertible 64-bit hash (the SplitMix64 finalizer). Consecutive inputs give unrelated
// outputs.
func mix64(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// unmix64 is the inverse of mix64.
func unmix64(x uint64) uint64 {
	x = (x ^ x>>31 ^ x>>62) * 0x319642b2d24d8ec3
	x = (x ^ x>>27 ^ x>>54) * 0x96de1b173f119089
	return x ^ x>>30 ^ x>>60
}

// scrambleStamp makes the stamp (the 16-byte header of a value) incompressible. Otherwise the run
// ID would repeat in every record, and the record IDs would barely differ. Corruption stays
// detectable: a flipped bit still changes the field that contains it.
func scrambleStamp(stamp []byte) {
	sum := binary.BigEndian.Uint32(stamp[12:])
	binary.BigEndian.PutUint32(stamp, binary.BigEndian.Uint32(stamp)^sum)
	binary.BigEndian.PutUint64(stamp[4:], mix64(binary.BigEndian.Uint64(stamp[4:])))
}

// unscrambleStamp is the inverse of scrambleStamp.
func unscrambleStamp(stamp []byte) {
	sum := binary.BigEndian.Uint32(stamp[12:])
	binary.BigEndian.PutUint32(stamp, binary.BigEndian.Uint32(stamp)^sum)
	binary.BigEndian.PutUint64(stamp[4:], unmix64(binary.BigEndian.Uint64(stamp[4:])))
}
