package load

import (
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// compressedSizeRatioMin is the lowest acceptable ratio of compressed to original batch size. It
// is below 1 because the record lengths and offsets in a batch are compressible.
const compressedSizeRatioMin = 0.98

func TestPayloadBatchIsIncompressible(t *testing.T) {
	p := NewPayload(3, 1024)
	records := make([]recordbatch.Record, 250)
	for i := range records {
		records[i].Value = p.NewValueBuffer()
		p.FillValue(records[i].Value, 5, uint64(i))
	}

	batch, err := recordbatch.Encode(nil, recordbatch.None, records)
	if err != nil {
		t.Fatal(err)
	}

	small, err := recordbatch.Compress(batch, recordbatch.Zstd)
	if err != nil {
		t.Fatal(err)
	}
	if ratio := float64(len(small)) / float64(len(batch)); ratio < compressedSizeRatioMin {
		t.Errorf("zstd compressed the batch from %d to %d bytes, ratio %.3f, want at least %v",
			len(batch), len(small), ratio, compressedSizeRatioMin)
	}
}

func TestPayloadIncompressibleAtAnySize(t *testing.T) {
	for _, size := range []int{5, ValueHeaderBytes, 21, 100} {
		p := NewPayload(3, size)
		var all []byte
		for seq := range uint64(10_000) {
			value := p.NewValueBuffer()
			p.FillValue(value, int(seq%3), seq/3)
			all = append(all, value...)
		}

		batch, err := recordbatch.Encode(nil, recordbatch.None, []recordbatch.Record{{Value: all}})
		if err != nil {
			t.Fatal(err)
		}

		small, err := recordbatch.Compress(batch, recordbatch.Zstd)
		if err != nil {
			t.Fatal(err)
		}
		if ratio := float64(len(small)) / float64(len(batch)); ratio < compressedSizeRatioMin {
			t.Errorf("zstd compressed %d-byte values from %d to %d bytes, ratio %.3f, want at least %v",
				size, len(batch), len(small), ratio, compressedSizeRatioMin)
		}
	}
}

func TestParseValueDetectsBitFlips(t *testing.T) {
	for _, size := range []int{ValueHeaderBytes, 21, 100} {
		p := NewPayload(3, size)
		for _, sequence := range []uint64{0, 1, 1 << 40, sequenceMask} {
			value := p.NewValueBuffer()
			p.FillValue(value, ClientsMax-1, sequence)
			if client, seq, ours, intact := p.ParseValue(value); client != ClientsMax-1 || seq != sequence || !ours ||
				!intact {
				t.Errorf("ParseValue(%d bytes) = client %d, sequence %d, ours %v, intact %v, want %d, %d, true, "+
					"true", size, client, seq, ours, intact, ClientsMax-1, sequence)
			}

			if _, _, ours, _ := NewPayload(4, size).ParseValue(value); ours {
				t.Errorf("ParseValue(%d bytes from another run) = ours true, want false", size)
			}

			for bit := range size * 8 {
				value[bit/8] ^= 1 << (bit % 8)
				if _, _, ours, intact := p.ParseValue(value); ours && intact {
					t.Errorf("ParseValue(%d bytes with bit %d flipped) = ours and intact, want the flip detected",
						size, bit)
				}
				value[bit/8] ^= 1 << (bit % 8)
			}
		}
	}
}

func BenchmarkPayload(b *testing.B) {
	p := NewPayload(3, 1024)
	value := p.NewValueBuffer()
	b.Run("stamp", func(b *testing.B) {
		b.SetBytes(int64(len(value)))
		for i := 0; b.Loop(); i++ {
			p.FillValue(value, 1, uint64(i))
		}
	})

	b.Run("read", func(b *testing.B) {
		b.SetBytes(int64(len(value)))
		for b.Loop() {
			if _, _, _, intact := p.ParseValue(value); !intact {
				b.Fatal("ParseValue(unmodified value) = intact false, want true")
			}
		}
	})
}
